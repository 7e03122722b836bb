/**
 * Listing by time without a filter. The contexts of each group that changed last are kept in memory from the first such listing on,
 * which reads the headers of all contexts. Before it, appends pay nothing. Each tenant has lists of its own, and so has
 * a prefix with many contexts: no listing depends on contexts outside its prefix.
 */
import { setImmediate } from 'node:timers/promises';
import { decodeListedHeader, isVisible, plainId, tenantOf, type ContextHeader, type ListedHeader } from '../contexts/index.ts';
import { decoded } from '../base/codec.ts';
import { ApiError } from '../base/errors.ts';
import { hasStatus, timeOf, type Found, type ListedRows, type ScanQuery } from './context-scan.ts';
import { comparePositions, type Position } from './cursor.ts';
import { inTurns } from '../base/in-turns.ts';

/** Contexts of a group: trimmed to KEPT when there are twice as many, and read again when erased ones leave fewer than KEPT_MIN. */
const KEPT = 100;
const KEPT_MIN = 80;
/** Headers of one read of one group, and groups read at a time. */
const READ_ROWS = 1000;
const GROUPS_AT_ONCE = 4;
/** Tenants and prefixes with lists, the most recent ones. Others read their headers again. */
const PREFIXES_MAX = 32;

/** All contexts of a group that changed after `floor`. */
class NewestContexts {
  readonly headers = new Map<string, ListedHeader>();
  /** Milliseconds since the epoch; 0: all contexts of the group are here. */
  floor = 0;
  /** Resolves once the group was read. */
  isRead = Promise.resolve();

  get isThin(): boolean {
    return this.floor > 0 && this.headers.size < KEPT_MIN;
  }

  update(context: string, header: ContextHeader): void {
    if (isVisible(header)) this.set(context, header);
    else this.headers.delete(context);
  }

  set(context: string, { status, createdAt, updatedAt, lastMessageAt = updatedAt }: ListedHeader): void {
    // An import moves an empty context back in time.
    if (updatedAt <= this.floor) return void this.headers.delete(context);
    this.headers.set(context, { status, createdAt, updatedAt, lastMessageAt });
    if (this.headers.size < 2 * KEPT) return;
    const dropped = [...this.headers].sort(([, a], [, b]) => b.updatedAt - a.updatedAt).slice(KEPT);
    for (const [old] of dropped) this.headers.delete(old);
    this.floor = Math.max(this.floor, dropped[0]?.[1].updatedAt ?? 0);
  }
}

type Lists = Map<number, NewestContexts>;

export class RecentContexts {
  private readonly rows: Pick<ListedRows, 'contexts'>;
  /** Lists of the contexts without a tenant. */
  private readonly plain: Lists = new Map();
  /** By prefix of stored ids, least recently listed first. */
  private readonly prefixes = new Map<string, Lists>();

  constructor(rows: Pick<ListedRows, 'contexts'>) {
    this.rows = rows;
  }

  /** A command changed the header of a context. */
  applied(group: number, context: string, header: ContextHeader): void {
    if (tenantOf(context) === '') this.plain.get(group)?.update(context, header);
    for (const [prefix, lists] of this.prefixes) if (context.startsWith(prefix)) lists.get(group)?.update(context, header);
  }

  /** The rows of a group were replaced or removed. */
  forget(group: number): void {
    this.plain.delete(group);
    for (const lists of this.prefixes.values()) lists.delete(group);
  }

  /**
   * The first contexts of the query after `query.after`. Throws ApiError invalid_request where the lists end. No time of a
   * context is after its last change, so above their floor the lists are complete for every order.
   */
  async find(groups: readonly number[], query: ScanQuery): Promise<Found> {
    const { after, limit, status, prefix, order, descending } = query;
    const lists: NewestContexts[] = [];
    await inTurns(groups, GROUPS_AT_ONCE, async (group) => void lists.push(await this.newestWith(prefix, group)));
    const floor = lists.reduce((highest, list) => Math.max(highest, list.floor), 0);
    const end = floor === 0 ? null : { time: floor + 1, id: '' };
    if (end !== null && (!descending || (after !== null && comparePositions(after, end, query) >= 0))) throw tooOld(floor);
    // The first of all lists so far, and one more if there are others. To sort all would block the event loop.
    const first: Position[] = [];
    for (const { headers } of lists) {
      const last = first[limit];
      for (const [id, header] of headers) {
        const time = timeOf(header, order);
        if (time <= floor || !hasStatus(header, status) || !id.startsWith(prefix)) continue;
        const position = { time, id };
        if ((after === null || comparePositions(position, after, query) > 0) && (last === undefined || comparePositions(position, last, query) < 0)) first.push(position);
      }
      first.sort((a, b) => comparePositions(a, b, query)).splice(limit + 1);
    }
    const positions = first.slice(0, limit);
    return { positions, through: first.length > limit ? (positions.at(-1) ?? null) : end, sorted: 0 };
  }

  /** A prefix with few contexts in the group is read whole, so that single users evict no lists. */
  private async newestWith(prefix: string, group: number): Promise<NewestContexts> {
    if (plainId(prefix) === '' || this.prefixes.get(prefix)?.has(group) === true) return this.newest(prefix, group);
    const rows = await this.rows.contexts(group, { prefix, descending: false, limit: KEPT });
    if (rows.length === KEPT) return this.newest(prefix, group);
    const whole = new NewestContexts();
    for (const { context, header } of rows) whole.set(context, decoded(decodeListedHeader(header)));
    return whole;
  }

  private listsOf(prefix: string): Lists {
    if (prefix === '') return this.plain;
    const lists: Lists = this.prefixes.get(prefix) ?? new Map();
    this.prefixes.delete(prefix);
    this.prefixes.set(prefix, lists);
    const [oldest = ''] = this.prefixes.keys();
    if (this.prefixes.size > PREFIXES_MAX) this.prefixes.delete(oldest);
    return lists;
  }

  private async newest(prefix: string, group: number): Promise<NewestContexts> {
    const lists = this.listsOf(prefix);
    for (;;) {
      const known = lists.get(group);
      const newest = known === undefined || known.isThin ? this.read(lists, prefix, group) : known;
      await newest.isRead;
      // Otherwise the rows were replaced meanwhile.
      if (lists.get(group) === newest) return newest;
    }
  }

  private read(lists: Lists, prefix: string, group: number): NewestContexts {
    const newest = new NewestContexts();
    lists.set(group, newest);
    newest.isRead = this.fill(group, prefix, newest).catch((error: unknown) => {
      if (lists.get(group) === newest) lists.delete(group);
      throw error;
    });
    return newest;
  }

  private async fill(group: number, prefix: string, newest: NewestContexts): Promise<void> {
    for (let after: string | undefined; ; ) {
      const rows = await this.rows.contexts(group, { ...(after === undefined ? {} : { after }), prefix, descending: false, limit: READ_ROWS });
      for (const { context, header } of rows) {
        const listed = decoded(decodeListedHeader(header));
        // A context that changed during the read has a newer header.
        if (listed.updatedAt > newest.floor && hasStatus(listed, null) && !newest.headers.has(context)) newest.set(context, listed);
      }
      after = rows.at(-1)?.context;
      if (rows.length < READ_ROWS) return;
      await setImmediate();
    }
  }
}

function tooOld(floor: number): ApiError {
  const since = new Date(floor).toISOString();
  return new ApiError('invalid_request', `Without a metadata filter, an order by time shows the contexts that changed last, newest first, here back to ${since}. Add a metadata filter, or use order=id.`, { path: 'order' });
}
