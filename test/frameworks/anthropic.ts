/** Answers of Anthropic's Messages API for the oracles, and the ledger of what they cost. */
import type { Bill, Dice } from '../support/oracle/index.ts';

export interface Block {
  readonly type: string;
  readonly [field: string]: unknown;
}

export interface ModelRequest {
  readonly model: string;
  readonly stream?: boolean;
  readonly tools?: readonly { readonly name: string }[];
  readonly messages: readonly { readonly role: string; readonly content: string | Block[] }[];
}

/** Few values, as equal calls must be billed twice. */
export function randomUsage(dice: Dice) {
  return {
    input_tokens: dice.pick([100, 100, 250]),
    output_tokens: dice.pick([7, 7, 30]),
    cache_read_input_tokens: dice.pick([0, 0, 2000]),
    cache_creation_input_tokens: dice.pick([0, 0, 500]),
  };
}

export function billOf(model: string, usage: ReturnType<typeof randomUsage>): Bill {
  const { cache_read_input_tokens: cached, cache_creation_input_tokens: written } = usage;
  return {
    model,
    input_tokens: usage.input_tokens + cached + written,
    cached_tokens: cached,
    cache_write_tokens: written,
    output_tokens: usage.output_tokens,
  };
}

export class Provider {
  readonly requests: ModelRequest[] = [];
  readonly ledger: Bill[] = [];
  readonly #dice: Dice;

  constructor(dice: Dice) {
    this.#dice = dice;
  }

  answer(request: ModelRequest, content: readonly Block[]): Response {
    const [model, usage] = [`${request.model}-20260101`, randomUsage(this.#dice)];
    this.requests.push(request);
    this.ledger.push(billOf(model, usage));
    const stop_reason = content.some(({ type }) => type === 'tool_use') ? 'tool_use' : 'end_turn';
    const message = { id: this.#dice.name('msg'), type: 'message', role: 'assistant', model };
    if (!request.stream) return Response.json({ ...message, content, usage, stop_reason });
    const start = { ...message, content: [], usage: { ...usage, output_tokens: 1 } };
    const events = [
      { type: 'message_start', message: start },
      ...content.flatMap(eventsOf),
      { type: 'message_delta', delta: { stop_reason }, usage },
      { type: 'message_stop' },
    ].map((event) => `event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`);
    return new Response(events.join(''), { headers: { 'content-type': 'text/event-stream' } });
  }

  refuse(request: ModelRequest): Response {
    this.requests.push(request);
    const error = { type: 'permission_error', message: 'Refused.' };
    return Response.json({ type: 'error', error }, { status: 403 });
  }
}

function eventsOf(block: Block, index: number): Block[] {
  const [start, ...deltas] = piecesOf(block);
  return [
    { type: 'content_block_start', index, content_block: { ...block, ...start } },
    ...deltas.map((delta) => ({ type: 'content_block_delta', index, delta })),
    { type: 'content_block_stop', index },
  ];
}

/** The fields with which a block starts, then its deltas. */
function piecesOf({ type, text, thinking, signature, input }: Block): object[] {
  if (type === 'text') return [{ text: '' }, { type: 'text_delta', text }];
  if (type === 'thinking') {
    const start = { thinking: '', signature: '' };
    return [start, { type: 'thinking_delta', thinking }, { type: 'signature_delta', signature }];
  }
  if (input === undefined) return [{}];
  return [{ input: {} }, { type: 'input_json_delta', partial_json: JSON.stringify(input) }];
}

/** Numbers the UUIDs that a framework drew, in the order of their first use. */
export function withoutUuids(requests: readonly unknown[]): unknown[] {
  const seen = new Map<string, number>();
  const numbered = (uuid: string): string => {
    if (!seen.has(uuid)) seen.set(uuid, seen.size);
    return `uuid-${seen.get(uuid)}`;
  };
  const uuids = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/g;
  return JSON.parse(JSON.stringify(requests).replace(uuids, numbered)) as unknown[];
}
