/** Runs a bounded number of tasks at once, and the others in their order. */
export class Semaphore {
  readonly #size: number;
  readonly #waitMs: number | undefined;
  readonly #waiting = new Set<() => void>();
  #running = 0;

  /** A task that has waited for `waitMs` fails. */
  constructor(size: number, waitMs?: number) {
    this.#size = size;
    this.#waitMs = waitMs;
  }

  get waitingCount(): number {
    return this.#waiting.size;
  }

  async run<T>(task: () => Promise<T>): Promise<T> {
    if (this.#running < this.#size) this.#running++;
    else await this.#wait();
    try {
      return await task();
    } finally {
      this.#leave();
    }
  }

  #wait(): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#waiting.add(resolve);
    if (this.#waitMs === undefined) return promise;
    const timer = setTimeout(() => {
      this.#waiting.delete(resolve);
      reject(new Error(`all connections were busy for ${this.#waitMs} ms`));
    }, this.#waitMs);
    return promise.finally(() => clearTimeout(timer));
  }

  /** Hands the place to the task that has waited longest. */
  #leave(): void {
    const [next] = this.#waiting;
    if (next === undefined) {
      this.#running--;
      return;
    }
    this.#waiting.delete(next);
    next();
  }
}
