/** Bounds the time that one call waits for the store, if its application has `if_store_fails: "answer"`. */
import { within } from '../base/pause.ts';
import { isStoreFailure } from '../models/index.ts';
import type { RunningCall } from './parts.ts';

/** Limit of all waits of one call together. It outlasts most elections. */
const WAIT_MS = 1500;
/** The limit while the node knows of a low disk or a missing quorum. */
const TROUBLED_WAIT_MS = 500;

export class StoreWait {
  /** Whether waits time out. If not, the call waits for the store, and fails with it. */
  readonly isBounded: boolean;
  readonly #parts: RunningCall['parts'];
  #waitedMs = 0;

  constructor({ parts, call }: RunningCall) {
    // Other requests need the history that the store has.
    this.isBounded = call.answersUnstored && call.destination.kind === 'sought';
    this.#parts = parts;
  }

  /** Whether the call goes on after this error. */
  tolerates(error: unknown): boolean {
    return this.isBounded && isStoreFailure(error);
  }

  /**
   * Null if the call goes on without the result. The work is not ended. `modelMs`: the time for
   * which it may wait for a model, which is no failure of the store.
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
