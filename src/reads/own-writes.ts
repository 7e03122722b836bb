/**
 * Lets a read wait until this node's replica has applied this node's own writes. A leader sends a
 * write's commit at about the same time as its reply, so the wait replaces a barrier, which would
 * cost a round trip.
 */
import type { Machine, Router } from '../replication/index.ts';

/**
 * A follower learns of a commit at most one round trip after the reply, and nodes may be 300 ms
 * apart. A longer wait means a lost leader, a snapshot or a removed replica. A barrier handles those.
 */
const WAIT_MS_MAX = 300;

interface Waiter {
  readonly index: number;
  readonly end: (isApplied: boolean) => void;
}

export class OwnWrites {
  readonly #router: Pick<Router, 'unappliedWrite'>;
  /** By group. Each waiter is an admitted request, which bounds their number. */
  readonly #waiters = new Map<number, Set<Waiter>>();

  constructor(router: Pick<Router, 'unappliedWrite'>, machine: Pick<Machine, 'subscribe'>) {
    this.#router = router;
    machine.subscribe({ advanced: (group, index) => this.#wake(group, index) });
  }

  /** Whether the replica has all writes of this node that were answered before the call. Never rejects. */
  applied(group: number, timeoutMs: number): Promise<boolean> {
    const index = this.#router.unappliedWrite(group);
    if (index === null) return Promise.resolve(true);
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const waiters = this.#waiters.get(group) ?? new Set();
    const end = (isApplied: boolean): void => {
      clearTimeout(timer);
      waiters.delete(waiter);
      if (waiters.size === 0) this.#waiters.delete(group);
      resolve(isApplied);
    };
    const waiter = { index, end };
    // The other half of the time is left for the barrier.
    const timer = setTimeout(end, Math.min(WAIT_MS_MAX, timeoutMs / 2), false).unref();
    this.#waiters.set(group, waiters.add(waiter));
    return promise;
  }

  #wake(group: number, appliedIndex: number): void {
    const waiters = this.#waiters.get(group);
    if (waiters === undefined) return;
    for (const { index, end } of waiters) if (index <= appliedIndex) end(true);
  }
}
