/**
 * Reads the changes of the replicas on this node. A reader from the beginning first gets a group's
 * contexts as a listing finds them, and then the changes since that listing began.
 */
import { inTurns } from '../../base/in-turns.ts';
import { SHARED, slices } from '../../base/time-slices.ts';
import {
  authorTerm,
  isVisible,
  storedId,
  storedTerms,
  tenantOf,
  type ContextStatus,
} from '../../contexts/index.ts';
import { isInScope } from '../../queries/index.ts';
import { DamageError, VoidRowsError } from '../../storage/index.ts';
import { headerOf, keyPages, rowsOf, type Storage } from '../../storage/index.ts';
import type { GroupRouter } from '../all-groups.ts';
import { contextsWithin, GroupTerms, type ListedRows } from '../context-scan.ts';
import type { GroupIndex } from '../indexes/group-index.ts';
import type { IndexReader } from '../indexes/indexes.ts';
import { changeList, DELETED_BIT, positionOf, timeKey } from '../indexes/layout.ts';
import type { Followed, Place } from './bookmark.ts';
import type { Changed, RecentChanges } from './recent.ts';

/** Contexts examined for one page: if a filter matches few of them, the page ends early. */
const EXAMINED_MAX = 10_000;
const FIRST_LIST_ROWS = 32;
const AUTHORS_AT_ONCE = 256;
const GROUPS_AT_ONCE = 8;

/** A context as of now, which may be later than the change that is reported. */
export interface Change {
  readonly context: string;
  readonly version: number;
  readonly lastSeq: number;
  readonly status: ContextStatus | 'purged';
}

export interface GroupPlace {
  readonly group: number;
  readonly place: Place;
}

/** The part of a page from one group. */
export interface GroupPage extends GroupPlace {
  /** Each with the place of a reader whose page ends there. */
  readonly changes: readonly { readonly change: Change; readonly place: Place }[];
  readonly hasMore: boolean;
}

/** A change for all readers. Each matches it against its own filters. */
export interface LiveChange extends Change {
  readonly index: number;
  /** The terms under which the index of metadata has the context. */
  readonly terms: readonly string[];
}

/** All changes of a group after the index `from`, up to `to`. */
export interface LiveGroup {
  readonly group: number;
  readonly from: number;
  readonly to: number;
  readonly changes: readonly LiveChange[];
}

export interface ReplicaParts {
  readonly rows: ListedRows & Pick<Storage, 'keys'>;
  readonly indexes: Pick<IndexReader, 'update'>;
  readonly recent: RecentChanges;
  readonly router: GroupRouter;
  readonly appliedIndex: (group: number) => number;
}

/** A context that may be reported, and the place after it. */
interface Step {
  readonly change: Change | null;
  readonly place: Place;
}

/** What a page reads of one group. */
interface Range extends GroupPlace {
  /** The applied index when the read began. */
  readonly to: number;
  /** The changes after the place; null if only the indexes have them all. */
  readonly recent: readonly Changed[] | null;
}

type PageQuery = Followed & { readonly limit: number };

/** Contexts of all groups of a page so far. */
interface Tally {
  found: number;
  examined: number;
}

type Candidate = Changed & { readonly mayBePurged: boolean };

export class ReplicaChanges {
  readonly #parts: ReplicaParts;

  constructor(parts: ReplicaParts) {
    this.#parts = parts;
  }

