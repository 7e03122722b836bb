/**
 * The feed of changes as a stream. A stream reads pages until it has caught up, and then takes its
 * changes from the batches of the node's tail. Whenever a batch does not continue its bookmark, as
 * after a slow client or a snapshot, it reads pages again.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Shares } from '../access/index.ts';
import { ApiError } from '../base/errors.ts';
import type { ClientName } from '../base/fair-queue.ts';
import { renderChange } from '../catalog/index.ts';
import type { Bookmark, Change, Changes, ChangesPage, ChangesQuery } from '../catalog/index.ts';
import { tenantOf } from '../contexts/index.ts';
import { ChangeBatch, ChangeTail, type TailChange } from './change-tail.ts';
import { encodeFrame } from './frames.ts';
import { BUFFERED_BYTES_MAX, CloseCode, type Sink } from './sinks.ts';

/** Between two reads of the tail. The changes of a context within this time come as one. */
const BATCH_MS = 100;
/** Before a page is read again for a group that is delayed. */
const RETRY_MS = 1000;
/** A quiet stream still gets cursors, so that its client resumes near the end. */
const CURSOR_MS = 30_000;
/** Streams end once no group could be read for so long. An election takes less. */
const UNREADABLE_MS_MAX = 5000;
/** Batches that wait for a stream's page. After a longer page, it reads another. */
const WAITING_BATCHES_MAX = 50;
/** About the CPU time of a page. */
const PAGE_COST_MS = 10;

export interface ChangeSource {
  readonly changes: Pick<Changes, 'page' | 'live' | 'cursorOf' | 'isOutdated'>;
  readonly shares?: Pick<Shares, 'enter'>;
  /** Reports an unexpected error. */
  readonly feedFailed: (error: unknown) => void;
}

/** A stream begins with a page, so that a request that cannot be served gets a status. */
export interface ChangesOpening {
  readonly query: ChangesQuery;
  readonly client: ClientName;
  readonly isReset: boolean;
  readonly page: ChangesPage;
}

export class ChangeStreams {
  readonly #source: ChangeSource;
  readonly #streams = new Set<ChangeStream>();
  #isFollowing = false;

  constructor(source: ChangeSource) {
    this.#source = source;
  }

