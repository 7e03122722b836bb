/** An answer in the forms of OpenAI's two APIs, cut where the stand-in may pause. */
import type { ModelCall, Turn } from './chat.ts';

export const MODEL = 'gpt-4o';
const INPUT_TOKENS = 100;

export interface Wire {
  /** Events with the answer's marker. Empty for an answer that is not streamed. */
  readonly beginning: string;
  readonly rest: string;
}

function chatCompletion({ tokens, marker, text }: ModelCall, isStream: boolean): Wire {
  const head = { id: `chatcmpl-${tokens}`, created: 1, model: MODEL };
  const usage = { prompt_tokens: INPUT_TOKENS, completion_tokens: tokens };
  if (!isStream) {
    const message = { role: 'assistant', content: text };
    const choices = [{ index: 0, message, finish_reason: 'stop' }];
    const rest = JSON.stringify({ ...head, object: 'chat.completion', choices, usage });
    return { beginning: '', rest };
  }
  const chunk = (fields: object): string =>
    `data: ${JSON.stringify({ ...head, object: 'chat.completion.chunk', ...fields })}\n\n`;
  const choice = (delta: object, finish_reason: string | null): string =>
    chunk({ choices: [{ index: 0, delta, finish_reason }] });
  const rest = [
    choice({ content: text.slice(marker.text.length) }, null),
    choice({}, 'stop'),
    chunk({ choices: [], usage }),
    'data: [DONE]\n\n',
  ];
  const beginning = choice({ role: 'assistant', content: marker.text }, null);
  return { beginning, rest: rest.join('') };
}

function response({ tokens, marker, text }: ModelCall, isStream: boolean): Wire {
  const content = [{ type: 'output_text', text, annotations: [] }];
  const id = `msg_${tokens}`;
  const item = { id, type: 'message', role: 'assistant', status: 'completed', content };
  const head = { id: `resp_${tokens}`, object: 'response', created_at: 1, model: MODEL };
  const usage = { input_tokens: INPUT_TOKENS, output_tokens: tokens };
  const whole = { ...head, status: 'completed', output: [item], usage };
  if (!isStream) return { beginning: '', rest: JSON.stringify(whole) };
  const event = (type: string, fields: object): string =>
    `event: ${type}\ndata: ${JSON.stringify({ type, ...fields })}\n\n`;
  const place = { item_id: id, output_index: 0, content_index: 0 };
  const emptyItem = { ...item, status: 'in_progress', content: [] };
  const beginning = [
    event('response.created', { response: { ...head, status: 'in_progress', output: [] } }),
    event('response.output_item.added', { output_index: 0, item: emptyItem }),
    event('response.output_text.delta', { ...place, delta: marker.text }),
  ];
  const rest = [
    event('response.output_text.delta', { ...place, delta: text.slice(marker.text.length) }),
    event('response.output_item.done', { output_index: 0, item }),
    event('response.completed', { response: whole }),
  ];
  return { beginning: beginning.join(''), rest: rest.join('') };
}

export function wireOf({ chat, isStream }: Turn, call: ModelCall): Wire {
  return chat.api === 'Responses' ? response(call, isStream) : chatCompletion(call, isStream);
}
