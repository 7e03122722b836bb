/**
 * Shares of a node's time. While other tenants are active, each tenant earns time at the rate of
 * its share and spends it on its work; without credit its work waits, in order. A queue alone would
 * not do: a node that one tenant keeps busy answers all others late, whatever the order.
 */
import { limitsOf, type TenantLimits } from '../access-settings.ts';
import { ApiError } from '../errors.ts';

const SHARE_PERCENT_DEFAULT = 10;
/** Parts of a share, each with a queue of its own: an upload or export holds up no conversation. */
const LANES = { calls: 0.5, bodies: 0.25, scans: 0.25 } as const;
export type Lane = keyof typeof LANES;
/** A tenant counts as active for this long after a request. */
const ACTIVE_MS = 10_000;
/** Credit that an idle tenant saves up, in milliseconds of the node. */
const CREDIT_MS_MAX = 250;
/** Longest wait that one measured duration causes. It may include a stall of the node. */
const METERED_WAIT_MS_MAX = 4000;
/** Work of unknown cost holds up its tenant's queue for at most this long. */
const HOLD_MS_MAX = 250;
const WAITING_MAX = 1024;

interface Work {
  /** Paid at the start. */
  readonly costMs: number;
  /** More is paid at its end, so the tenant's next work waits for that. */
  readonly isMetered: boolean;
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
  readonly #waiters: Waiter[] = [];
  #creditMs = CREDIT_MS_MAX;
  #earnedAt = performance.now();
  #heldUntil = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(percent: number) {
    this.#rate = percent / 100;
  }

  get isIdle(): boolean {
    return this.#waiters.length === 0 && this.#credit() === CREDIT_MS_MAX;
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

  leave(costMs: number): void {
    this.#pay(Math.min(costMs, METERED_WAIT_MS_MAX * this.#rate));
    this.#heldUntil = 0;
    if (this.#waiters.length > 0) this.#next();
  }

  #pay(ms: number): void {
    this.#creditMs = this.#credit() - ms;
  }

  #credit(): number {
    const now = performance.now();
    this.#creditMs = Math.min(CREDIT_MS_MAX, this.#creditMs + (now - this.#earnedAt) * this.#rate);
    this.#earnedAt = now;
    return this.#creditMs;
  }

  #next(): void {
    clearTimeout(this.#timer);
    for (let [first] = this.#waiters; first !== undefined; [first] = this.#waiters) {
      const now = performance.now();
      const waitMs = Math.max(-this.#credit() / this.#rate, this.#heldUntil - now);
      if (waitMs > 0 && now < first.deadline) {
        this.#timer = setTimeout(() => this.#next(), Math.min(waitMs, first.deadline - now));
        return;
      }
      this.#waiters.shift();
      if (waitMs <= 0) this.#pay(first.costMs);
      if (waitMs <= 0 && first.isMetered) this.#heldUntil = now + HOLD_MS_MAX;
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

  /** Ends metered work, and pays the rest of its cost. */
  leave(tenant: string, lane: Lane, costMs: number): void {
    this.#accountOf(tenant, lane)?.leave(costMs);
  }

  /** As `enter`, for the next step of a scan, which is never refused. */
  nextStep(tenant: string): Promise<void> | null {
    return this.enter(tenant, 'scans', { costMs: 0, isMetered: true, deadline: Infinity });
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
