/** The threads that search logs. Each starts with its first task. */
import { FairQueue, type ClientName } from '../base/fair-queue.ts';
import { ServiceThread } from '../base/threads.ts';
import type { Task, Tasks } from './worker.ts';

const MIB = 1024 * 1024;
/** The largest input of each thread. So a search waits only for searches of about its size. */
const LANE_BYTES = [MIB, 8 * MIB, Infinity];
/** A burst of calls takes seconds on one thread, and a late answer is better than none. */
export const WAIT_TIMEOUTS = 3;

interface TaskOptions {
  readonly bytes: number;
  readonly client: ClientName;
  /** Buffers of the input that move to the thread without a copy. */
  readonly transfer?: readonly ArrayBuffer[];
}

export class SearchThreads {
  readonly #timeoutMs: number;
  readonly #lanes = LANE_BYTES.map((bytesMax) => ({
    bytesMax,
    thread: new ServiceThread<Task, unknown>(
      new URL('./worker.ts', import.meta.url),
      'fastpaca-search',
    ),
    // In bytes. One task runs at a time.
    queue: new FairQueue({
      what: 'searches',
      running: 1,
      runningPerClient: 1,
      waiting: 192 * MIB,
      waitingPerClient: 128 * MIB,
    }),
  }));

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  /** Runs a task on the thread for the `bytes` of its input. Throws ApiError overloaded. */
  async ask<Name extends keyof Tasks>(
    name: Name,
    input: Parameters<Tasks[Name]>[0],
    { bytes, client, transfer }: TaskOptions,
  ): Promise<ReturnType<Tasks[Name]>> {
    const { thread, queue } = this.#lanes.find(({ bytesMax }) => bytes <= bytesMax)!;
    const leave = await queue.enterWithin(this.#timeoutMs * WAIT_TIMEOUTS, client, bytes + 1);
    return thread.ask({ name, input }, transfer).finally(leave) as Promise<ReturnType<Tasks[Name]>>;
  }
}
