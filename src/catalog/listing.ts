/**
 * GET /v1/contexts: pages of contexts over all groups, wherever their replicas are. A page continues after the last position of
 * the one before, so nothing that stays in its place is skipped or repeated. Groups are not read at one moment.
 */
import { ArchiveReads } from '../../archiver/index.ts';
import { decodeConfig, decodeHeader, isJoinedByOthers, needsCompaction, ownershipOf, personAmong, shareOf, Removals, type ContextHeader, type Rows } from '../contexts/index.ts';
import { decoded } from '../base/codec.ts';
import { nullIfUnreadable } from '../base/errors.ts';
import { FairQueue, type ClientName } from '../base/fair-queue.ts';
import { rowsOf } from '../storage/index.ts';
import { RequestKind, type PeerNetwork } from '../transport/index.ts';
import { groupOf } from '../base/context-id.ts';
import { slices } from '../base/time-slices.ts';
import { GroupRead, readInTurn, type GroupRouter } from './all-groups.ts';
import { findById, type ListedRows, type ScanQuery } from './context-scan.ts';
import { comparePositions, isPosition, readCursor, writeCursor, type Position, withTextsAndLinks, messageRow, renderContext, renderMessage, timestamp, withField, joined, type Consistency, type ListQuery, type ListSelection } from '../queries/index.ts';
import type { Bill } from './bill/bill.ts';
import { previewOf } from './previews.ts';
import type { IndexReader } from './indexes/indexes.ts';
import { findByTime } from './time-order.ts';

/** A page ends early before its contexts exceed this (metadata can be 64 KiB each). */
const PAGE_BYTES_MAX = 8 * 1024 * 1024;
/** Pages that this node reads at a time, for its own clients and for other nodes, and those of one client. */
const PAGES_AT_ONCE_MAX = 16;
export const PAGES_PER_CLIENT_MAX = 1;
/** Pages in the queue; beyond it the answer is `overloaded`. */
const PAGES_WAITING_MAX = 128;
export const PAGES_WAITING_PER_CLIENT_MAX = 64;
/** Cold contexts of a page that are read together. All pages fit into the archive's queue. */
const IMAGES_AT_ONCE = 4;

export interface ListingOptions {
  readonly rows: ListedRows;
  /** Without them, a listing by time reads all contexts that match. */
  readonly indexes?: IndexReader;
  /** Without it, previews have no calls. */
  readonly bill?: Pick<Bill, 'ofContext'>;
  /** Default: no archive. */
  readonly archive?: Pick<ArchiveReads, 'read'>;
  readonly router: GroupRouter;
  readonly network: Pick<PeerNetwork, 'request' | 'handle'>;
  readonly timeoutMs: number;
}

interface PageQuery extends ScanQuery, Pick<ListQuery, 'lastMessage' | 'preview'> {
  readonly consistency: Consistency;
  /** The client of the node that first received the request (see ClientName). */
  readonly client: string;
}

/** Contexts of some groups in the order of the query. */
interface Page {
  readonly contexts: readonly { readonly position: Position; readonly json: Buffer }[];
  /** The groups were read up to here; null: to their end. */
  readonly through: Position | null;
}

/** A page as nodes send it: `body` is the JSON of all contexts, `lengths` the bytes of each. */
interface EncodedPage extends Pick<Page, 'through'> {
  readonly positions: readonly Position[];
  readonly lengths: readonly number[];
  readonly body: Buffer;
}

export class Listing {
  private readonly options: ListingOptions;
  private readonly archive: Pick<ArchiveReads, 'read'>;
  private readonly read: GroupRead<PageQuery, EncodedPage>;
  private readonly queue = new FairQueue({
    what: 'listings',
    running: PAGES_AT_ONCE_MAX,
    runningPerClient: PAGES_PER_CLIENT_MAX,
    waiting: PAGES_WAITING_MAX,
    waitingPerClient: PAGES_WAITING_PER_CLIENT_MAX,
  });

  constructor(options: ListingOptions) {
    this.options = options;
    this.archive = options.archive ?? new ArchiveReads(null);
    this.read = new GroupRead(options, RequestKind.list, async ({ groups, ...query }, deadline) => encodePage(await this.pageHere(groups, query, deadline)));
  }

  /** The answer's body. Throws ApiError invalid_request for a wrong cursor, overloaded, and raft_unavailable if a group cannot be read. */
  async page({ cursor, limit, lastMessage, preview = false, ...selection }: ListQuery, consistency: Consistency, client: ClientName = () => ''): Promise<Buffer> {
    const after = cursor === null ? null : readCursor(cursor, queryOf(selection), isPosition);
    const query: PageQuery = { ...selection, after, limit, lastMessage, preview, consistency, client: client() };
    const deadline = performance.now() + this.options.timeoutMs;
    const pages = (await this.read.parts(query, { deadline })).map(decodePage);
    const { contexts, through } = merged(pages, query);
    const next = through === null ? 'null' : JSON.stringify(cursorAfter(through, selection));
    // Added here, because a page from another node has this time only in its positions.
    const entries = contexts.map(({ json, position }) => (query.order === 'last_message_at' ? withField(json, 'last_message_at', `"${timestamp(position.time)}"`) : json));
    return Buffer.concat([Buffer.from('{"contexts":['), ...joined(entries), Buffer.from(`],"next_cursor":${next}}\n`)]);
  }

