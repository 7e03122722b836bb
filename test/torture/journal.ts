/** Record of a round: its history as a file, its counts and stalls, and its first violation. */
import { appendFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { messageOf } from '../../src/base/errors.ts';
import { until } from '../support/processes.ts';

/** Bound of every wait. It only tells a hang from a slow machine: no duration is judged. */
export const PATIENCE_MS = 180_000;
/** An erasure needs all replicas, so faults in a row could delay it for ever. */
const OVERDUE_MS = 45_000;

const OPERATIONS = [
  ...(['append', 'append with a file', 'contended append', 'edit', 'refused edit'] as const),
  ...(['rewind', 'fork', 'compact', 'draft', 'delete and undelete', 'late retry'] as const),
  ...(['retry after an erasure', 'erase a message', 'rewind with erase', 'keep_id'] as const),
  ...(['purge', 'erase a user', 'backup and restore', 'erasure arrives after a restore'] as const),
  ...(['erasure during a restore', 'restore leaves out a person'] as const),
  ...(['summary', 'slow summary', 'upstream away', 'piece too long'] as const),
  ...(['erase a recalled message', 'cold conversation returns'] as const),
  ...(['erasure in a cold conversation', 'purge of a cold conversation'] as const),
  ...(['write overtakes an image', 'erasure overtakes an image'] as const),
];
const GATEWAY_OPERATIONS = [
  ...(['Chat Completions', 'Responses', 'whole answer', 'streamed answer'] as const),
  ...(['whole history', 'last turns', 'new message only'] as const),
  ...(['turn with a key', 'turn without a key', 'next turn', 'turn given up'] as const),
  ...(['regeneration', 'edited question', 'system prompt added'] as const),
  ...(['erasure between calls', 'turn repeated after an erasure'] as const),
  ...(['message erased in a call', 'rewind in a call', 'purge in a call'] as const),
  ...(['model refuses', 'model breaks off', 'model is too slow'] as const),
  ...(['attempt repeated', 'retry by the program', 'answer dropped', 'answer replayed'] as const),
  ...(['message erased in a family', 'family purged'] as const),
  ...(['answer before a node woke', 'lost call'] as const),
  ...(['turn in an application', 'regeneration in an application', 'side request'] as const),
  ...([
    'edit in an application',
    'erasure in an application',
    'user of an application erased',
  ] as const),
];
const CHECKS = [
  ...(['context read', 'log read', 'window read', 'tail read'] as const),
  ...(['recall', 'file read', 'file gone'] as const),
  ...(['stream equals log', 'stream resumed', 'stream reset', 'watermark', 'listing'] as const),
  ...([
    'archive equals log',
    'replica equals log',
    'replica hashes compared',
    'marker in an answer',
  ] as const),
  ...(['append of a peak is there once', 'refused append is absent'] as const),
  ...(['recall by meaning', 'recall without the model'] as const),
  ...(['kept vector', 'job vectors is done'] as const),
  ...(['job archive is ok', 'rollback in a log'] as const),
  ...(['erased marker sought', 'kept text on a disk', 'kept file on a disk'] as const),
  ...(['kept text in Postgres', 'summary covers the rest', 'recalled passages'] as const),
  ...(['cold conversation read', 'kept text in an image', 'kept file in an image'] as const),
  ...(['chat equals log', 'answers have their bills', 'call has its record'] as const),
  ...(['erasure ends a call', 'purged calls stay in the costs'] as const),
  ...([
    'request as it came',
    'history can be read',
    'answer in one bill',
    'chat stays in its context',
  ] as const),
];
const FEED_CHECKS = [
  ...(['change in a page', 'change in a stream', 'feed reader stays away'] as const),
  ...(['feed reports each write', 'feed reports each deletion', 'feed reports an expiry'] as const),
  ...(['feed reports a restore', 'listing equals feed'] as const),
];
/** Commits that a failover must have lost, or it has tested little. */
const LOSSES = [
  ...(['message lost', 'message lost that was due for a trim', 'edit or removal lost'] as const),
  ...(['image lost', 'erasure lost', 'purge lost', 'call lost', 'state lost'] as const),
];
/** A round need not have these. */
const FAILOVER_COURSES = [
  ...(['failover that keeps clients', 'failover that drops clients'] as const),
  ...(['failover with a killed node', 'failover that lost nothing'] as const),
  ...(['failover called off'] as const),
];
const FAILOVERS = [...FAILOVER_COURSES, ...LOSSES, 'failover repaired' as const];
const MISHAPS = [
  ...(['message deleted', 'image deleted', 'words truncated'] as const),
  ...(['deleted rows are made up for', 'late address followed'] as const),
];
/** One turn of faults has only some of these. */
const SLOW_COURSES = [
  ...(['one slow disk', 'all disks slow', 'links of one node slow', 'all links slow'] as const),
  ...(['slow node is reported', 'probe repeated'] as const),
];
const PROGRESS = [
  ...SLOW_COURSES,
  ...(['every group has a leader', 'group commits and is read'] as const),
];
const EVENTS = [
  OPERATIONS,
  GATEWAY_OPERATIONS,
  FAILOVERS,
  MISHAPS,
  PROGRESS,
  CHECKS,
  FEED_CHECKS,
].flat();
const OPTIONAL = new Set<Event>([...FAILOVER_COURSES, ...SLOW_COURSES, 'feed reports a restore']);
export const REQUIRED = EVENTS.filter((event) => !OPTIONAL.has(event));
export type Event = (typeof EVENTS)[number];
export type Loss = (typeof LOSSES)[number];

/** A wait, a request or a fault that has not ended. */
interface Activity {
  readonly what: string;
  readonly since: number;
  readonly state?: (() => string) | undefined;
}

const noFigures = () => ({ count: 0, append: 0, call: 0, turn: 0, recovery: 0 });

export class Journal {
  readonly counts = new Map<Event, number>(EVENTS.map((event) => [event, 0]));
  /** Longest times in milliseconds, from the start of a fault to that of the next. */
  #figures = noFigures();
  readonly faults = new Map([['none', this.#figures]]);
  /** Aborted by a violation, and at the end of the round. */
  readonly ended = new AbortController();
  violation: string | null = null;
  readonly #file: string;
  readonly #waits = new Set<{ readonly since: number; hasHeldUpFaults: boolean }>();
  readonly #underWay = new Set<Activity>();
  /** Waits that have held up the faults. */
  readonly #overdue: string[] = [];
  #renewals = 0;

  constructor(file: string) {
    this.#file = file;
  }

  /** Operations and checks that have not occurred yet. */
  get missing(): Event[] {
    return REQUIRED.filter((event) => this.counts.get(event) === 0);
  }

  /** The failovers so far have not lost every kind of commit. */
  get lacksLosses(): boolean {
    return LOSSES.some((loss) => this.counts.get(loss) === 0);
  }

  /** Somebody has waited so long that no fault may begin. */
  holdsUpFaults(): boolean {
    const overdue = [...this.#waits].filter(({ since }) => performance.now() - since > OVERDUE_MS);
    for (const wait of overdue) wait.hasHeldUpFaults = true;
    return overdue.length > 0;
  }

  note(line: string): void {
    if (!this.ended.signal.aborted) appendFileSync(this.#file, `${new Date().toJSON()} ${line}\n`);
  }

  count(event: Event, times = 1): void {
    this.counts.set(event, (this.counts.get(event) ?? 0) + times);
  }

  beginFault(kind: string): void {
    this.#figures = this.faults.get(kind) ?? noFigures();
    this.#figures.count++;
    this.faults.set(kind, this.#figures);
  }

  measure(what: 'append' | 'call' | 'turn' | 'recovery', since: number): void {
    this.#figures[what] = Math.max(this.#figures[what], performance.now() - since);
  }

  /** Any error of `work` is a violation. */
  async watch(work: Promise<unknown>): Promise<void> {
    await work.catch((error: unknown) => this.fail(messageOf(error)));
  }

  fail(violation: string): void {
    this.note(`VIOLATION ${violation}`);
    if (!this.ended.signal.aborted) this.violation = violation;
    this.ended.abort();
  }

  /** Like `until`, throws once the round has ended. */
  async sleep(ms: number): Promise<void> {
    await delay(ms);
    this.ended.signal.throwIfAborted();
  }

  /** A wait that times out names `work`, which may have held it up. */
  track<T>(what: string, work: Promise<T>, state?: () => string): Promise<T> {
    const activity = { what, since: performance.now(), state };
    this.#underWay.add(activity);
    return work.finally(() => this.#underWay.delete(activity));
  }

  /** `state` is shown after a timeout, of this wait or of another. */
  until(
    what: string,
    condition: () => boolean | Promise<boolean>,
    state?: () => string,
  ): Promise<void> {
    const wait = { since: performance.now(), hasHeldUpFaults: false };
    this.#waits.add(wait);
    const ended = this.#poll(what, () => this.sleep(0).then(condition));
    return this.track(what, ended, state).finally(() => {
      this.#waits.delete(wait);
      const ms = Math.round(performance.now() - wait.since);
      if (wait.hasHeldUpFaults) this.#overdue.push(`${what} (${Math.round(ms / 1000)} s)`);
    });
  }

  async #poll(what: string, holds: () => Promise<boolean>): Promise<void> {
    for (let isMet = false; !isMet;) {
      const renewals = this.#renewals;
      const isOver = async () => (isMet = await holds()) || this.#renewals !== renewals;
      await until(what, isOver, PATIENCE_MS, async () => this.#stalls());
    }
  }

  /** Restarts the bound of every open wait. */
  renewPatience(): void {
    this.#renewals++;
  }

  /** The first wait that times out is seldom the cause. */
  #stalls(): string {
    const now = performance.now();
    return [...this.#underWay]
      .filter(({ since }) => now - since > OVERDUE_MS)
      .map(
        ({ what, since, state }) =>
          `${Math.round((now - since) / 1000)} s: ${what} ${state?.() ?? ''}`,
      )
      .join('\n');
  }

  report(): string {
    const row = (...cells: unknown[]): string => `| ${cells.join(' | ')} |`;
    const counted = (event: Event): string => row(event, this.counts.get(event));
    const faults = [...this.faults].map(([kind, { count, append, call, turn, recovery }]) =>
      row(
        kind,
        count,
        ...[append, call, turn, recovery].map((ms) => `${(ms / 1000).toFixed(1)} s`),
      ),
    );
    const times = ['Longest append', 'Longest other call', 'Longest turn', 'Recovery'];
    const head = row('Fault', 'Injected', ...times);
    return [
      [head, '|---|--:|--:|--:|--:|--:|', ...faults].join('\n'),
      [row('Operation', 'Done'), '|---|--:|', ...OPERATIONS.map(counted)].join('\n'),
      [row('Gateway', 'Done'), '|---|--:|', ...GATEWAY_OPERATIONS.map(counted)].join('\n'),
      [row('Failovers', 'Count'), '|---|--:|', ...FAILOVERS.map(counted)].join('\n'),
      [row('Postgres', 'Count'), '|---|--:|', ...MISHAPS.map(counted)].join('\n'),
      [row('Slow parts', 'Count'), '|---|--:|', ...PROGRESS.map(counted)].join('\n'),
      [row('Check', 'Passed'), '|---|--:|', ...CHECKS.map(counted)].join('\n'),
      [row('Feed', 'Count'), '|---|--:|', ...FEED_CHECKS.map(counted)].join('\n'),
      `Faults waited for: ${this.#overdue.join(', ') || 'nothing'}.`,
    ].join('\n\n');
  }
}
