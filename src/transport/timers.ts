/** Scheduling on the event loop: one timer for all periodic work of a node, and one batch of work and sends per turn. */

/** Calls `work` every `ms` milliseconds until the returned function is called. */
export type Every = (ms: number, work: () => void) => () => void;

/**
 * Ticks coalesced into one timer wakeup while idle. With Raft's ticks of 50 ms an idle leader then sends a heartbeat every
 * 200 ms: three within a follower's lease.
 */
export const IDLE_TICKS = 4;

interface TickerOptions {
  readonly tickMs: number;
  /** True if nothing waits for the next ticks. Checked after each wakeup. */
  readonly isIdle: () => boolean;
  /** Called at each wakeup with its delay in milliseconds. */
  readonly onLate: (ms: number) => void;
}

interface Task {
  readonly ticks: number;
  readonly work: () => void;
}

/** Runs all periodic work of a node from one timer. */
export class Ticker {
  readonly #options: TickerOptions;
  readonly #tasks = new Set<Task>();
  #timer: NodeJS.Timeout | null = null;
  /** When the timer is due, and how many ticks it then runs. */
  #dueAt = 0;
  #dueTicks = 1;
  #ticks = 0;

  constructor(options: TickerOptions) {
    this.#options = options;
  }

  /** `ms` is rounded to ticks. Tasks that are due together run in the order in which they were added. */
  readonly every: Every = (ms, work) => {
    const task = { ticks: Math.max(1, Math.round(ms / this.#options.tickMs)), work };
    this.#tasks.add(task);
    if (this.#timer === null) this.#start(1);
    return () => {
      this.#tasks.delete(task);
      if (this.#tasks.size > 0 || this.#timer === null) return;
      clearTimeout(this.#timer);
      this.#timer = null;
    };
  };

  #start(ticks: number): void {
    const { tickMs } = this.#options;
    const ms = ticks === 1 ? tickMs : msToNextMultiple(ticks * tickMs, tickMs / 2);
    this.#dueTicks = Math.min(ticks, Math.round(ms / tickMs));
    this.#dueAt = performance.now() + ms;
    this.#timer = setTimeout(this.#wake, ms);
  }

  readonly #wake = (): void => {
    this.#options.onLate(Math.max(0, performance.now() - this.#dueAt));
    for (let left = this.#dueTicks; left > 0; left--) {
      this.#ticks += 1;
      for (const task of this.#tasks) if (this.#ticks % task.ticks === 0) task.work();
    }
    if (this.#timer !== null) this.#start(this.#options.isIdle() ? IDLE_TICKS : 1);
  };
}

/**
 * Milliseconds until the wall clock shows a multiple of `ms`, at least `least`. Idle nodes thus wake up together, and
 * receive each other's heartbeats in few wakeups.
 */
function msToNextMultiple(ms: number, least: number): number {
  const rest = ms - (Date.now() % ms);
  return rest < least ? rest + ms : rest;
}

type Phase = 'work' | 'end' | 'last';
const PHASES: readonly Phase[] = ['work', 'end', 'last'];

/**
 * Runs work once per turn of the event loop, after all sockets were read, and then sends what gathered: a peer gets one
 * write per turn. Uses setImmediate, since microtasks would run after each socket.
 */
export class Turn {
  #isScheduled = false;
  readonly #tasks: Record<Phase, (() => void)[]> = { work: [], end: [], last: [] };

  soon(work: () => void): void {
    this.#add('work', work);
  }

  /** For sends: after all work of the turn. */
  atEnd(end: () => void): void {
    this.#add('end', end);
  }

  /** For long work without sends: after those of the turn. */
  afterSends(last: () => void): void {
    this.#add('last', last);
  }

  #add(phase: Phase, task: () => void): void {
    this.#tasks[phase].push(task);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(this.#run);
  }

  readonly #run = (): void => {
    this.#isScheduled = false;
    for (const phase of PHASES) {
      const tasks = this.#tasks[phase];
      this.#tasks[phase] = [];
      for (const task of tasks) task();
    }
  };
}
