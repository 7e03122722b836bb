/** Generated traffic of a shop, as flushes. A conversation has 10 messages, 2 tool calls and 5 model calls. */
import { hash } from 'node:crypto';
import type { Client } from 'pg';
import { splitRow } from '../../archiver/archived-rows.ts';
import type { ContextSlice } from '../../archiver/backlog.ts';
import type { PricedCall } from '../../archiver/model-calls.ts';
import { writeBatch } from '../../archiver/writer.ts';
import { DAY_MS } from '../../src/base/time.ts';
import {
  encodeMessageRow,
  newHeader,
  type CallResult,
  type ModelCall,
} from '../../src/contexts/index.ts';
import { Prices } from '../../src/prices/index.ts';
import { renderMessage } from '../../src/queries/index.ts';
import { seededRandom } from '../raft/sim/clock.ts';

export const MESSAGES_EACH = 10;
const FIRST_DAY = Date.parse('2026-03-01');
const DAYS = 30;
const BATCH = 500;
const CONVERSATIONS_PER_USER = 20;
const APPS = [
  { app: 'support', model: 'gpt-4o', cachedShare: 0.7, waitMs: 900 },
  { app: 'support', model: 'gpt-4o-mini', cachedShare: 0.7, waitMs: 400 },
  { app: 'sales', model: 'claude-sonnet-4-5', cachedShare: 0.2, waitMs: 1400 },
] as const;
const FIND = { name: 'find_order', failing: 0.01, ms: 200 };
const TOOLS = [FIND, FIND, FIND, { name: 'track_parcel', failing: 0.2, ms: 3000 }];
const LIMITED = { status: 429, code: 'rate_limit_exceeded' };
const ERRORS = [LIMITED, LIMITED, LIMITED, { status: 500, code: 'server_error' }];
const FILLER = ' Please keep the number of the order at hand.';

const prices = await Prices.load(new Map());
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

/** Conversation `n` of `count`, which spread over 30 days. */
function shopConversation(n: number, count: number): ContextSlice {
  const chat = new Conversation(n, FIRST_DAY + Math.floor((n * DAYS * DAY_MS) / count));
  chat.ask('Where is my order?');
  chat.useTool();
  chat.answer('It left our store yesterday, and comes on Friday.');
  chat.ask('And the helmet?');
  chat.useTool();
  chat.answer('The helmet is in the same parcel as the bicycle.');
  chat.ask('Thank you!');
  chat.answer('You are welcome. We wish you many pleasant rides!');
  return chat.slice(Math.ceil(count / CONVERSATIONS_PER_USER));
}

class Conversation {
  readonly #n: number;
  readonly #context: string;
  readonly #random: () => number;
  readonly #app: (typeof APPS)[number];
  readonly #messages: ContextSlice['messages'][number][] = [];
  readonly #calls: PricedCall[] = [];
  #nowMs: number;

  constructor(n: number, startMs: number) {
    this.#n = n;
    this.#random = seededRandom(n + 1);
    this.#app = this.#oneOf(APPS);
    this.#context = `${this.#app.app}-${hash('sha256', `${n}`).slice(0, 20)}`;
    this.#nowMs = startMs;
  }

  ask(text: string): void {
    this.#nowMs += this.#below(60_000);
    this.#add('user', { type: 'text', text });
  }

