/** Encoder for OpenAI's Responses API. */
import { CREATED, piecesOf, type Answer, type Envelope, type Fields, type Wire } from './answer.ts';

interface Item {
  readonly type?: string;
  readonly id?: string;
  readonly arguments?: unknown;
  readonly content?: readonly { readonly text?: string }[];
  readonly summary?: readonly { readonly text: string }[];
}

/** A call of `tool_search` is the API's search for deferred tools. */
export function outputItem(answer: Answer, id: string): Fields {
  const status = 'completed';
  if (typeof answer === 'string') {
    const content = [{ type: 'output_text', text: answer, annotations: [] }];
    return { type: 'message', id: `msg_${id}`, role: 'assistant', status, content };
  }
  const call = { call_id: `call_${id}`, status, arguments: answer.arguments };
  if (answer.name === 'tool_search')
    return { type: 'tool_search_call', id: `tsc_${id}`, ...call, execution: 'client' };
  const called = { ...answer, arguments: JSON.stringify(answer.arguments) };
  return { type: 'function_call', id: `fc_${id}`, ...call, ...called };
}

export function encodeResponse(output: readonly object[], envelope: Envelope): Wire<Fields> {
  const { id, model, fields, splitAt } = envelope;
  const head = { id: `resp_${id}`, object: 'response', created_at: CREATED, model };
  const body = { ...head, status: 'completed', output, usage: usageOf(envelope), ...fields };
  // Only the complete response names the tier that has served it.
  const start = { ...head, status: 'in_progress', service_tier: 'auto', output: [], usage: null };
  const events = [
    { type: 'response.created', response: start },
    ...output.flatMap((item, index) => itemEvents(item, index, splitAt)),
    { type: 'response.completed', response: body },
  ];
  return { body, events: events.map((event, sequence_number) => ({ ...event, sequence_number })) };
}

function itemEvents(item: Item, output_index: number, splitAt?: number): Fields[] {
  const [start, ...deltas] = piecesOfItem(item, splitAt);
  return [
    { type: 'response.output_item.added', output_index, item: { ...item, ...start } },
    ...deltas.map((delta) => ({ ...delta, item_id: item.id, output_index })),
    { type: 'response.output_item.done', output_index, item },
  ];
}

/** The fields with which an item starts, then the events that fill them. */
function piecesOfItem(item: Item, splitAt?: number): Fields[] {
  const { type, content = [], summary = [], arguments: input } = item;
  if (type === 'function_call')
    return [{ arguments: '' }, { type: 'response.function_call_arguments.delta', delta: input }];
  if (type === 'reasoning') {
    const events = summary.flatMap((part, summary_index) => [
      { type: 'response.reasoning_summary_part.added', summary_index, part: { ...part, text: '' } },
      { type: 'response.reasoning_summary_text.delta', summary_index, delta: part.text },
      { type: 'response.reasoning_summary_part.done', summary_index, part },
    ]);
    return [{ summary: [] }, ...events];
  }
  if (type !== 'message') return [{}];
  const events = content.flatMap((part, content_index) => {
    const text = { type: 'response.output_text.delta', content_index };
    return [
      { type: 'response.content_part.added', content_index, part: { ...part, text: '' } },
      ...piecesOf(part.text ?? '', splitAt).map((delta) => ({ ...text, delta })),
    ];
  });
  return [{ status: 'in_progress', content: [] }, ...events];
}

function usageOf({ tokens, usage }: Envelope): object | undefined {
  if (tokens === undefined) return undefined;
  const { input_tokens, output_tokens = 0, cached_tokens = 0, cache_write_tokens } = tokens;
  return {
    input_tokens,
    output_tokens,
    total_tokens: input_tokens + output_tokens,
    input_tokens_details: { cached_tokens, cache_write_tokens },
    output_tokens_details: { reasoning_tokens: tokens.reasoning_tokens ?? 0 },
    ...usage,
  };
}