  open(sink: Sink, opening: ChangesOpening): void {
    const stream = new ChangeStream(this.#source, sink, opening);
    this.#streams.add(stream);
    sink.attach({
      drained: () => stream.readPages(),
      closed: () => {
        stream.isOpen = false;
        this.#streams.delete(stream);
      },
    });
    stream.sendPage(opening.page, opening.isReset);
    stream.readPages();
    if (!this.#isFollowing) void this.#follow();
  }

  /** Call it once a second. */
  tick(nowMs: number): void {
    for (const { sink } of this.#streams) sink.tick(nowMs);
  }

  /** Closes every stream with 1012. */
  closeAll(reason: string): void {
    for (const stream of this.#streams) stream.end(reason);
    this.#streams.clear();
  }

  async #follow(): Promise<void> {
    this.#isFollowing = true;
    const tail = new ChangeTail(this.#source.changes);
    let readAtMs = performance.now();
    while (this.#streams.size > 0) {
      try {
        const batch = await tail.next();
        readAtMs = performance.now();
        for (const stream of this.#streams) stream.take(batch);
      } catch (error) {
        if (!(error instanceof ApiError)) this.#source.feedFailed(error);
        if (performance.now() - readAtMs > UNREADABLE_MS_MAX)
          this.closeAll('this node cannot read the changes of its cluster');
      }
      await sleep(BATCH_MS, undefined, { ref: false });
    }
    this.#isFollowing = false;
  }
}

class ChangeStream {
  readonly sink: Sink;
  isOpen = true;
  readonly #source: ChangeSource;
  readonly #query: ChangesQuery;
  readonly #client: ClientName;
  readonly #filter: (batch: ChangeBatch) => TailChange[];
  /** Changed in place, because most batches have nothing for most streams. */
  #bookmark: Omit<Bookmark, 'places' | 'completeAt'> & {
    places: Bookmark['places'][number][];
    completeAt: number;
  };
  /** There are changes that no batch will bring. */
  #isBehind = false;
  #isDelayed = false;
  /** The batches that have come during a page; null while none is read. */
  #waiting: ChangeBatch[] | null = null;
  /** `has_more` of the last cursor frame. */
  #hadMore = false;
  #retryAtMs = 0;
  #cursorAtMs = 0;

  constructor(source: ChangeSource, sink: Sink, { query, client, page }: ChangesOpening) {
    this.sink = sink;
    this.#source = source;
    this.#query = query;
    this.#client = client;
    this.#filter = ChangeBatch.filterOf(query);
    this.#bookmark = { ...page.bookmark, places: [...page.bookmark.places] };
  }

  get #isFull(): boolean {
    return this.sink.bufferedBytes >= BUFFERED_BYTES_MAX;
  }

  get #hasMore(): boolean {
    return this.#isBehind || this.#isDelayed;
  }

  sendPage({ changes, bookmark, hasMore, isDelayed }: ChangesPage, isReset = false): void {
    this.#bookmark = { ...bookmark, places: [...bookmark.places] };
    this.#isBehind = hasMore;
    this.#isDelayed = isDelayed;
    this.#retryAtMs = isDelayed && !hasMore ? performance.now() + RETRY_MS : 0;
    this.#send(changes, isReset);
  }

  take(batch: ChangeBatch): void {
    if (this.#waiting === null) {
      this.#sendBatch(batch);
      this.readPages();
    } else if (this.#waiting.length < WAITING_BATCHES_MAX) {
      this.#waiting.push(batch);
    }
  }

  /** Reads pages until the stream has caught up or its buffer is full. */
  readPages(): void {
    if (!this.isOpen || !this.#isBehind || this.#waiting !== null || this.#isFull) return;
    if (performance.now() < this.#retryAtMs) return;
    // The client's next request gets the reset.
    if (this.#source.changes.isOutdated(this.#bookmark)) return this.end('the cursor is too old');
    const waiting: ChangeBatch[] = [];
    this.#waiting = waiting;
    void this.#readPage().then(() => {
      this.#waiting = null;
      for (const batch of waiting) if (!this.#isBehind) this.#sendBatch(batch);
      this.readPages();
    });
  }

  end(reason: string): void {
    this.isOpen = false;
    this.sink.close(CloseCode.restart, reason);
  }

  /** Skips the batch if the buffer is full. The next batch then has a gap, which pages fill. */
  #sendBatch(batch: ChangeBatch): void {
    if (this.#isFull) return;
    const { places } = this.#bookmark;
    const indexIn = (group: number): number => places[group]?.index ?? -1;
    const gaps = new Set<number>();
    for (const { group, from } of batch.groups) {
      const isListing = places[group]?.listed !== undefined;
      if (isListing || indexIn(group) < from) gaps.add(group);
    }
    const isNew = (group: number, index: number): boolean =>
      !gaps.has(group) && index > indexIn(group);
    const changes = this.#filter(batch).filter(({ group, index }) => isNew(group, index));
    for (const { group, to } of batch.groups) if (isNew(group, to)) places[group] = { index: to };
    if (gaps.size > 0) this.#isBehind = true;
    else this.#bookmark.completeAt = batch.completeAt ?? this.#bookmark.completeAt;
    this.#isDelayed = batch.completeAt === null;
    const isCursorDue = performance.now() - this.#cursorAtMs > CURSOR_MS;
    if (changes.length > 0 || isCursorDue || (this.#hadMore && !this.#hasMore)) this.#send(changes);
  }

  async #readPage(): Promise<void> {
    const { changes, shares, feedFailed } = this.#source;
    try {
      await shares?.enter(tenantOf(this.#query.prefix), 'long', { costMs: PAGE_COST_MS });
      this.sendPage(await changes.page(this.#bookmark, this.#query, this.#client));
    } catch (error) {
      if (!(error instanceof ApiError)) feedFailed(error);
      this.#retryAtMs = performance.now() + RETRY_MS;
    }
  }

  #send(changes: readonly Change[], isReset = false): void {
    const { encoding } = this.sink;
    const out: Uint8Array[] = [];
    const add = (frame: object): void =>
      encodeFrame(out, encoding, Buffer.from(JSON.stringify(frame)), { version: 0, isLast: false });
    if (isReset) add({ type: 'reset' });
    for (const change of changes) add({ type: 'changed', ...renderChange(change) });
    const cursor = this.#source.changes.cursorOf(this.#bookmark, this.#query);
    if (encoding === 'sse') out.push(Buffer.from(`id: ${cursor}\n`));
    add({ type: 'cursor', cursor, has_more: this.#hasMore });
    this.#hadMore = this.#hasMore;
    this.#cursorAtMs = performance.now();
    this.sink.write(Buffer.concat(out));
  }
}
