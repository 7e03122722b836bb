/** One atomic change of a group's indexes: the differences between old and new entries. */
import { equalBytes } from '../../base/codec.ts';
import { tenantOf } from '../../contexts/index.ts';
import type { DerivedRows } from '../../storage/index.ts';
import { Runs, type Run } from '../../prices/index.ts';
import { ENTRIES, ENTRY_ROW, listRows, spanKey, SUMS_ROW, sumsPrefix } from './layout.ts';
import { followersKey, FOLLOWERS_ROW, isFollower, noFollowers, type Entry } from './layout.ts';

const NO_VALUE = new Uint8Array(0);
/** Beyond it, a sum of many runs may be rounded, and taking one out again would leave an error. */
const RUN_AMOUNT_MAX = 2 ** 46;

export interface ContextCounts {
  hot: number;
  cold: number;
  /** Among the others. */
  lost: number;
}

interface Change {
  readonly before: Entry | null;
  readonly after: Entry | null;
  /** The name of the application of `after`. */
  readonly app: string;
}

interface SpanSums {
  readonly app: string;
  readonly runs: Runs;
  hasOverflowed: boolean;
}

export class IndexBatch {
  readonly counts: ContextCounts;
  readonly #stored: Pick<DerivedRows, 'get'>;
  readonly #rows = new Map<string, Uint8Array | null>();
  readonly #sums = new Map<string, SpanSums>();
  readonly #followers = new Map<string, number[]>();

  constructor(stored: Pick<DerivedRows, 'get'>, counts: ContextCounts) {
    this.#stored = stored;
    this.counts = { ...counts };
  }

  /** At most once for a context. */
  replace(context: string, { before, after, app }: Change): void {
    const value = after && ENTRY_ROW.encode(after);
    if (equalBytes(value ?? NO_VALUE, before ? ENTRY_ROW.encode(before) : NO_VALUE)) return;
    this.#rows.set(ENTRIES + context, value);
    const old = listRows(context, before);
    for (const [key, bits] of listRows(context, after)) {
      if (old.get(key) !== bits) this.#rows.set(key, bits === 0 ? NO_VALUE : Uint8Array.of(bits));
      old.delete(key);
    }
    for (const key of old.keys()) this.#rows.set(key, null);
    this.#count(before, -1);
    this.#count(after, 1);
    if (followerOf(before) !== followerOf(after)) {
      this.#countFollower(context, before, -1);
      this.#countFollower(context, after, 1);
    }
    if (before?.calls === after?.calls && before?.app === after?.app) return;
    const prefix = sumsPrefix(tenantOf(context));
    const addRuns = (entry: Entry, sign: 1 | -1): void => {
      for (const run of entry.calls.runs) {
        const sums = this.#sumsAt(prefix + spanKey(run.oldestMs) + entry.app, app);
        sums.runs.add(run, sign);
        sums.hasOverflowed ||= largestAmount(run) > RUN_AMOUNT_MAX;
      }
    };
    if (before !== null) addRuns(before, -1);
    if (after !== null) addRuns(after, 1);
  }

  /** null deletes a row. */
  rows(): Map<string, Uint8Array | null> {
    for (const [key, sums] of this.#sums) {
      const runs = sums.runs.all;
      sums.hasOverflowed ||= runs.some((run) => !Number.isSafeInteger(largestAmount(run)));
      this.#rows.set(key, runs.length === 0 ? null : SUMS_ROW.encode({ ...sums, runs }));
    }
    for (const [key, counts] of this.#followers) {
      this.#rows.set(key, counts.some((count) => count > 0) ? FOLLOWERS_ROW.encode(counts) : null);
    }
    return this.#rows;
  }

  #count(entry: Entry | null, sign: 1 | -1): void {
    if (entry === null || entry.status === 'hidden') return;
    this.counts[entry.idle >= 0 ? 'hot' : 'cold'] += sign;
    if (entry.isLost === true) this.counts.lost += sign;
  }

  #countFollower(context: string, entry: Entry | null, sign: 1 | -1): void {
    if (entry === null || followerOf(entry) === '') return;
    const key = followersKey(tenantOf(context), entry.app);
    const known = this.#followers.get(key) ?? FOLLOWERS_ROW.decode(this.#stored.get(key));
    const counts = known ?? noFollowers();
    this.#followers.set(key, counts.with(entry.follows, (counts[entry.follows] ?? 0) + sign));
  }

  #sumsAt(key: string, app: string): SpanSums {
    const known = this.#sums.get(key);
    if (known !== undefined) return known;
    const stored = SUMS_ROW.decode(this.#stored.get(key));
    const sums = { app, hasOverflowed: false, ...stored, runs: new Runs(stored?.runs) };
    this.#sums.set(key, sums);
    return sums;
  }
}

/** The count that has the context; '' for none. */
function followerOf(entry: Entry | null): string {
  return isFollower(entry) ? `${entry.app} ${entry.follows}` : '';
}

function largestAmount({ input, output, nanos, estimate }: Run): number {
  return Math.max(input, output, nanos, estimate?.nanos ?? 0);
}
