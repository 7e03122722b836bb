/**
 * Admission queue of a node. Only a few calls start in each turn of the event loop, so turns stay
 * short, and Raft's messages pass between them. A call that has started holds no place, whatever it
 * then waits for.
 *
 * A call is late once it has waited for LATE_MS. As in CoDel, time tells a burst from an overload:
 *
 *   calls have been late for    a late call
 *   less than BURST_MS          waits on
 *   longer, without a break     is refused, so the others are served while their callers wait
 */

/** Fewer than the connections that a turn accepts (listen.ts), or calls would queue in the kernel. */
export const WEIGHT_PER_TURN = 8;
/** Below the time after which released clients send a call again. */
export const LATE_MS = 500;
export const BURST_MS = 5000;
/** Interval at which held lanes are checked. */
const POLL_MS = 2;

export interface Arrival {
  /** Lanes take turns, and so do the clients in a lane. A held call holds only its lane. */
  readonly lane: string;
  readonly client: string;
  /** Its work, in small calls. */
  readonly weight: number;
  readonly mayBeRefused: boolean;
  /** Its leader has enough to do. */
  isHeld(): boolean;
  /** Its caller has disconnected, so it is dropped. */
  hasLeft(): boolean;
  start(waitedMs: number): void;
  refuse(): void;
}

export interface EventLoop {
  now(): number;
  afterTurn(work: () => void): void;
  after(ms: number, work: () => void): void;
}

const REAL_LOOP: EventLoop = {
  now: () => performance.now(),
  afterTurn: (work) => setImmediate(work),
  after: (ms, work) => setTimeout(work, ms),
};

interface Waiter {
  readonly call: Arrival;
  readonly since: number;
}

/** Waiters by client, the next in turn first. */
type Lane = Map<string, Set<Waiter>>;

/** The node's connections bound the waiters. */
export class Door {
  readonly #loop: EventLoop;
  /** The next in turn first. */
  readonly #lanes = new Map<string, Lane>();
  /** The oldest first. */
  readonly #refusable = new Set<Waiter>();
  #weightLeft = WEIGHT_PER_TURN;
  #isTurnOpen = false;
  #isPolling = false;
  /** The latest period in which calls were late without a break. */
  #late = { since: 0, until: -1 };

  constructor(loop = REAL_LOOP) {
    this.#loop = loop;
  }

  enter(call: Arrival): void {
    this.#openTurn();
    if (this.#weightLeft > 0 && !this.#lanes.has(call.lane) && !call.isHeld()) {
      return this.#start(call, 0);
    }
    const waiter = { call, since: this.#loop.now() };
    const lane: Lane = this.#lanes.get(call.lane) ?? new Map();
    const ofClient = lane.get(call.client) ?? new Set();
    lane.set(call.client, ofClient.add(waiter));
    this.#lanes.set(call.lane, lane);
    if (call.mayBeRefused) this.#refusable.add(waiter);
  }

  #start(call: Arrival, waitedMs: number): void {
    this.#weightLeft -= call.weight;
    call.start(waitedMs);
  }

  #openTurn(): void {
    if (this.#isTurnOpen) return;
    this.#isTurnOpen = true;
    this.#loop.afterTurn(this.#nextTurn);
  }

  readonly #nextTurn = (): void => {
    this.#isTurnOpen = false;
    this.#weightLeft = WEIGHT_PER_TURN;
    if (this.#lanes.size === 0) return;
    const now = this.#loop.now();
    this.#refuseLate(now);
    this.#startWaiters(now);
    if (this.#weightLeft < WEIGHT_PER_TURN) this.#openTurn();
    else if (this.#lanes.size > 0) this.#poll();
  };

  #poll(): void {
    if (this.#isPolling) return;
    this.#isPolling = true;
    this.#loop.after(POLL_MS, () => {
      this.#isPolling = false;
      this.#openTurn();
    });
  }

  #refuseLate(now: number): void {
    for (const waiter of this.#refusable) {
      if (now - waiter.since < LATE_MS) return;
      if (waiter.since > this.#late.until) this.#late.since = waiter.since;
      this.#late.until = now;
      if (now - this.#late.since < BURST_MS) return;
      this.#remove(waiter);
      waiter.call.refuse();
    }
  }

  /** A lane that moves to the end is reached again by this loop. */
  #startWaiters(now: number): void {
    for (const [name, lane] of this.#lanes) {
      if (this.#weightLeft <= 0) return;
      const [ofClient = []] = lane.values();
      const [waiter] = ofClient;
      if (waiter === undefined || waiter.call.isHeld()) continue;
      this.#remove(waiter);
      moveToEnd(lane, waiter.call.client);
      moveToEnd(this.#lanes, name);
      if (!waiter.call.hasLeft()) this.#start(waiter.call, now - waiter.since);
    }
  }

  #remove(waiter: Waiter): void {
    const { call } = waiter;
    const lane = this.#lanes.get(call.lane);
    const ofClient = lane?.get(call.client);
    this.#refusable.delete(waiter);
    ofClient?.delete(waiter);
    if (ofClient?.size === 0) lane?.delete(call.client);
    if (lane?.size === 0) this.#lanes.delete(call.lane);
  }
}

function moveToEnd<Value>(map: Map<string, Value>, key: string): void {
  const value = map.get(key);
  if (value === undefined) return;
  map.delete(key);
  map.set(key, value);
}
