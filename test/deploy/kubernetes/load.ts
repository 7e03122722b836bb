/**
 * The load, which runs in a pod: appends and followed streams through the JS client with its default
 * options, and chats through the gateway. It takes one order a line, answers each with a line of
 * JSON, and ends with its input.
 */
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient, type Context, type Message } from '../../../sdk/src/index.ts';
import { Chats, emptyChatReport, type ChatReport } from './chats.ts';

/** They fall into about 220 of the 256 groups. */
const CONTEXTS = 512;
const WRITERS = 8;
/** Each has a writer of its own. Several make it likely that every member serves one. */
const STREAMS = 6;
const PAUSE_MS = 500;
const ROUNDS = 4;
/** In an outage, the rounds would wait for the step that ends it. */
const ROUNDS_MS_MAX = 20_000;
const CATCH_UP_MS = 120_000;

/**
 * `fill` appends to every context once. `start` begins the steady load. `continue` answers after
 * some more appends of every writer. `check` stops the load and reads everything back. `chat` adds
 * the chats to the load, once the members have a gateway.
 */
export type Order = 'fill' | 'start' | 'continue' | 'check' | 'chat';

/** Figures since the last check. */
export interface Report {
  calls: number;
  /** The longest call, with its retries, and when it began. */
  stall: { ms: number; call: string; at: string };
  /** The longest time from the acknowledgement of an append to its frame. */
  streamDelayMs: number;
  /** Acknowledged appends since the start. */
  acknowledged: number;
  faults: string[];
  chats: ChatReport;
}

interface Conversation {
  readonly context: Context;
  sent: number;
  /** Text of each acknowledged append, and the seq of its answer. */
  readonly acknowledged: { text: string; seq: number; at: number }[];
  /** Texts of failed appends, which may be stored or not. */
  readonly unknown: Set<string>;
  /** Texts from the stream, if it is followed. */
  readonly streamed: string[];
}

const emptyReport = (): Report => ({
  calls: 0,
  stall: { ms: 0, call: '', at: '' },
  streamDelayMs: 0,
  acknowledged: 0,
  faults: [],
  chats: emptyChatReport(),
});

const textOf = ({ parts: [part] }: Message): string =>
  part !== undefined && 'text' in part ? String(part.text) : '';

/** Describes the first place at which two lists differ. */
function difference(found: readonly string[], expected: readonly string[]): string | null {
  for (let i = 0; i < Math.max(found.length, expected.length); i++) {
    if (found[i] !== expected[i]) return `has ${found[i]} in place of ${expected[i]}`;
  }
  return null;
}

class Load {
  private readonly client = createClient();
  private readonly many = this.conversations('context', CONTEXTS);
  private readonly followed = this.conversations('followed', STREAMS);
  /** The conversations of each writer. One writer for each keeps its appends in a known order. */
  private readonly shares = [
    ...Map.groupBy(this.many, (_, index) => index % WRITERS).values(),
    ...this.followed.map((conversation) => [conversation]),
  ];
  private readonly rounds = this.shares.map(() => 0);
  private writers: Promise<void>[] = [];
  private chats: Chats | null = null;
  private isWriting = false;
  private report = emptyReport();

  async fill(): Promise<void> {
    await this.forEach(async (conversation) => {
      await this.append(conversation);
      if (this.followed.includes(conversation)) void this.follow(conversation);
    });
  }

  async chat(): Promise<void> {
    this.chats = new Chats();
    await this.chats.open();
  }

  async start(): Promise<void> {
    this.chats?.start();
    if (!this.isWriting) {
      this.isWriting = true;
      this.writers = this.shares.map((share, writer) => this.write(share, writer));
    }
    await this.continue(1);
  }

  async continue(rounds = ROUNDS): Promise<void> {
    const goals = this.rounds.map((done) => done + rounds);
    const isBehind = (): boolean => this.rounds.some((done, i) => done < (goals[i] ?? 0));
    const deadline = performance.now() + ROUNDS_MS_MAX;
    while (this.isWriting && isBehind() && performance.now() < deadline) await sleep(50);
  }

