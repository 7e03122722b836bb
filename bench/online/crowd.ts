/** People online, each with a stream and a feed, and the backend that appends for them. */
import { fork, type ChildProcess } from 'node:child_process';
import { on, once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Latencies } from '../load/latencies.ts';
import { textOf } from '../load/text.ts';
import { backendOf, chatOf, inTurns, userOf, type Kind } from './people.ts';
import type { Counts, Request } from './readers.ts';

/** Each person takes two of a process's open files. */
const PEOPLE_PER_PROCESS = 5000;
const APPENDS_PER_SECOND = 30;
/** A prime, so that appends reach all people in a scattered order. */
const STRIDE = 7919;
const MESSAGE = { role: 'user', content: textOf(0, 440) } as const;
/** Longest wait for all readers to open or to return. */
const PATIENCE_MS = 60_000;
/** A frame that takes longer counts as lost. */
const LAST_FRAMES_MS = 15_000;
const POLL_MS = 100;

export class Crowd implements AsyncDisposable {
  readonly #urls: readonly string[];
  readonly #people: readonly number[];
  readonly #children: readonly ChildProcess[];
  /** Of the acknowledged appends, by person. */
  readonly #lastSeqs = new Map<number, number>();
  #requests = 0;
  #appends = 0;
  #isClosed = false;

  private constructor(urls: readonly string[], people: number[], children: ChildProcess[]) {
    this.#urls = urls;
    this.#people = people;
    this.#children = children;
  }

  /** Gives the people 0 to `size - 1` a conversation with one message. No reader is open yet. */
  static async create(urls: readonly string[], size: number): Promise<Crowd> {
    const people = Array.from({ length: size }, (_, person) => person);
    const backend = backendOf(urls);
    await inTurns(people, (person) =>
      backend.context(chatOf(person), { metadata: { user_id: userOf(person) } }).append(MESSAGE),
    );
    const children = Array.from({ length: Math.ceil(size / PEOPLE_PER_PROCESS) }, () =>
      fork(join(import.meta.dirname, 'readers.ts'), { execArgv: [], serialization: 'advanced' }),
    );
    return new Crowd(urls, people, children);
  }

  /** Opens everyone's reader of this kind, evenly over the nodes. Open ones move back there. */
  async open(kind: Kind): Promise<void> {
    const opened = this.#children.map((child, i) => {
      const people = this.#people.slice(i * PEOPLE_PER_PROCESS, (i + 1) * PEOPLE_PER_PROCESS);
      return this.#ask(child, { type: 'open', kind, urls: this.#urls, people });
    });
    await Promise.all(opened).catch(async (cause: unknown) => {
      throw new Error(`Not every ${kind} has opened: ${describe(await this.#count())}`, { cause });
    });
  }

  /** Appends at a fixed rate until the result is called. A call counts from when it was due. */
  startAppends(): () => Promise<{ latencies: Latencies; errors: string[] }> {
    const backend = backendOf(this.#urls);
    const latencies = new Latencies();
    const errors: string[] = [];
    const append = async (dueAt: number): Promise<void> => {
      const person = (this.#appends++ * STRIDE) % this.#people.length;
      const { seq } = await backend.context(chatOf(person)).append(MESSAGE);
      latencies.add(performance.now() - dueAt);
      this.#lastSeqs.set(person, Math.max(seq, this.#lastSeqs.get(person) ?? 0));
    };
    const calls: Promise<unknown>[] = [];
    let isStopped = false;
    const pace = async (): Promise<void> => {
      for (let dueAt = performance.now(); !isStopped && !this.#isClosed;) {
        calls.push(append(dueAt).catch((error: unknown) => errors.push(String(error))));
        dueAt += 1000 / APPENDS_PER_SECOND;
        await sleep(Math.max(0, dueAt - performance.now()));
      }
    };
    void pace();
    return async () => {
      isStopped = true;
      await Promise.all(calls);
      return { latencies, errors };
    };
  }

  /** Waits until every reader is open, and none at the node with this index. */
  async untilBack(stoppedNode: number | null = null): Promise<void> {
    const counts = await this.#poll(({ away }) => away === 0, PATIENCE_MS, stoppedNode);
    if (counts.away > 0) throw new Error(`After ${PATIENCE_MS} ms, ${describe(counts)}`);
  }

  /** The faults so far, once the frames of all acknowledged appends have had time to come. */
  async faults(): Promise<{ lost: number; repeated: number }> {
    const { lost, repeated } = await this.#poll((counts) => counts.lost === 0, LAST_FRAMES_MS);
    return { lost, repeated };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#children.map((child) => child.kill() && once(child, 'exit')));
  }

  async #poll(isDone: (counts: Counts) => boolean, ms: number, stoppedNode: number | null = null) {
    const deadline = performance.now() + ms;
    for (;;) {
      const counts = await this.#count(stoppedNode);
      if (isDone(counts) || performance.now() > deadline) return counts;
      await sleep(POLL_MS);
    }
  }

  async #count(stoppedNode: number | null = null): Promise<Counts> {
    const request = { type: 'count', stoppedNode, lastSeqs: this.#lastSeqs } as const;
    const all = await Promise.all(this.#children.map((child) => this.#ask<Counts>(child, request)));
    return all.reduce((a, b) => ({
      away: a.away + b.away,
      lost: a.lost + b.lost,
      repeated: a.repeated + b.repeated,
      reasons: new Set([...a.reasons, ...b.reasons]),
    }));
  }

  async #ask<T>(child: ChildProcess, request: Request): Promise<T> {
    const id = this.#requests++;
    child.send({ id, request });
    const options = { signal: AbortSignal.timeout(PATIENCE_MS), close: ['exit'] };
    for await (const [reply] of on(child, 'message', options)) {
      if (reply.id === id) return reply.answer;
    }
    throw new Error('A process of the crowd has ended');
  }
}

function describe({ away, reasons }: Counts): string {
  return `${away} readers are away (${[...reasons].join('; ')})`;
}
