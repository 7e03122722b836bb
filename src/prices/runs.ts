/** Runs: the priced sums of a context's model calls with one day and one model. */
import { slices } from '../base/time-slices.ts';
import { dayOf } from '../base/time.ts';
import { resultOf, type BilledCalls, type ModelCall } from '../contexts/index.ts';
import type { TimeRange } from '../queries/index.ts';
import { sumOfCall } from './call-sum.ts';
import type { Prices } from './prices.ts';
import { addTo, noCalls, type Sum } from './sums.ts';

/** Read in the turn of the header: a late report moves the newest calls, and cooling packs fewer. */
const CALLS_AT_ONCE = 1000;

export const ALL_TIME: TimeRange = { since: null, until: null };

export interface Run extends Sum {
  unmeasured: number;
  /** '': unknown. */
  readonly model: string;
  /** No call is older or newer. Both are of the same day. */
  oldestMs: number;
  newestMs: number;
  /** Failed or lost calls. Refused ones count only here, so `calls` can be 0. */
  failed: number;
}

/** Accumulator of runs. It never changes those that it is given. */
export class Runs {
  readonly #runs = new Map<string, Run>();

  constructor(runs: readonly Run[] = []) {
    for (const run of runs) this.add(run);
  }

  get all(): Run[] {
    return [...this.#runs.values()];
  }

  /** `sign` -1 takes the calls out again. The bounds of their times stay. */
  add(more: Run, sign: 1 | -1 = 1): void {
    const { model, oldestMs, newestMs } = more;
    const key = `${dayOf(oldestMs)} ${model}`;
    const run = this.#runs.get(key) ?? emptyRun(model, oldestMs);
    addTo(run, more, sign);
    run.failed += sign * more.failed;
    run.oldestMs = Math.min(run.oldestMs, oldestMs);
    run.newestMs = Math.max(run.newestMs, newestMs);
    if (run.calls === 0 && run.failed === 0) this.#runs.delete(key);
    else this.#runs.set(key, run);
  }

  addCall(call: ModelCall, model: string, prices: Prices): void {
    const { usage, stampMs } = call;
    const status = resultOf(usage)?.status;
    const failed = Number(status === 'failed' || status === 'lost');
    this.add({ ...emptyRun(model, stampMs), ...sumOfCall(call, model, prices), failed });
  }
}

function emptyRun(model: string, atMs: number): Run {
  return { model, oldestMs: atMs, newestMs: atMs, unmeasured: 0, failed: 0, ...noCalls() };
}

export interface Pricing {
  readonly prices: Prices;
  /** The client whose turns it takes. */
  readonly client: string;
}

/** `usesSettings`: a call of an early format got its model from the context's settings. */
export async function readRuns(
  calls: BilledCalls,
  range: TimeRange,
  { prices, client }: Pricing,
): Promise<{ runs: readonly Run[]; usesSettings: boolean }> {
  const runs = new Runs();
  let usesSettings = false;
  for (let key = calls.end - 1; key >= calls.first; key--) {
    if (key < calls.end - CALLS_AT_ONCE && slices.isOver) await slices.next(client);
    const call = calls.at(key)?.call;
    // Erased meanwhile.
    if (call === undefined) return { runs: [], usesSettings };
    usesSettings ||= lacksModel(call);
    if (isWithin(call.stampMs, range)) runs.addCall(call, calls.modelOf(call), prices);
  }
  return { runs: runs.all, usesSettings };
}

export function lacksModel({ usage, contextModel }: ModelCall): boolean {
  return !usage.details?.model && contextModel === undefined;
}

function isWithin(ms: number, { since, until }: TimeRange): boolean {
  return ms >= (since ?? 0) && ms < (until ?? Infinity);
}

export function meets(run: Run, { since, until }: TimeRange): boolean {
  return run.newestMs >= (since ?? 0) && run.oldestMs < (until ?? Infinity);
}

/** Whether the range may have only some of the run's calls. */
export function isCut(run: Run, range: TimeRange): boolean {
  return meets(run, range) && !(isWithin(run.oldestMs, range) && isWithin(run.newestMs, range));
}
