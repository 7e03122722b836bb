/** Limits on the load that a client causes: places for requests in flight, and a retry budget. */
import { WaitQueue, type Order } from './wait-queue.ts';

const PLACES = 64;
/** Bounds the sockets of a lane: it includes requests without a lease. */
const OPEN_MAX = 256;
/** New calls avoid an address with this many open requests, so two hung nodes leave all places. */
const CROWDED = (OPEN_MAX - PLACES) / 2;
/** A request that waits for a model, a leader or a lost machine must not keep the others out. */
const LEASE_MS = 1000;
/** The lease once a later request has succeeded quickly, which shows that the nodes have capacity. */
const LEASE_MS_MIN = 250;
/** The number of a place that has bypassed the queue. */
export const UNLEASED = 0;
const TOKENS_MAX = 32;
const TOKENS_PER_SECOND = 2;
const TOKENS_PER_SUCCESS = 0.2;
/** Drafts, usage and compactions belong to paid model calls. The cluster's routes are an operator's. */
const URGENT = /^\/(contexts\/[^/]+\/(drafts|usage|compact)|drafts|cluster)(\/|$)/;

export interface Place {
  readonly number: number;
  readonly takenAt: number;
}

/** Semaphore with leases. A request that loses its lease stays open until it is released. */
class Places {
  readonly queue: WaitQueue<Place>;
  /** Oldest first. */
  readonly #taken = new Set<Place>();
  /** Open requests by the index of their address. */
  readonly #openAt: number[];
  #open = 0;
  #count = 0;
  #newestSuccess = 0;
  /** Twice the time of the last success, so that slow nodes get no more requests than there are places. */
  #overtakenLeaseMs = LEASE_MS;

  constructor(order: Order, addresses: number) {
    this.queue = new WaitQueue(() => this.#take(), order);
    this.#openAt = Array.from({ length: addresses }, () => 0);
  }

  /** A place without a lease, past the queue. Null at the ceiling. */
  tryBypass(): Place | null {
    if (this.#open >= OPEN_MAX) return null;
    this.#open++;
    return { number: UNLEASED, takenAt: performance.now() - LEASE_MS };
  }

  /** The preferred address, or the next one that is not crowded. */
  uncrowded(preferred: number): number {
    for (let step = 0; step < this.#openAt.length; step++) {
      const address = (preferred + step) % this.#openAt.length;
      if ((this.#openAt[address] ?? 0) < CROWDED) return address;
    }
    return preferred;
  }

  countAt(address: number, change: 1 | -1): void {
    this.#openAt[address] = (this.#openAt[address] ?? 0) + change;
  }

  release(place: Place, hasSucceeded: boolean): void {
    if (hasSucceeded) {
      const tookMs = performance.now() - place.takenAt;
      this.#newestSuccess = Math.max(this.#newestSuccess, place.number);
      this.#overtakenLeaseMs = Math.min(LEASE_MS, Math.max(LEASE_MS_MIN, 2 * tookMs));
    }
    this.#open--;
    this.#taken.delete(place);
    this.queue.serve();
  }

  #take(): Place | null {
    if (this.#open >= OPEN_MAX) return null;
    const now = performance.now();
    if (this.#taken.size >= PLACES) {
      const oldest = this.#taken.values().next().value as Place;
      const leaseMs = oldest.number < this.#newestSuccess ? this.#overtakenLeaseMs : LEASE_MS;
      if (now - oldest.takenAt < leaseMs) return null;
      this.#taken.delete(oldest);
    }
    const place = { number: ++this.#count, takenAt: now };
    this.#open++;
    this.#taken.add(place);
    return place;
  }
}

/** Token bucket for retries after `overloaded`. */
class RetryBudget {
  readonly queue: WaitQueue<true>;
  #tokens = TOKENS_MAX;
  #refilledAt = 0;

  constructor(order: Order) {
    this.queue = new WaitQueue(() => this.#take(), order);
  }

  /** A retry that succeeds returns its token, so a backlog drains as soon as the nodes recover. */
  succeeded(hadToken: boolean): void {
    this.#add(TOKENS_PER_SUCCESS + (hadToken ? 1 : 0));
    this.queue.serve();
  }

  #take(): true | null {
    const now = performance.now();
    this.#add((TOKENS_PER_SECOND * Math.max(0, now - this.#refilledAt)) / 1000);
    this.#refilledAt = now;
    if (this.#tokens < 1) return null;
    this.#tokens--;
    return true;
  }

  #add(tokens: number): void {
    this.#tokens = Math.min(TOKENS_MAX, this.#tokens + tokens);
  }
}

/** The limits of one class of calls. */
export interface Lane {
  readonly places?: Places;
  readonly budget?: RetryBudget;
}

export const UNLIMITED: Lane = {};

export class Limits {
  readonly #ordinary: Lane;
  readonly #urgent: Lane;
  /** Vercel's and Cloudflare's runtimes forbid one request to wake another. */
  readonly #isEdge = 'EdgeRuntime' in globalThis || 'WebSocketPair' in globalThis;

  constructor(addresses: number) {
    this.#ordinary = {
      places: new Places('adaptive', addresses),
      budget: new RetryBudget('adaptive'),
    };
    this.#urgent = { places: new Places('fifo', addresses), budget: new RetryBudget('fifo') };
  }

  laneOf(path: string): Lane {
    if (this.#isEdge) return UNLIMITED;
    return URGENT.test(path) ? this.#urgent : this.#ordinary;
  }
}