  /** A page of groups on this node. Throws ApiError overloaded, and raft_unavailable if one of them cannot be read. */
  private pageHere(groups: readonly number[], query: PageQuery, deadline: number): Promise<Page> {
    const { router, rows } = this.options;
    const read = async (): Promise<Page> => {
      const { order } = query;
      const { positions, through } = await (order === 'id' ? findById(rows, groups, query, this.options.indexes) : findByTime(this.options, groups, { ...query, order }));
      return this.rendered(positions, through, query);
    };
    const turn = this.queue.enter(() => query.client);
    return readInTurn(router, { groups, turn, deadline: query.consistency === 'linearizable' ? deadline : null }, read);
  }

  private async rendered(positions: readonly Position[], through: Position | null, query: PageQuery): Promise<Page> {
    const contexts: { position: Position; json: Buffer }[] = [];
    let bytes = 0;
    for (let i = 0; i < positions.length; i += IMAGES_AT_ONCE) {
      if (slices.isOver) await slices.next(query.client);
      const loading = positions.slice(i, i + IMAGES_AT_ONCE).map(async (position) => ({ position, json: await this.load(position.id, query) }));
      for (const { position, json } of await Promise.all(loading)) {
        if (json === null) continue;
        bytes += json.length;
        if (bytes > PAGE_BYTES_MAX && contexts.length > 0) return { contexts, through: contexts.at(-1)?.position ?? null };
        contexts.push({ position, json });
      }
    }
    return { contexts, through };
  }

  private async load(id: string, query: PageQuery): Promise<Buffer | null> {
    const calls = query.preview ? await this.options.bill?.ofContext(id) : undefined;
    // A preview may read two dozen large messages.
    if (query.preview && slices.isOver) await slices.next(query.client);
    const deadline = performance.now() + this.options.timeoutMs;
    const stored = this.rowsOf(id);
    const whole = await this.archive.read(stored, (rows) => this.render(rows, id, query, calls), { context: id, deadline }).catch(nullIfUnreadable);
    // One cold context must not fail the page. Its field is absent, since null would say that it has no message.
    return whole ?? this.render(stored, id, { ...query, lastMessage: false, preview: false }, undefined);
  }

  /** Bypasses the cache, so that a listing does not fill it with idle contexts. */
  private rowsOf(id: string): Rows {
    const { get } = rowsOf(this.options.rows, groupOf(id));
    const read = <T>(row: Uint8Array | undefined, decode: (row: Uint8Array) => T | null): T | undefined => row && decoded(decode(row));
    return { get, header: () => read(get('header', id, ''), decodeHeader), config: () => read(get('config', id, ''), decodeConfig) };
  }

  /** Null if the context has changed and no longer matches. */
  private render(rows: Rows, id: string, { status, terms, lastMessage, preview }: PageQuery, calls: object | undefined): Buffer | null {
    const header = rows.header(id);
    const config = rows.config(id);
    if (header === undefined || config === undefined) return null;
    if (status !== null && header.status !== status) return null;
    const info = renderContext(id, config, header, needsCompaction(config, header.window.tokens, header));
    const person = personAmong(terms);
    const share = person === null ? null : shareOf(rows, { context: id, config }, person);
    const shared = share === null ? info : withField(info, 'share', `"${share}"`);
    const context = share === 'whole' && isJoinedByOthers(ownershipOf(config)) ? withField(shared, 'has_others', 'true') : shared;
    if (preview) return withField(context, 'preview', Buffer.from(JSON.stringify({ ...previewOf(rows, id, header.lastSeq), calls })));
    return lastMessage ? withField(context, 'last_message', this.newestMessage(rows, id, header)) : context;
  }

  /** The newest current message in hot storage. */
  private newestMessage(rows: Rows, id: string, header: ContextHeader): Buffer | 'null' {
    const [seq = 0] = new Removals(rows, id).lastCurrent(header.lastSeq + 1, 1);
    const row = seq === 0 ? undefined : rows.get('message', id, seq);
    return row === undefined ? 'null' : withTextsAndLinks(rows, id, renderMessage(seq, messageRow(row)));
  }
}

/** Query that a cursor belongs to. A position also holds for other patterns. */
function queryOf({ prefix, status, terms, order, descending }: ListSelection): unknown {
  return [prefix, status, terms, order, descending];
}

/** The cursor of the page that begins after `position`. */
export function cursorAfter(position: Position, selection: ListSelection): string {
  return writeCursor(position, queryOf(selection));
}

function encodePage({ contexts, through }: Page): EncodedPage {
  return { positions: contexts.map(({ position }) => position), lengths: contexts.map(({ json }) => json.length), through, body: Buffer.concat(contexts.map(({ json }) => json)) };
}

function decodePage({ positions, lengths, through, body }: EncodedPage): Page {
  let end = 0;
  return { contexts: positions.map((position, i) => ({ position, json: body.subarray(end, (end += lengths[i] ?? 0)) })), through };
}

/** Pages of disjoint groups as one. It ends where one of them was not read further. */
function merged(pages: readonly Page[], query: PageQuery): Page {
  const compare = (a: Position, b: Position): number => comparePositions(a, b, query);
  const [known = null] = pages.flatMap(({ through }) => through ?? []).sort(compare);
  const all = pages.flatMap(({ contexts }) => contexts).filter(({ position }) => known === null || compare(position, known) <= 0);
  all.sort((a, b) => compare(a.position, b.position));
  let bytes = 0;
  const end = all.findIndex(({ json }, i) => i === query.limit || ((bytes += json.length) > PAGE_BYTES_MAX && i > 0));
  return end === -1 ? { contexts: all, through: known } : { contexts: all.slice(0, end), through: all[end - 1]?.position ?? null };
}
