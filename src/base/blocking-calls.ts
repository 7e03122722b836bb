/**
 * Synchronous calls from a worker thread to the main thread. The worker sends a question and sleeps
 * until the answer has arrived, so synchronous code can use the main thread's rows. The main thread
 * answers in its slices of time.
 */
import { MessageChannel, receiveMessageOnPort } from 'node:worker_threads';
import type { MessagePort, Transferable } from 'node:worker_threads';
import { LruCache } from './lru-cache.ts';
import { slices } from './time-slices.ts';

/** The main thread answers within milliseconds. This only ends work that a bug has stopped. */
const ANSWER_TIMEOUT_MS = 60_000;
/** Memory of a cached row in addition to its bytes. */
const ROW_BYTES = 256;

/** The worker's end of a channel. Transfer its `port` with the request. */
export interface CallChannel {
  readonly port: MessagePort;
  /** The main thread sets it to 1 once it has sent an answer. */
  readonly signal: Int32Array;
}

export interface Callee<Question> {
  /** The name under which the answers take turns (time-slices.ts). */
  readonly client: string;
  /** It may add the answer's buffers to `transfer`. */
  answer(question: Question, transfer: Transferable[]): unknown;
}

/** `failed`: the main thread has the error. */
type Answer = { readonly value: unknown } | { readonly failed: true };

/** Answers a worker's calls until `request` settles. Rejects with the first error of `answer`. */
export async function answeringCalls<Question, Result>(
  callee: Callee<Question>,
  request: (channel: CallChannel) => Promise<Result>,
): Promise<Result> {
  const { port1, port2 } = new MessageChannel();
  const signal = new Int32Array(new SharedArrayBuffer(4));
  let failure: unknown = null;
  const serve = async (question: Question): Promise<void> => {
    if (slices.isOver) await slices.next(callee.client);
    try {
      const transfer: Transferable[] = [];
      port1.postMessage({ value: callee.answer(question, transfer) } satisfies Answer, transfer);
    } catch (error) {
      failure ??= error;
      port1.postMessage({ failed: true } satisfies Answer, []);
    }
    Atomics.store(signal, 0, 1);
    Atomics.notify(signal, 0);
  };
  port1.on('message', (question: Question) => void serve(question));
  try {
    return await request({ port: port2, signal });
  } catch (error) {
    throw failure ?? error;
  } finally {
    port1.close();
  }
}

/** Blocks the worker until the main thread has answered. */
export function callMainThread({ port, signal }: CallChannel, question: unknown): unknown {
  Atomics.store(signal, 0, 0);
  port.postMessage(question, []);
  // The wakeup for the previous answer may arrive only now, if the main thread was preempted.
  while (Atomics.load(signal, 0) === 0) {
    if (Atomics.wait(signal, 0, 0, ANSWER_TIMEOUT_MS) === 'timed-out')
      throw new Error('the main thread does not answer');
  }
  const answer = receiveMessageOnPort(port)?.message as Answer | undefined;
  if (answer === undefined || 'failed' in answer) throw new Error('the main thread has failed');
  return answer.value;
}

/** The answer is a batch: the row, and those whose keys follow in steps of `step`. */
export interface RowsQuestion<Table> {
  readonly name: 'rows';
  readonly table: Table;
  readonly context: string;
  readonly key: number | string;
  readonly step: -1 | 0 | 1;
}

/** A worker's cached reader of the main thread's rows. It reads ahead in the direction of a scan. */
export function remoteReader<Table extends string>(
  channel: CallChannel,
  { bytesMax, firstStep }: { readonly bytesMax: number; readonly firstStep: -1 | 1 },
) {
  // An entry is empty if there is no such row.
  const cache = new LruCache<Uint8Array[]>(bytesMax, ([row]) => ROW_BYTES + (row?.length ?? 0));
  const lastKeys = new Map<Table, number>();
  const stepTo = (table: Table, key: number): -1 | 1 => {
    const last = lastKeys.get(table) ?? key - firstStep;
    lastKeys.set(table, key);
    return key < last ? -1 : 1;
  };
  return (table: Table, context: string, key: number | string): Uint8Array | undefined => {
    const prefix = `${table}\0${context}\0`;
    const cached = cache.get(prefix + key);
    if (cached !== undefined) return cached[0];
    const step = typeof key === 'number' ? stepTo(table, key) : 0;
    const question: RowsQuestion<Table> = { name: 'rows', table, context, key, step };
    const [first, ...ahead] = callMainThread(channel, question) as Uint8Array[];
    for (const [i, row] of ahead.entries())
      cache.set(prefix + (Number(key) + (i + 1) * step), [row]);
    cache.set(prefix + key, first === undefined ? [] : [first]);
    return first;
  };
}
