/** Encoder for Anthropic's Messages API. */
import { piecesOf, type Answer, type Envelope, type Fields, type Wire } from './answer.ts';

interface MessageEnvelope extends Envelope {
  readonly stopReason?: string | undefined;
  /** The end of a stream repeats the counts of the input, which a reader must not add up. */
  readonly repeatsInput?: boolean;
}

export function contentBlock(answer: Answer, id: string): Fields {
  if (typeof answer === 'string') return { type: 'text', text: answer };
  return { type: 'tool_use', id: `toolu_${id}`, name: answer.name, input: answer.arguments };
}

export function encodeMessage(content: readonly Fields[], envelope: MessageEnvelope): Wire<Fields> {
  const { id, model, fields, splitAt, stopReason, repeatsInput } = envelope;
  const head = { id: `msg_${id}`, type: 'message', role: 'assistant', model, ...fields };
  const reason = content.some(({ type }) => type === 'tool_use') ? 'tool_use' : 'end_turn';
  const stop = { stop_reason: stopReason ?? reason, stop_sequence: null };
  const counts = countsOf(envelope);
  const usage = counts && { ...counts, ...envelope.usage };
  const start = { content: [], stop_reason: null, usage: usage && { ...usage, output_tokens: 1 } };
  const output = counts && { output_tokens: counts.output_tokens };
  return {
    body: { ...head, content, ...stop, usage },
    events: [
      { type: 'message_start', message: { ...head, ...start } },
      ...content.flatMap((block, index) => blockEvents(index, ...piecesOfBlock(block, splitAt))),
      { type: 'message_delta', delta: stop, usage: repeatsInput ? counts : output },
      { type: 'message_stop' },
    ],
  };
}

export function blockEvents(index: number, start: Fields, ...deltas: Fields[]): Fields[] {
  return [
    { type: 'content_block_start', index, content_block: start },
    ...deltas.map((delta) => ({ type: 'content_block_delta', index, delta })),
    { type: 'content_block_stop', index },
  ];
}

function piecesOfBlock(block: Fields, splitAt?: number): [start: Fields, ...deltas: Fields[]] {
  const { type, thinking, signature, input, citations = [] } = block;
  if (type === 'text') {
    return [
      { type, text: '' },
      ...(citations as Fields[]).map((citation) => ({ type: 'citations_delta', citation })),
      ...piecesOf(String(block['text']), splitAt).map((text) => ({ type: 'text_delta', text })),
    ];
  }
  if (type === 'thinking') {
    const start = { type, thinking: '', signature: '' };
    return [start, { type: 'thinking_delta', thinking }, { type: 'signature_delta', signature }];
  }
  if (input === undefined) return [block];
  const delta = { type: 'input_json_delta', partial_json: JSON.stringify(input) };
  return [{ ...block, input: {} }, delta];
}

function countsOf({ tokens }: Envelope) {
  if (tokens === undefined) return undefined;
  const { input_tokens, cached_tokens, cache_write_tokens, output_tokens = 0 } = tokens;
  return {
    input_tokens: input_tokens - (cached_tokens ?? 0) - (cache_write_tokens ?? 0),
    cache_read_input_tokens: cached_tokens,
    cache_creation_input_tokens: cache_write_tokens,
    output_tokens,
  };
}