  /** In the order of `wanted`. Skips a replica that is behind the reader, lacks its indexes, or is removed meanwhile. */
  async page(wanted: readonly GroupPlace[], query: PageQuery): Promise<GroupPage[]> {
    const ranges = wanted.flatMap((each) => this.#rangeOf(each) ?? []);
    const indexed = ranges.filter(({ recent }) => recent === null).map(({ group }) => group);
    const indexes = await this.#parts.indexes.update(indexed);
    const pages: GroupPage[] = [];
    const tally = { found: 0, examined: 0 };
    for (const range of ranges) {
      const index = indexes.get(range.group);
      if (range.recent === null && index === undefined) continue;
      try {
        pages.push(await this.#groupPage(range, index, { query, tally }));
      } catch (error) {
        if (!this.#isGone(range.group, error)) throw error;
      }
    }
    return pages;
  }

  /** The changes of all tenants, from memory. `from` is later than the place if they are no longer there. */
  async live(wanted: readonly GroupPlace[]): Promise<LiveGroup[]> {
    const { recent, appliedIndex } = this.#parts;
    const groups: LiveGroup[] = [];
    await inTurns(wanted, GROUPS_AT_ONCE, async ({ group, place }) => {
      const to = appliedIndex(group);
      if (to < place.index) return;
      const from = Math.max(recent.knownFrom(group, to), place.index < 0 ? to : place.index);
      const changes: LiveChange[] = [];
      try {
        for (const { context, index } of recent.after(group, from)) {
          const terms = await this.#termsOf(group, context);
          const change = this.#changeOf(group, context);
          if (change !== null) changes.push({ ...change, index, terms });
        }
        groups.push({ group, from, to, changes });
      } catch (error) {
        if (!this.#isGone(group, error)) throw error;
      }
    });
    return groups;
  }

  /** Whether a read has failed because the replica, or its indexes, went meanwhile. */
  #isGone(group: number, error: unknown): boolean {
    if (error instanceof DamageError || error instanceof VoidRowsError) return true;
    return !this.#parts.router.hosts(group);
  }

  async #groupPage(
    range: Range,
    index: GroupIndex | undefined,
    { query, tally }: { readonly query: PageQuery; readonly tally: Tally },
  ): Promise<GroupPage> {
    const { group, recent, to } = range;
    const changes: GroupPage['changes'][number][] = [];
    let { place } = range;
    let hasMore = place.listed !== undefined || recent?.length !== 0;
    const isFull = (): boolean => tally.found >= query.limit || tally.examined >= EXAMINED_MAX;
    if (hasMore && !isFull()) {
      for await (const step of this.#steps(range, index, query)) {
        ({ place } = step);
        tally.examined++;
        if (step.change !== null) {
          changes.push({ change: step.change, place });
          tally.found++;
        }
        if (isFull()) break;
        if (slices.isOver) await slices.next(SHARED.changes);
      }
      hasMore = isFull();
    }
    return { group, changes, place: hasMore ? place : { index: to }, hasMore };
  }

  #rangeOf({ group, place: given }: GroupPlace): Range | null {
    const { recent, appliedIndex } = this.#parts;
    const to = appliedIndex(group);
    if (to < given.index) return null;
    const place = given.index < 0 ? { ...given, index: to } : given;
    const isRecent = recent.knownFrom(group, to) <= place.index;
    return { group, place, to, recent: isRecent ? recent.after(group, place.index) : null };
  }

  async *#steps(
    range: Range,
    index: GroupIndex | undefined,
    followed: Followed,
  ): AsyncGenerator<Step> {
    const { group, place } = range;
    const { prefix, terms } = followed;
    if (place.listed !== undefined) yield* this.#listing(range, followed);
    if (range.recent?.length === 0) return;
    const match = GroupTerms.read(this.#parts.rows, group, terms);
    for await (const { context, index: at, mayBePurged } of candidates(range, index, prefix)) {
      if (tenantOf(context) !== tenantOf(prefix)) continue;
      const matches = terms.length === 0 || match?.has(context) === true;
      const isWanted = isInScope(followed, context) && (matches || mayBePurged);
      const change = isWanted ? this.#changeOf(group, context) : null;
      const isReported = matches || change?.status === 'purged';
      yield { change: isReported ? change : null, place: { index: at } };
    }
  }

  async *#listing({ group, place }: Range, followed: Followed): AsyncGenerator<Step> {
    const after = place.listed === '' ? undefined : place.listed;
    for await (const page of contextsWithin(this.#parts.rows, group, followed, after)) {
      for (const { context } of page) {
        const change = this.#changeOf(group, context);
        const listed = { index: place.index, listed: context };
        yield { change: change?.status === 'purged' ? null : change, place: listed };
      }
    }
  }

  /** A purged context counts as purged until its restore is complete. */
  #changeOf(group: number, context: string): Change | null {
    const header = headerOf(this.#parts.rows, group, context);
    if (header === null) return null;
    const { version, lastSeq } = header;
    if (isVisible(header)) return { context, version, lastSeq, status: header.status };
    return { context, version, lastSeq: 0, status: 'purged' };
  }

  async #termsOf(group: number, context: string): Promise<string[]> {
    const { rows } = this.#parts;
    const config = rowsOf(rows, group).config(context) ?? null;
    const terms = [...storedTerms(tenantOf(context), config)];
    if (config?.ownership?.hasAuthors !== true) return terms;
    const authors = { group, table: 'author', context, after: null } as const;
    for await (const keys of keyPages(rows, { ...authors, limit: AUTHORS_AT_ONCE })) {
      terms.push(...keys.map((key) => authorTerm(context, String(key))));
    }
    return terms;
  }
}

/** The contexts whose last change lies in the range, in order. A later change is for a later page. */
async function* candidates(
  { place, to, recent }: Range,
  index: GroupIndex | undefined,
  prefix: string,
): AsyncGenerator<Candidate> {
  for (const changed of recent ?? []) yield { ...changed, mayBePurged: true };
  const tenant = tenantOf(prefix);
  const bounds = { above: timeKey(place.index + 1), below: timeKey(to + 1) };
  const range = { prefix: changeList(tenant), ...bounds, limit: FIRST_LIST_ROWS };
  for await (const page of index?.pages(range) ?? []) {
    for (const { key, value } of page) {
      const { time, id } = positionOf(key);
      yield { context: storedId(tenant, id), index: time, mayBePurged: value[0] === DELETED_BIT };
    }
  }
}
