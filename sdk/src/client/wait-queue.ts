/** Queue of calls that wait for a permit. Their timeouts bound its length. */

/** Permits also appear as time passes. */
const POLL_MS = 50;
/** The queue stands once its oldest call has waited this long. */
const STANDING_MS = 1000;
/** Without a share for the oldest, workers that call in a loop would starve each other. */
const OLDEST_EVERY = 8;

/** `adaptive`: oldest first, but newest first while the queue stands. */
export type Order = 'fifo' | 'adaptive';

interface Waiter<Permit> {
  readonly since: number;
  readonly end: (permit: Permit | null) => void;
  older: Waiter<Permit> | null;
  newer: Waiter<Permit> | null;
}

export class WaitQueue<Permit> {
  readonly #take: () => Permit | null;
  readonly #order: Order;
  #oldest: Waiter<Permit> | null = null;
  #newest: Waiter<Permit> | null = null;
  #served = 0;
  #poll: ReturnType<typeof setTimeout> | undefined;

  constructor(take: () => Permit | null, order: Order) {
    this.#take = take;
    this.#order = order;
  }

  /** Null if the caller must wait. */
  tryTake(): Permit | null {
    return this.#oldest === null ? this.#take() : null;
  }

  /** Null after the timeout, or once the signal is aborted. */
  wait(timeoutMs: number, signal: AbortSignal | undefined): Promise<Permit | null> {
    if (signal?.aborted) return Promise.resolve(null);
    return new Promise((resolve) => {
      const leave = (): void => waiter.end(null);
      const timer = setTimeout(leave, timeoutMs);
      signal?.addEventListener('abort', leave);
      const waiter = this.#add((permit) => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', leave);
        this.#remove(waiter);
        resolve(permit);
      });
    });
  }

  /** Hands the available permits to waiting calls. */
  serve(): void {
    while (this.#oldest !== null && this.#newest !== null) {
      const permit = this.#take();
      if (permit === null) return;
      const isStanding = performance.now() - this.#oldest.since >= STANDING_MS;
      const isTurnOfOldest = this.#order === 'fifo' || ++this.#served % OLDEST_EVERY === 0;
      const next = isStanding && !isTurnOfOldest ? this.#newest : this.#oldest;
      next.end(permit);
    }
  }

  #add(end: Waiter<Permit>['end']): Waiter<Permit> {
    const waiter = { since: performance.now(), end, older: this.#newest, newer: null };
    if (this.#newest === null) {
      this.#oldest = waiter;
      this.#schedulePoll();
    } else {
      this.#newest.newer = waiter;
    }
    this.#newest = waiter;
    return waiter;
  }

  #remove({ older, newer }: Waiter<Permit>): void {
    if (older === null) this.#oldest = newer;
    else older.newer = newer;
    if (newer === null) this.#newest = older;
    else newer.older = older;
    if (this.#oldest === null) clearTimeout(this.#poll);
  }

  #schedulePoll(): void {
    this.#poll = setTimeout(() => {
      this.serve();
      if (this.#oldest !== null) this.#schedulePoll();
    }, POLL_MS);
  }
}
