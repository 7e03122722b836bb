/**
 * Listing by time without a filter. The contexts of each group that changed last are kept in memory from the first such listing on,
 * which reads the headers of all contexts. Before it, appends pay nothing. Each tenant has lists of its own.
 */
import { setImmediate } from 'node:timers/promises';
import { decodeListedHeader, isVisible, storedId, tenantOf, type ContextHeader, type ListedHeader } from '../contexts/index.ts';
import { LruCache } from '../replication/index.ts';
import { ApiError } from '../errors.ts';
import { decoded, hasStatus, inTurns, type Found, type ListedRows, type ScanQuery } from './context-scan.ts';
import { comparePositions, type Position } from './cursor.ts';

/** Contexts of a group: trimmed to KEPT when there are twice as many, and read again when erased ones leave fewer than KEPT_MIN. */
const KEPT = 100;
const KEPT_MIN = 80;
/** Headers of one read of one group, and groups read at a time. */
const READ_ROWS = 500;
const GROUPS_AT_ONCE = 4;
/** Tenants with lists, the most recent ones. Others read their headers again. */
const TENANTS_MAX = 16;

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

  set(context: string, { status, createdAt, updatedAt }: ListedHeader): void {
    if (updatedAt <= this.floor) return;
    this.headers.set(context, { status, createdAt, updatedAt });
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
  private readonly tenants = new LruCache<Lists>(TENANTS_MAX, () => 1);

  constructor(rows: Pick<ListedRows, 'contexts'>) {
    this.rows = rows;
  }

  /** A command changed the header of a context. */
  applied(group: number, context: string, header: ContextHeader): void {
    const tenant = tenantOf(context);
    const newest = (tenant === '' ? this.plain : this.tenants.get(tenant))?.get(group);
    if (newest === undefined) return;
    if (isVisible(header)) newest.set(context, header);
    else newest.headers.delete(context);
  }

  /** The rows of a group were replaced or removed. */
  forget(group: number): void {
    this.plain.delete(group);
    this.tenants.clear();
  }

  /**
   * The first contexts of the query after `query.after`. Throws ApiError invalid_request where the lists end. A context changes no
   * earlier than it is created, so the lists also have those that were created last.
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
        const time = order === 'created_at' ? header.createdAt : header.updatedAt;
        if (time <= floor || !hasStatus(header, status) || !id.startsWith(prefix)) continue;
        const position = { time, id };
        if ((after === null || comparePositions(position, after, query) > 0) && (last === undefined || comparePositions(position, last, query) < 0)) first.push(position);
      }
      first.sort((a, b) => comparePositions(a, b, query)).splice(limit + 1);
    }
    const positions = first.slice(0, limit);
    return { positions, through: first.length > limit ? (positions.at(-1) ?? null) : end, sorted: 0 };
  }

  /** A prefix with few contexts in the group is read whole, so that the chats of a quiet user are found among many newer ones. */
  private async newestWith(prefix: string, group: number): Promise<NewestContexts> {
    const tenant = tenantOf(prefix);
    const newest = await this.newest(tenant, group);
    if (newest.floor === 0 || prefix === storedId(tenant, '')) return newest;
    const rows = await this.rows.contexts(group, { prefix, descending: false, limit: KEPT });
    if (rows.length === KEPT) return newest;
    const whole = new NewestContexts();
    for (const { context, header } of rows) whole.set(context, decoded(decodeListedHeader(header)));
    return whole;
  }

  private async newest(tenant: string, group: number): Promise<NewestContexts> {
    const lists: Lists = tenant === '' ? this.plain : (this.tenants.get(tenant) ?? new Map());
    if (tenant !== '') this.tenants.keep(tenant, lists);
    for (;;) {
      const known = lists.get(group);
      const newest = known === undefined || known.isThin ? this.read(lists, tenant, group) : known;
      await newest.isRead;
      // Otherwise the rows were replaced meanwhile.
      if (lists.get(group) === newest) return newest;
    }
  }

  private read(lists: Lists, tenant: string, group: number): NewestContexts {
    const newest = new NewestContexts();
    lists.set(group, newest);
    newest.isRead = this.fill(group, storedId(tenant, ''), newest).catch((error: unknown) => {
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
        if (hasStatus(listed, null) && !newest.headers.has(context)) newest.set(context, listed);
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