  async check(): Promise<Report> {
    await this.continue();
    this.isWriting = false;
    await Promise.all(this.writers);
    if (this.chats !== null) this.report.chats = await this.chats.check();
    await this.forEach((conversation) => this.checkStored(conversation));
    await Promise.all(this.followed.map((conversation) => this.checkStreamed(conversation)));
    const report = this.report;
    this.report = emptyReport();
    for (const { acknowledged } of this.shares.flat()) report.acknowledged += acknowledged.length;
    return report;
  }

  private conversations(prefix: string, count: number): Conversation[] {
    return Array.from({ length: count }, (_, index) => ({
      context: this.client.context(`${prefix}-${index}`),
      sent: 0,
      acknowledged: [],
      unknown: new Set(),
      streamed: [],
    }));
  }

  private async forEach(action: (conversation: Conversation) => Promise<void>): Promise<void> {
    await Promise.all(
      this.shares.map(async (share) => {
        for (const conversation of share) await action(conversation);
      }),
    );
  }

  private async write(share: readonly Conversation[], writer: number): Promise<void> {
    await sleep((PAUSE_MS * writer) / this.shares.length);
    for (let round = this.rounds[writer] ?? 0; this.isWriting; this.rounds[writer] = ++round) {
      const conversation = share[round % share.length];
      if (conversation !== undefined) await this.append(conversation);
      await sleep(PAUSE_MS);
    }
  }

  private async append(conversation: Conversation): Promise<void> {
    const { context, acknowledged, unknown } = conversation;
    const text = `${context.id}#${++conversation.sent}`;
    const answer = await this.call(`append ${text}`, () =>
      context.append({ role: 'user', parts: [{ type: 'text', text }] }),
    );
    if (answer === null) unknown.add(text);
    else acknowledged.push({ text, seq: answer.seq, at: performance.now() });
  }

  private async follow({ context, streamed, acknowledged }: Conversation): Promise<void> {
    try {
      for await (const frame of context.stream({ cursor: 0 })) {
        if (frame.type === 'context') continue;
        if (frame.type !== 'message') {
          this.report.faults.push(`the stream of ${context.id} has ${JSON.stringify(frame)}`);
          continue;
        }
        streamed.push(textOf(frame.message));
        const at = acknowledged.findLast(({ seq }) => seq === frame.seq)?.at ?? Infinity;
        this.report.streamDelayMs = Math.max(this.report.streamDelayMs, performance.now() - at);
      }
      this.report.faults.push(`the stream of ${context.id} ended`);
    } catch (error) {
      this.report.faults.push(`the stream of ${context.id} failed: ${String(error)}`);
    }
  }

  private async checkStored({ context, acknowledged, unknown }: Conversation): Promise<void> {
    const stored = await this.call(`read ${context.id}`, () => Array.fromAsync(context.messages()));
    if (stored === null) return;
    const found = stored.filter((message) => !unknown.has(textOf(message)));
    const fault = difference(
      found.map((message) => `${textOf(message)} at seq ${message.seq}`),
      acknowledged.map(({ text, seq }) => `${text} at seq ${seq}`),
    );
    if (fault !== null) this.report.faults.push(`the log of ${context.id} ${fault}`);
  }

  private async checkStreamed(conversation: Conversation): Promise<void> {
    const { context, acknowledged, unknown, streamed } = conversation;
    const expected = acknowledged.map(({ text }) => text);
    const deadline = performance.now() + CATCH_UP_MS;
    const last = expected.at(-1) ?? '';
    while (!streamed.includes(last) && performance.now() < deadline) await sleep(50);
    const found = streamed.filter((text) => !unknown.has(text));
    const fault = difference(found, expected);
    if (fault !== null) this.report.faults.push(`the stream of ${context.id} ${fault}`);
  }

  /** Makes one call and records it. Null if it failed. */
  private async call<T>(call: string, send: () => Promise<T>): Promise<T | null> {
    const at = new Date().toISOString();
    const began = performance.now();
    try {
      return await send();
    } catch (error) {
      this.report.faults.push(`${call}, begun at ${at}, failed: ${String(error)}`);
      return null;
    } finally {
      const ms = performance.now() - began;
      this.report.calls++;
      if (ms > this.report.stall.ms) this.report.stall = { ms, call, at };
      if (ms > 1000) console.error(`${at} ${call} took ${Math.round(ms)} ms`);
    }
  }
}

const load = new Load();
for await (const order of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify((await load[order as Order]()) ?? null));
}
process.exit();
