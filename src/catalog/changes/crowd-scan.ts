/**
 * One read of the latest changes for all pages of a tenant that are asked for together, as when the
 * readers of a lost node return. It tells each page which groups have nothing for it, and the page
 * reads only the others. A tenant has one scan at a time, and pages that come meanwhile share the next.
 */
import { setImmediate } from 'node:timers/promises';
import { GROUP_COUNT } from '../../base/constants.ts';
import { inTurns } from '../../base/in-turns.ts';
import { SHARED, slices } from '../../base/time-slices.ts';
import { tenantOf } from '../../contexts/index.ts';
import { ALL_GROUPS } from '../all-groups.ts';
import type { Place } from './feed-cursor.ts';
import { ReaderIndex } from './reader-index.ts';
import type { GroupPlace, PageQuery, ReplicaChanges } from './replica-changes.ts';

/** Fewer pages read faster by themselves. */
const CROWD_MIN = 4;
/** In Raft entries: how far behind a reader may be beyond twice the median, and at most. */
const REACH_SLACK = 16;
const REACH_MAX = 512;
const GROUPS_AT_ONCE = 16;
const NO_PLACE = Number.MAX_SAFE_INTEGER;

/** The reader's place after a group that has nothing for it; undefined if it must read the group. */
export type Skip = (wanted: GroupPlace) => Place | undefined;

type Replicas = Pick<ReplicaChanges, 'endOf' | 'scan'>;

interface Page {
  readonly wanted: readonly GroupPlace[];
  readonly query: PageQuery;
}

interface Crowd {
  readonly pages: Page[];
  readonly scan: Promise<Scan>;
}

export class CrowdScans {
  readonly #replicas: Replicas;
  /** By tenant: the pages that wait, and the end of the last scan that has begun or waits. */
  readonly #waiting = new Map<string, Crowd>();
  readonly #ends = new Map<string, Promise<unknown>>();

  constructor(replicas: Replicas) {
    this.#replicas = replicas;
  }

  /** The scan begins after this call. */
  async join(page: Page): Promise<Skip> {
    const tenant = tenantOf(page.query.prefix);
    const crowd = this.#waiting.get(tenant) ?? this.#gather(tenant);
    crowd.pages.push(page);
    return (await crowd.scan).skipOf(page);
  }

  #gather(tenant: string): Crowd {
    const pages: Page[] = [];
    const scan = (this.#ends.get(tenant) ?? setImmediate()).then(() => {
      this.#waiting.delete(tenant);
      return new Scan(this.#replicas, tenant).run(pages);
    });
    const end: Promise<unknown> = Promise.allSettled([scan]).then(() => {
      if (this.#ends.get(tenant) === end) this.#ends.delete(tenant);
    });
    const crowd = { pages, scan };
    this.#ends.set(tenant, end);
    this.#waiting.set(tenant, crowd);
    return crowd;
  }
}

/** What the scan has found for a page. */
interface Finding {
  /** The index of its place, by group. NO_PLACE: it lists the group, or reads it elsewhere. */
  readonly indexes: Float64Array;
  /** Groups that may have something for it. */
  readonly groups: Set<number>;
  /** Changes that it may still take. */
  room: number;
}

class Scan {
  readonly #replicas: Replicas;
  readonly #tenant: string;
  readonly #findings = new Map<Page, Finding>();
  /** Findings whose pages may not be full. A full page gains nothing from a longer scan. */
  readonly #open = new Set<Finding>();
  readonly #readers = new ReaderIndex<Finding>();
  /** By group: all changes after `from`, up to `end`, were seen. */
  readonly #seen = new Map<number, { readonly from: number; readonly end: Place }>();

  constructor(replicas: Replicas, tenant: string) {
    this.#replicas = replicas;
    this.#tenant = tenant;
  }

  async run(pages: readonly Page[]): Promise<this> {
    if (pages.length < CROWD_MIN) return this;
    for (const page of pages) {
      const indexes = new Float64Array(GROUP_COUNT).fill(NO_PLACE);
      for (const { group, place } of page.wanted)
        if (place.listed === undefined) indexes[group] = place.index;
      const finding = { indexes, groups: new Set<number>(), room: page.query.limit };
      this.#findings.set(page, finding);
      this.#open.add(finding);
      this.#readers.add(finding, page.query);
    }
    await inTurns(ALL_GROUPS, GROUPS_AT_ONCE, (group) => this.#scanGroup(group));
    return this;
  }

  skipOf(page: Page): Skip {
    const finding = this.#findings.get(page);
    return ({ group, place: { index, listed } }) => {
      const seen = this.#seen.get(group);
      if (seen === undefined || listed !== undefined || finding?.groups.has(group))
        return undefined;
      const isCovered = index < 0 || (seen.from <= index && index <= seen.end.index);
      return isCovered ? seen.end : undefined;
    };
  }

  async #scanGroup(group: number): Promise<void> {
    if (slices.isOver) await slices.next(SHARED.scans);
    if (this.#open.size < CROWD_MIN) return;
    const to = this.#replicas.endOf(group);
    const distances = [];
    for (const { indexes } of this.#open) {
      const index = indexes[group] ?? NO_PLACE;
      if (index <= to) distances.push(index < 0 ? 0 : to - index);
    }
    if (distances.length === 0) return;
    const from = to - reachOf(distances);
    const range = { group, from, to, tenant: this.#tenant, withTerms: this.#readers.needsTerms };
    const isComplete = await this.#replicas.scan(range, ({ context, index }, facts) => {
      if (facts === 'too many') this.#note(this.#findings.values(), { group, index });
      else if (facts === null) this.#note(this.#readers.readersById(context), { group, index });
      else this.#note(this.#readers.readersOf([facts]), { group, index });
      return this.#open.size >= CROWD_MIN;
    });
    if (isComplete) this.#seen.set(group, { from, end: { index: to } });
  }

  #note(findings: Iterable<Finding>, { group, index }: { group: number; index: number }): void {
    for (const finding of findings) {
      if (index <= (finding.indexes[group] ?? NO_PLACE)) continue;
      finding.groups.add(group);
      if (--finding.room === 0) this.#open.delete(finding);
    }
  }
}

/** How far back the scan goes. A reader who is much further behind must not hold up the crowd. */
function reachOf(distances: readonly number[]): number {
  const sorted = new Float64Array(distances).sort();
  const median = sorted[(sorted.length - 1) >> 1] ?? 0;
  const reachMax = Math.min(REACH_MAX, 2 * median + REACH_SLACK);
  return sorted.findLast((distance) => distance <= reachMax) ?? 0;
}
