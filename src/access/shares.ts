/**
 * Shares of a node's time. While other tenants are active, each tenant earns time at the rate of
 * its share and spends it on its work; without credit its work waits, in order. A queue alone would
 * not do: a node that one tenant keeps busy answers all others late, whatever the order.
 */
import { limitsOf, type TenantLimits } from '../access-settings.ts';
import { ApiError } from '../errors.ts';

const SHARE_PERCENT_DEFAULT = 10;
/** Parts of a share, each with a queue of its own: long reads or uploads delay no append. */
const LANES = { reads: 1 / 3, writes: 1 / 3, bodies: 1 / 6, scans: 1 / 6 } as const;
export type Lane = keyof typeof LANES;
/** A tenant counts as active for this long after a request. */
const ACTIVE_MS = 10_000;
/** An idle tenant saves up what it earns in this time. Others wait while it spends that at once. */
const SAVING_MS = 600;
/** Longest wait that one measured duration causes. It may include a stall of the node. */
const METERED_WAIT_MS_MAX = 4000;
const WAITING_MAX = 1024;

interface Work {
  /** Paid at the start. */
  readonly costMs: number;
  /** Refused if it has not started by then, in performance.now(). */
  readonly deadline: number;
}

interface Waiter extends Work {
  /** With null, or with the refusal. */
  readonly start: (refusal: ApiError | null) => void;
}

class Account {
  /** Milliseconds of credit earned per millisecond. */
  readonly #rate: number;
  readonly #creditMsMax: number;
  readonly #waiters: Waiter[] = [];
  #creditMs: number;
  #earnedAt = performance.now();
  #timer: NodeJS.Timeout | undefined;

  constructor(percent: number) {
    this.#rate = percent / 100;
    this.#creditMsMax = this.#creditMs = SAVING_MS * this.#rate;
  }

  get isIdle(): boolean {
    return this.#waiters.length === 0 && this.#credit() === this.#creditMsMax;
  }

  enter(work: Work): Promise<void> | null {
    if (this.#waiters.length === 0 && this.#credit() > 0) {
      this.#pay(work.costMs);
      return null;
    }
    if (this.#waiters.length >= WAITING_MAX && work.deadline < Infinity) throw this.#refusal();
    return new Promise((resolve, reject) => {
      this.#waiters.push({ ...work, start: (refusal) => (refusal ? reject(refusal) : resolve()) });
      if (this.#waiters.length === 1) this.#next();
    });
  }

  settle(costMs: number): void {
    this.#pay(Math.min(costMs, METERED_WAIT_MS_MAX * this.#rate));
    if (this.#waiters.length > 0) this.#next();
  }

  #pay(ms: number): void {
    this.#creditMs = this.#credit() - ms;
  }

  #credit(): number {
    const now = performance.now();
    const earnedMs = (now - this.#earnedAt) * this.#rate;
    this.#creditMs = Math.min(this.#creditMsMax, this.#creditMs + earnedMs);
    this.#earnedAt = now;
    return this.#creditMs;
  }

  #next(): void {
    clearTimeout(this.#timer);
    for (let [first] = this.#waiters; first !== undefined; [first] = this.#waiters) {
      const now = performance.now();
      const waitMs = -this.#credit() / this.#rate;
      if (waitMs > 0 && now < first.deadline) {
        this.#timer = setTimeout(() => this.#next(), Math.min(waitMs, first.deadline - now));
        return;
      }
      this.#waiters.shift();
      if (waitMs <= 0) this.#pay(first.costMs);
      first.start(waitMs > 0 ? this.#refusal() : null);
    }
  }

  #refusal(): ApiError {
    const seconds = Math.max(1, Math.ceil(-this.#credit() / this.#rate / 1000));
    return new ApiError(
      'rate_limited',
      `This tenant has used its share of this node, which serves others too. Retry in ${seconds} s.`,
      { limit: 'share', outcome: 'not_applied' },
      seconds,
    );
  }
}

export class Shares {
  readonly #limits: TenantLimits;
  readonly #accounts = new Map<string, Account>();
  /** The tenant of the last request, and the time of the last request of any other. */
  #last = { tenant: '', at: -Infinity, otherAt: -Infinity };
  #sweepAt = 0;

  constructor(limits: TenantLimits) {
    this.#limits = limits;
  }

  /** Notes a request about contexts. `tenant` '': callers without one, who never wait. */
  touch(tenant: string): void {
    const last = this.#last;
    if (last.tenant !== tenant) Object.assign(last, { tenant, otherAt: last.at });
    last.at = performance.now();
  }

  /** null: the work may start at once. Throws or rejects with ApiError rate_limited. */
  enter(tenant: string, lane: Lane, work: Work): Promise<void> | null {
    return this.#accountOf(tenant, lane)?.enter(work) ?? null;
  }

  /** Pays for work that has run. A negative cost returns what `enter` took too much. */
  settle(tenant: string, lane: Lane, costMs: number): void {
    this.#accountOf(tenant, lane)?.settle(costMs);
  }

  /** As `enter`, for a step of work that has begun, which is never refused. */
  nextStep(tenant: string, lane: Lane, costMs: number): Promise<void> | null {
    return this.enter(tenant, lane, { costMs, deadline: Infinity });
  }

  /** null: the tenant has the node to itself, or no limit. */
  #accountOf(tenant: string, lane: Lane): Account | null {
    if (tenant === '') return null;
    const now = performance.now();
    const { tenant: last, at, otherAt } = this.#last;
    if (now - (last === tenant ? otherAt : at) > ACTIVE_MS) return null;
    if (now >= this.#sweepAt) this.#sweep(now);
    const known = this.#accounts.get(`${lane} ${tenant}`);
    if (known !== undefined) return known;
    const { share = SHARE_PERCENT_DEFAULT } = limitsOf(this.#limits, tenant);
    if (share >= 100) return null;
    const account = new Account(share * LANES[lane]);
    this.#accounts.set(`${lane} ${tenant}`, account);
    return account;
  }

  #sweep(now: number): void {
    this.#sweepAt = now + ACTIVE_MS;
    for (const [name, account] of this.#accounts) if (account.isIdle) this.#accounts.delete(name);
  }
}
