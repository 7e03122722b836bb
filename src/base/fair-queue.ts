/** Bounded queue that serves clients in turn, so that many requests of one client delay only that client. */
import { ApiError, type ErrorFields } from './errors.ts';

/**
 * Returns the name of the client that sent the request; a function, because only requests that queue need it. For reads it
 * throws ApiError once the client has disconnected: call it before long work. Names that are equal up to a line break form a
 * group, such as the users of a tenant.
 */
export type ClientName = () => string;

/** Bounds are sums of weights. A request heavier than a bound is admitted if it is the only one. */
interface FairQueueOptions {
  /** Plural noun for error messages: `exports`. */
  readonly what: string;
  /** Running in total, and per client. */
  readonly running: number;
  readonly runningPerClient: number;
  /** Waiting in total, and per client; 0: none may wait. */
  readonly waiting: number;
  readonly waitingPerClient: number;
  /** Fields of the refusal, such as the outcome of a write. */
  readonly fields?: ErrorFields;
}

interface Waiter {
  readonly weight: number;
  readonly start: () => void;
}

/** The clients of a group together get this part of a queue, or the bound of one client if that is more. */
const GROUP_PART = 3 / 4;

interface GroupState {
  readonly name: string;
  clients: number;
  running: number;
  waiting: number;
}

interface ClientState {
  readonly group: GroupState;
  running: number;
  waiting: number;
  readonly waiters: Waiter[];
}

export class FairQueue {
  private readonly options: FairQueueOptions;
  /** Clients with running or waiting requests, the next in turn first. */
  private readonly clients = new Map<string, ClientState>();
  private readonly groups = new Map<string, GroupState>();
  private running = 0;
  private waiting = 0;

  constructor(options: FairQueueOptions) {
    this.options = options;
  }

  /** Waits for the request's turn. Returns a function to call once when it has ended. Throws ApiError overloaded. */
  enter(client: ClientName, weight = 1): Promise<() => void> {
    const { running, runningPerClient } = this.options;
    // If one client may use the whole queue, its name matters only once others wait.
    if (runningPerClient >= running && this.waiting === 0 && fits(this.running, weight, running)) return Promise.resolve(this.begin(weight, null));
    const name = client();
    const state = this.stateOf(name);
    return new Promise((resolve, reject) => {
      // An error is costly to make, and most requests start at once.
      const refusal = this.refusal(state, weight);
      const waiter = { weight, start: () => resolve(this.begin(weight, { name, state })) };
      state.waiters.push(waiter);
      this.addWaiting(state, weight);
      this.startWaiting();
      if (refusal === null || state.waiters.at(-1) !== waiter) return;
      state.waiters.pop();
      this.addWaiting(state, -weight);
      this.forget(name, state);
      reject(refusal());
    });
  }

  /** As `enter`, but also throws ApiError overloaded after `ms`. */
  async enterWithin(ms: number, client: ClientName, weight = 1): Promise<() => void> {
    const entered = this.enter(client, weight);
    const { promise: late, reject } = Promise.withResolvers<never>();
    const timer = setTimeout(() => {
      reject(this.tooMany());
      entered.then((leave) => leave(), () => undefined);
    }, ms);
    try {
      return await Promise.race([entered, late]);
    } finally {
      clearTimeout(timer);
    }
  }

  /** As `enter` if there is room now, even while heavier requests of other clients wait; else null. */
  tryEnter(client: ClientName, weight = 1): (() => void) | null {
    if (!fits(this.running, weight, this.options.running)) return null;
    const name = client();
    const state = this.stateOf(name);
    if (state.waiters.length === 0 && this.hasRoom(state, 'running', weight)) return this.begin(weight, { name, state });
    this.forget(name, state);
    return null;
  }

  /** As `enter`, whatever the room: for a request that is about to give back a heavier place. */
  enterNow(client: ClientName, weight: number): () => void {
    const name = client();
    return this.begin(weight, { name, state: this.stateOf(name) });
  }

  /** Runs `work` in turn. Throws what `enter` and `work` throw. */
  async run<T>(client: ClientName, work: () => Promise<T>, weight = 1): Promise<T> {
    const leave = await this.enter(client, weight);
    try {
      return await work();
    } finally {
      leave();
    }
  }

  private stateOf(name: string): ClientState {
    const known = this.clients.get(name);
    if (known !== undefined) return known;
    const [groupName = ''] = name.split('\n', 1);
    const group = this.groups.get(groupName) ?? { name: groupName, clients: 0, running: 0, waiting: 0 };
    const state = { group, running: 0, waiting: 0, waiters: [] };
    group.clients++;
    this.groups.set(groupName, group);
    this.clients.set(name, state);
    return state;
  }

  /** Within the bounds of the client and of its group. */
  private hasRoom(state: ClientState, kind: 'running' | 'waiting', weight: number): boolean {
    const own = kind === 'running' ? this.options.runningPerClient : this.options.waitingPerClient;
    return fits(state[kind], weight, own) && fits(state.group[kind], weight, Math.max(own, GROUP_PART * this.options[kind]));
  }

  private addWaiting(state: ClientState, weight: number): void {
    state.waiting += weight;
    state.group.waiting += weight;
    this.waiting += weight;
  }

  /** null: the request may wait. */
  private refusal(state: ClientState, weight: number): (() => ApiError) | null {
    const { what, waiting, fields } = this.options;
    const mayWait = this.hasRoom(state, 'waiting', weight);
    if (mayWait && fits(this.waiting, weight, waiting)) return null;
    if (!mayWait && (state.waiting > 0 || !fits(state.running, weight, this.options.runningPerClient))) {
      return () => new ApiError('overloaded', `This client has too many ${what} running on this node. Wait for one to end and retry.`, fields);
    }
    return () => this.tooMany();
  }

  private tooMany(): ApiError {
    const { what, fields } = this.options;
    return new ApiError('overloaded', `Too many ${what} are running on this node. Retry later, or use another node.`, fields);
  }

  private begin(weight: number, client: { readonly name: string; readonly state: ClientState } | null): () => void {
    this.running += weight;
    if (client !== null) {
      client.state.running += weight;
      client.state.group.running += weight;
    }
    return () => {
      this.running -= weight;
      if (client !== null) {
        client.state.running -= weight;
        client.state.group.running -= weight;
        this.forget(client.name, client.state);
      }
      if (this.waiting > 0) this.startWaiting();
    };
  }

  private forget(name: string, state: ClientState): void {
    if (state.running > 0 || state.waiters.length > 0 || this.clients.get(name) !== state) return;
    this.clients.delete(name);
    if (--state.group.clients === 0) this.groups.delete(state.group.name);
  }

  /** Starts the requests that fit, in turn. Nothing overtakes a heavy request that waits for room, or it could starve. */
  private startWaiting(): void {
    const fullGroups = new Set<GroupState>();
    for (const [name, state] of this.clients) {
      const [next] = state.waiters;
      if (next === undefined || !fits(state.running, next.weight, this.options.runningPerClient)) continue;
      if (!this.hasRoom(state, 'running', next.weight)) fullGroups.add(state.group);
      if (fullGroups.has(state.group)) continue;
      if (!fits(this.running, next.weight, this.options.running)) return;
      state.waiters.shift();
      this.addWaiting(state, -next.weight);
      // The client moves to the end, which this loop reaches later.
      this.clients.delete(name);
      this.clients.set(name, state);
      next.start();
    }
  }
}

function fits(held: number, weight: number, max: number): boolean {
  return max > 0 && (held === 0 || held + weight <= max);
}
