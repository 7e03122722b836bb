/**
 * Reads the changes of the replicas on this node. A reader from the beginning first gets a group's
 * contexts as a listing finds them, and then the changes since that listing began.
 */
import { inTurns } from '../../base/in-turns.ts';
import { SHARED, slices } from '../../base/time-slices.ts';
import {
  authorTerm,
  departedHashes,
  isVisible,
  personAmong,
  personHash,
  personInKey,
  readAuthor,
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
import type { Followed, Place } from './feed-cursor.ts';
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
  /** The listing of the reader's `user` no longer has it. */
  readonly hasLeft?: true;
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
  /** Hashes of the people whose listings it has left. Absent after a purge that has not noted them. */
  readonly departed?: readonly number[];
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

/** A reader's view of one context. */
interface Reader {
  /** The index has the context under all its terms. */
  readonly matches: boolean;
  readonly mayBePurged: boolean;
  /** Its filter `user`. */
  readonly person: string | null;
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
          const change = await this.#liveChangeOf(group, context);
          if (change !== null) changes.push({ ...change, index });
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
    const person = personAmong(terms);
    for await (const { context, index: at, mayBePurged } of candidates(range, index, prefix)) {
      if (tenantOf(context) !== tenantOf(prefix)) continue;
      const matches = terms.length === 0 || match?.has(context) === true;
      const reader = { matches, mayBePurged, person };
      const change = isInScope(followed, context) ? this.#reportOf(group, context, reader) : null;
      yield { change, place: { index: at } };
    }
  }

  /** A purged context has no metadata, so only the filter `user` can hide it. */
  #reportOf(group: number, context: string, reader: Reader): Change | null {
    const { matches, mayBePurged, person } = reader;
    const hasDeparted = person !== null && !matches && this.#hasDeparted(group, context, person);
    if (!matches && !mayBePurged && !hasDeparted) return null;
    const change = this.#changeOf(group, context);
    if (change === null) return null;
    const isPurged = change.status === 'purged';
    if (person === null) return matches || isPurged ? change : null;
    if (matches && !isPurged) return change;
    const wasHers =
      matches || hasDeparted || (isPurged && this.#mayHaveHad(group, context, person));
    return wasHers ? { ...change, hasLeft: true } : null;
  }

  #hasDeparted(group: number, context: string, person: string): boolean {
    const hashes = departedHashes(rowsOf(this.#parts.rows, group), context);
    return hashes.includes(personHash(tenantOf(context), person));
  }

  /** Of a purged context. Its authors depart when their rows are deleted. */
  #mayHaveHad(group: number, context: string, person: string): boolean {
    const { rows } = this.#parts;
    if (headerOf(rows, group, context)?.notesDepartures !== true) return true;
    return readAuthor(rowsOf(rows, group), context, person) !== null;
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

  async #liveChangeOf(group: number, context: string): Promise<Omit<LiveChange, 'index'> | null> {
    const rows = rowsOf(this.#parts.rows, group);
    const tenant = tenantOf(context);
    const config = rows.config(context);
    const hasAuthors = config === undefined || config.ownership?.hasAuthors === true;
    // First, because an author whose row goes meanwhile has departed by then.
    const authors = hasAuthors ? await this.#authorKeys(group, context) : [];
    const change = this.#changeOf(group, context);
    if (change === null) return null;
    const departed = departedHashes(rows, context);
    if (change.status !== 'purged') {
      const own = storedTerms(tenant, rows.config(context) ?? null);
      const terms = [...own, ...authors.map((key) => authorTerm(context, key))];
      return { ...change, terms, departed };
    }
    if (rows.header(context)?.notesDepartures !== true) return { ...change, terms: [] };
    const departing = authors.map((key) => personHash(tenant, personInKey(key)));
    return { ...change, terms: [], departed: [...departed, ...departing] };
  }

  async #authorKeys(group: number, context: string): Promise<string[]> {
    const authors = { group, table: 'author', context, after: null } as const;
    const found: string[] = [];
    for await (const keys of keyPages(this.#parts.rows, { ...authors, limit: AUTHORS_AT_ONCE }))
      found.push(...keys.map(String));
    return found;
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
