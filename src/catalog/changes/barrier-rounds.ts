/**
 * One barrier for each group, shared by all pages that wait for it. A round serves only the calls
 * from before it began, so their pages are linearizable. Rounds may overlap: a leader that hangs
 * holds up a page once, and not again for the round before its own.
 */
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { ALL_GROUPS, type GroupRouter } from '../all-groups.ts';

/** After this time, a group whose leader has not answered counts as delayed. */
export const LEADER_MS = 1000;
/** A round that has served a crowd is followed by a pause, so that more of the crowd share the next. */
const PAUSE_MS_PER_CALL = 4;
const PAUSE_MS_MAX = 20;

export interface BarrierParts {
  readonly router: Pick<GroupRouter, 'readsHere' | 'barrier'>;
  /** Whether the replica on this node has a leader. */
  readonly isLed: (group: number) => boolean;
}

export class BarrierRounds {
  readonly #parts: BarrierParts;
  #next: Promise<ReadonlySet<number>> | null = null;
  /** Calls that wait for the next round. */
  #calls = 0;
  #pausedUntilMs = 0;

  constructor(parts: BarrierParts) {
    this.#parts = parts;
  }

  /**
   * The groups whose replicas here have every write that was acknowledged before this call. It does
   * not wait for a disk that lags.
   */
  currentGroups(): Promise<ReadonlySet<number>> {
    this.#calls++;
    return (this.#next ??= this.#round());
  }

  async #round(): Promise<ReadonlySet<number>> {
    const restMs = this.#pausedUntilMs - performance.now();
    await (restMs > 0 ? sleep(restMs) : setImmediate());
    const pauseMs = Math.min(PAUSE_MS_MAX, PAUSE_MS_PER_CALL * (this.#calls - 1));
    this.#pausedUntilMs = performance.now() + pauseMs;
    this.#next = null;
    this.#calls = 0;

    const { router, isLed } = this.#parts;
    const current = new Set<number>();
    // All in one turn of the event loop, so that they share one round of messages.
    const barriers = ALL_GROUPS.map(async (group) => {
      if (!router.readsHere(group) || !isLed(group)) return;
      if (await router.barrier(group, LEADER_MS).catch(() => false)) current.add(group);
    });
    await Promise.all(barriers);
    return current;
  }
}