  answer(text: string): void {
    this.#callModel();
    this.#add('assistant', {
      type: 'text',
      text: text.padEnd(50) + FILLER.repeat(this.#below(30)),
    });
  }

  useTool(): void {
    const { name, failing, ms } = this.#oneOf(TOOLS);
    const id = `call_${this.#below(2 ** 32).toString(16)}`;
    this.#callModel();
    this.#add('assistant', {
      type: 'function',
      id,
      function: { name, arguments: '{"order":4711}' },
    });
    this.#nowMs += this.#below(ms);
    const output =
      this.#random() < failing
        ? { error: 'timeout' }
        : { state: 'sent', note: FILLER.repeat(10).trim() };
    this.#add('tool', { type: 'text', text: JSON.stringify(output), tool_call_id: id });
  }

  slice(users: number): ContextSlice {
    const metadata = {
      app: this.#app.app,
      user_id: `u-${this.#below(users)}`,
      session_id: `s-${this.#n}`,
    };
    const settings = {
      tokenBudget: 8000,
      triggerRatio: 0.7,
      policyText: '{}',
      model: '',
      metadataText: json(metadata),
    };
    const counters = { version: MESSAGES_EACH, lastSeq: MESSAGES_EACH, windowTokens: 0 };
    const state = {
      ...newHeader(this.#nowMs),
      ...settings,
      ...counters,
      status: 'active',
    } as const;
    const calls = { rows: this.#calls, ack: { upto: 0, end: 0 } };
    return {
      context: this.#context,
      state,
      messages: this.#messages,
      calls,
      removed: [],
      compactions: [],
      next: null,
    };
  }

  #add(role: string, part: object): void {
    const seq = this.#messages.length + 1;
    const texts = {
      roleText: json(role),
      idText: Buffer.of(),
      partsText: json([part]),
      metadataText: json({}),
    };
    const links = role === 'tool' ? [{ part: 0, target: seq - 1, targetPart: 0 }] : [];
    const row = encodeMessageRow(
      { ...texts, roleKind: 0, parts: [], tokens: texts.partsText.length >> 2, tokensGiven: false },
      { version: seq, stampMs: this.#nowMs, links, windowTokens: 0, windowCount: 0 },
    );
    this.#messages.push(splitRow(seq, row, renderMessage));
  }

  /** One call in forty is refused first. */
  #callModel(): void {
    const isRetried = this.#below(40) === 0;
    const refusal = {
      isRefused: true,
      error: this.#oneOf(ERRORS),
      firstTokenMs: -1,
      durationMs: 80,
    };
    if (isRetried) this.#record(1, { status: 'failed', ...refusal });
    const firstTokenMs = 200 + this.#below(this.#app.waitMs);
    const times = { firstTokenMs, durationMs: firstTokenMs + this.#below(3000) };
    this.#record(isRetried ? 2 : 1, {
      status: 'completed',
      isRefused: false,
      error: null,
      ...times,
    });
  }

  #record(ordinal: number, result: CallResult): void {
    const { model, cachedShare } = this.#app;
    const version = this.#messages.length;
    const inputTokens = result.isRefused ? 0 : 3000 + this.#below(4000);
    const cachedTokens = this.#random() < cachedShare ? Math.min(inputTokens, 3000) : 0;
    const billing = {
      id: `turn-${this.#context}-${this.#calls.length}`,
      provider: '',
      tier: '',
      isNewest: false,
      isAside: false,
      passes: [],
      result,
    };
    const details = {
      calibrate: true,
      step: 0,
      model,
      cacheWriteTokens: 0,
      refused: false,
      billing,
    };
    const usage = {
      version,
      inputTokens,
      cachedTokens,
      outputTokens: inputTokens >> 5,
      toolTokens: 0,
      details,
    };
    const window = {
      countedTokens: 0,
      stableSinceVersion: 0,
      isTruncated: false,
      calibration: 0,
      ttlSeconds: 0,
    };
    this.#nowMs += result.durationMs;
    const call: ModelCall = { usage, stampMs: this.#nowMs, lastSeq: version, ...window };
    this.#calls.push({
      ...call,
      context: this.#context,
      model,
      ordinal,
      usd: prices.usdOf(model, call),
    });
  }

  #below(end: number): number {
    return Math.floor(this.#random() * end);
  }

  #oneOf<T>(all: readonly T[]): T {
    return all[this.#below(all.length)] as T;
  }
}

export async function archiveShop(client: Client, count: number): Promise<void> {
  for (let from = 0; from < count; from += BATCH) {
    const length = Math.min(BATCH, count - from);
    await writeBatch(
      client,
      Array.from({ length }, (_, i) => shopConversation(from + i, count)),
    );
  }
}
