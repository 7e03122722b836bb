/**
 * One read of the latest changes for all pages of a tenant that are asked for together, as when the
 * readers of a lost node return. It tells each page which groups have nothing for it, and the page
 * reads only the others. A tenant has one scan at a time, and pages that come meanwhile share the next.
 */
import { setImmediate } from 'node:timers/promises';
import { inTurns } from '../../base/in-turns.ts';
import { SHARED, slices } from '../../base/time-slices.ts';
import { tenantOf } from '../../contexts/index.ts';
import { ALL_GROUPS } from '../all-groups.ts';
import type { Place } from './feed-cursor.ts';
import { ReaderIndex } from './reader-index.ts';
import type { ChangesQuery, ReplicaChanges } from './replica-changes.ts';

/** Fewer pages read faster by themselves. */
const CROWD_MIN = 4;
/** In Raft entries: how far behind a reader may be beyond twice the median, and at most. */
const REACH_SLACK = 16;
const REACH_MAX = 512;
const GROUPS_AT_ONCE = 16;

/** The place after a group that has nothing for the page; undefined if the page must read the group. */
export type Skip = (group: number) => Place | undefined;

type Replicas = Pick<ReplicaChanges, 'endOf' | 'scan'>;

export interface Page {
  /** By group; undefined for one that it does not want. */
  readonly places: readonly (Place | undefined)[];
  readonly query: ChangesQuery;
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
  readonly places: Page['places'];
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
  readonly #seen: ({ readonly from: number; readonly end: Place } | undefined)[] = ALL_GROUPS.map(
    () => undefined,
  );

  constructor(replicas: Replicas, tenant: string) {
    this.#replicas = replicas;
    this.#tenant = tenant;
  }

  async run(pages: readonly Page[]): Promise<this> {
    if (pages.length < CROWD_MIN) return this;
    for (const page of pages) {
      const finding = { places: page.places, groups: new Set<number>(), room: page.query.limit };
      this.#findings.set(page, finding);
      this.#open.add(finding);
      this.#readers.add(finding, page.query);
    }
    await inTurns(ALL_GROUPS, GROUPS_AT_ONCE, (group) => this.#scanGroup(group));
    return this;
  }

  skipOf(page: Page): Skip {
    const finding = this.#findings.get(page);
    return (group) => {
      const seen = this.#seen[group];
      const index = indexIn(page.places, group);
      if (seen === undefined || index === null || finding?.groups.has(group)) return undefined;
      const isCovered = index < 0 || (seen.from <= index && index <= seen.end.index);
      return isCovered ? seen.end : undefined;
    };
  }

  async #scanGroup(group: number): Promise<void> {
    if (slices.isOver) await slices.next(SHARED.scans);
    if (this.#open.size < CROWD_MIN) return;
    const to = this.#replicas.endOf(group);
    const distances = [];
    for (const { places } of this.#open) {
      const index = indexIn(places, group);
      if (index !== null && index <= to) distances.push(index < 0 ? 0 : to - index);
    }
    if (distances.length === 0) return;
    const from = to - reachOf(distances);
    const range = { group, from, to, tenant: this.#tenant, withTerms: this.#readers.needsTerms };
    const isComplete = await this.#replicas.scan(range, ({ change, index, isLargeRoom }) => {
      const concerned = isLargeRoom ? [this.#findings.values()] : this.#readers.readersOf(change);
      for (const findings of concerned) this.#note(findings, { group, index });
      return this.#open.size >= CROWD_MIN;
    });
    if (isComplete) this.#seen[group] = { from, end: { index: to } };
  }

  #note(findings: Iterable<Finding>, { group, index }: { group: number; index: number }): void {
    for (const finding of findings) {
      const own = indexIn(finding.places, group);
      if (own === null || own < 0 || index <= own) continue;
      finding.groups.add(group);
      if (--finding.room === 0) this.#open.delete(finding);
    }
  }
}

/** Null if the page lists the group, or does not want it. */
function indexIn(places: Page['places'], group: number): number | null {
  const place = places[group];
  return place === undefined || place.listed !== undefined ? null : place.index;
}

/** How far back the scan goes. A reader who is much further behind must not hold up the crowd. */
function reachOf(distances: readonly number[]): number {
  const farthest = distances.reduce((a, b) => Math.max(a, b));
  if (farthest <= REACH_SLACK) return farthest;
  const sorted = distances.toSorted((a, b) => a - b);
  const median = sorted[(sorted.length - 1) >> 1] ?? 0;
  const reachMax = Math.min(REACH_MAX, 2 * median + REACH_SLACK);
  return sorted.findLast((distance) => distance <= reachMax) ?? 0;
}
