/**
 * Bounds the time that one call waits for the store, if its application has `if_store_fails:
 * "answer"`.
 */
import { within } from '../base/pause.ts';
import { isStoreFailure } from '../models/index.ts';
import type { RunningCall } from './parts.ts';

/** The limit on the total time that one call waits. It is longer than most Raft elections. */
const WAIT_MS = 1500;
/** The limit while the node knows of a low disk or a missing quorum. */
const TROUBLED_WAIT_MS = 500;

export class StoreWait {
  /** Whether waits time out. If not, the call waits for the store, and fails with it. */
  readonly isBounded: boolean;
  readonly #parts: RunningCall['parts'];
  #waitedMs = 0;

  constructor({ parts, call }: RunningCall) {
    // Only a request whose conversation is looked up by its history is sure to carry all its
    // messages. Any other request may need the stored history, so it cannot skip the store.
    this.isBounded = call.answersUnstored && call.destination.kind === 'sought';
    this.#parts = parts;
  }

  /** Whether the call goes on after this error. */
  tolerates(error: unknown): boolean {
    return this.isBounded && isStoreFailure(error);
  }

  /**
   * Waits for `work`, an operation of the store. Returns null if the wait times out or the store
   * fails: the call then continues without the result, and `work` is not cancelled.
   *
   * `modelMs` is extra time in which `work` may wait for the embedding model. It does not count
   * towards the limit, because a slow model is no failure of the store.
   */
  async wait<T>(work: Promise<T>, modelMs = 0): Promise<T | null> {
    if (!this.isBounded) return work;
    const startedAt = performance.now();
    const totalMs = this.#parts.mayRefuseWrites() ? TROUBLED_WAIT_MS : WAIT_MS;
    this.#parts.later(work.catch(() => undefined));
    try {
      return await within(totalMs - this.#waitedMs + modelMs, work, null);
    } catch (error) {
      if (this.tolerates(error)) return null;
      throw error;
    } finally {
      this.#waitedMs += Math.max(0, performance.now() - startedAt - modelMs);
    }
  }
}
