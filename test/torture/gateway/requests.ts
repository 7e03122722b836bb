/** One call of OpenAI's package for a turn, in the API and with the history that its chat uses. */
import type OpenAI from 'openai';
import type { Message, Turn } from './chat.ts';

export const MODEL = 'gpt-4o';

export interface Reply {
  readonly text: string;
  readonly responseId?: string;
}

export interface Sending {
  readonly openai: OpenAI;
  readonly options: OpenAI.RequestOptions;
  /** Called when a stream begins, and for each of its events. */
  readonly onProgress: () => void;
}

type Sent = { role: 'system' | Message['role']; content: string };

export function historyOf({ chat, messages }: Turn): readonly Message[] {
  switch (chat.history) {
    case 'whole history':
      return messages;
    case 'last turns': {
      const newestAnswer = messages.findLastIndex(({ role }) => role === 'assistant');
      return messages.slice(Math.max(0, newestAnswer - 3));
    }
    case 'new message only':
      return messages.slice(-1);
  }
}

export function messagesOf(turn: Turn): Sent[] {
  const sent: Sent[] = historyOf(turn).map(({ role, content }) => ({ role, content }));
  if (turn.chat.hasSystemPrompt) sent.unshift({ role: 'system', content: 'Be brief.' });
  return sent;
}

async function chatCompletion(turn: Turn, sending: Sending): Promise<Reply | null> {
  const { openai, options, onProgress } = sending;
  const request = { model: MODEL, metadata: { turn: turn.id }, messages: messagesOf(turn) };
  if (!turn.isStream) {
    const { choices } = await openai.chat.completions.create(request, options);
    return { text: choices[0]?.message.content ?? '' };
  }
  const stream = await openai.chat.completions.create({ ...request, stream: true }, options);
  onProgress();
  let text = '';
  for await (const { choices } of stream) {
    onProgress();
    text += choices[0]?.delta.content ?? '';
    if (choices[0]?.finish_reason) return { text };
  }
  return null;
}

async function response(turn: Turn, sending: Sending): Promise<Reply | null> {
  const { openai, options, onProgress } = sending;
  const isNewOnly = turn.chat.history === 'new message only';
  const previous = isNewOnly ? turn.messages.at(-2)?.responseId : undefined;
  const request = {
    model: MODEL,
    metadata: { turn: turn.id },
    input: messagesOf(turn),
    ...(previous !== undefined && { previous_response_id: previous }),
  };
  if (!turn.isStream) {
    const { id, output_text } = await openai.responses.create(request, options);
    return { text: output_text, responseId: id };
  }
  const stream = await openai.responses.create({ ...request, stream: true }, options);
  onProgress();
  let text = '';
  for await (const event of stream) {
    onProgress();
    if (event.type === 'response.output_text.delta') text += event.delta;
    if (event.type === 'response.completed') return { text, responseId: event.response.id };
  }
  return null;
}

/** Null for a stream that has ended before its answer. Throws the errors of the package. */
export function request(turn: Turn, sending: Sending): Promise<Reply | null> {
  return turn.chat.api === 'Responses' ? response(turn, sending) : chatCompletion(turn, sending);
}
