/** Answers of Anthropic's Messages API for the oracles, and the ledger of what they cost. */
import { encodeMessage, toResponse, type Fields } from '../support/model/index.ts';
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

  answer(request: ModelRequest, content: readonly Fields[]): Response {
    const model = `${request.model}-20260101`;
    const tokens = billOf(model, randomUsage(this.#dice));
    this.requests.push(request);
    this.ledger.push(tokens);
    const envelope = { id: this.#dice.name('answer'), model, tokens, repeatsInput: true };
    return toResponse(encodeMessage(content, envelope), request.stream);
  }

  refuse(request: ModelRequest): Response {
    this.requests.push(request);
    const error = { type: 'permission_error', message: 'Refused.' };
    return Response.json({ type: 'error', error }, { status: 403 });
  }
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
