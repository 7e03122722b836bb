/** Readers that keep a copy of the store from the feed alone. */
import assert from 'node:assert/strict';
import type { ChangesQuery } from '../../../src/catalog/index.ts';
import { plainId } from '../../../src/contexts/index.ts';
import { ChangeStreams } from '../../../src/streams/change-streams.ts';
import { BUFFERED_BYTES_MAX, type Sink, type SinkOwner } from '../../../src/streams/sinks.ts';
import { Site } from './site.ts';

const TICK_MS = 50;

export interface Report {
  readonly version: number;
  readonly status: string;
  readonly left?: true | undefined;
}

type Frame =
  | ({ readonly type: 'changed'; readonly id: string } & Report)
  | { readonly type: 'cursor'; readonly cursor: string; readonly has_more: boolean }
  | { readonly type: 'reset' };

export interface Reader {
  /** The last report of each plain id. */
  readonly copy: ReadonlyMap<string, Report>;
  /** Takes what the feed has for it now, or some of that. */
  advance(): Promise<void>;
}

/** Changes its node with each page. */
export class PageReader implements Reader {
  readonly copy = new Map<string, Report>();
  readonly #site: Site;
  readonly #query: ChangesQuery;
  #cursor: string | null;
  #node: 0 | 1 = 0;

  constructor(site: Site, query: ChangesQuery, cursor: string | null) {
    this.#site = site;
    this.#query = query;
    this.#cursor = cursor;
  }

  async advance(): Promise<void> {
    this.#node = this.#node === 0 ? 1 : 0;
    const page = await this.#site.page(this.#cursor, this.#query, this.#node);
    assert.ok(page.changes.length <= this.#query.limit && !page.isReset);
    for (const { context, version, status, hasLeft } of page.changes) {
      assert.ok(context.startsWith(this.#query.prefix), context);
      this.copy.set(plainId(context), { version, status, left: hasLeft });
    }
    this.#cursor = page.cursor;
  }
}

/** The connection of a stream, and its client. */
export class StreamReader implements Reader, Sink {
  readonly encoding = 'sse';
  readonly copy = new Map<string, Report>();
  /** Counts how often its stream has asked for `bufferedBytes`, as it does before any work. */
  looks = 0;
  /** Ids of all `changed` frames. */
  readonly reported: string[] = [];
  cursor = '';
  hasMore = false;
  isClosed = false;
  #owner: SinkOwner | null = null;
  #bufferedBytes = 0;

  get bufferedBytes(): number {
    this.looks++;
    return this.#bufferedBytes;
  }

  attach(owner: SinkOwner): void {
    this.#owner = owner;
  }

  write(bytes: Buffer): void {
    for (const [, json = ''] of bytes.toString().matchAll(/^data: (.*)$/gm)) {
      const frame = JSON.parse(json) as Frame;
      if (frame.type === 'cursor') [this.cursor, this.hasMore] = [frame.cursor, frame.has_more];
      if (frame.type !== 'changed') continue;
      this.reported.push(frame.id);
      this.copy.set(frame.id, { version: frame.version, status: frame.status, left: frame.left });
    }
  }

  close(): void {
    this.isClosed = true;
    this.#owner?.closed();
  }

  tick(): void {}

  /** The client stops reading. */
  stall(): void {
    this.#bufferedBytes = BUFFERED_BYTES_MAX;
  }

  async advance(): Promise<void> {
    if (this.#bufferedBytes === 0) return;
    this.#bufferedBytes = 0;
    this.#owner?.drained();
  }
}

/** The streams of the first node. */
export class Streams {
  /** Faults of the program. */
  readonly failures: unknown[] = [];
  /** Reads of the tail that have ended. */
  batches = 0;
  /** Pages that streams have read after their first. */
  pages = 0;
  /** Runs between the read of such a page and its arrival. */
  duringPage = async (): Promise<void> => undefined;
  readonly #site: Site;
  readonly #streams: ChangeStreams;
  readonly #ticker = setInterval(() => this.#streams.tick(performance.now()), TICK_MS);

  constructor(site: Site) {
    const [node] = site.nodes;
    this.#site = site;
    this.#streams = new ChangeStreams({
      changes: {
        page: async (...read) => {
          const page = await node.page(...read);
          this.pages++;
          await this.duringPage();
          return page;
        },
        isOutdated: (bookmark) => node.isOutdated(bookmark),
        now: () => node.now(),
        cursorOf: (...position) => node.cursorOf(...position),
        live: (...read) => node.live(...read).finally(() => this.batches++),
      },
      feedFailed: (error) => this.failures.push(error),
    });
  }

  async open(query: ChangesQuery, cursor: string | null): Promise<StreamReader> {
    return this.openWith(query, await this.#site.page(cursor, query));
  }

  openWith(query: ChangesQuery, page: Awaited<ReturnType<Site['page']>>): StreamReader {
    const reader = new StreamReader();
    this.#streams.open(reader, { query, client: () => 'client', isReset: page.isReset, page });
    return reader;
  }

  close(): void {
    clearInterval(this.#ticker);
    this.#streams.closeAll('the test has ended');
  }
}

export async function withStreams(
  work: (site: Site, streams: Streams) => Promise<void>,
): Promise<void> {
  const site = await Site.open();
  const streams = new Streams(site);
  try {
    await work(site, streams);
  } finally {
    streams.close();
    await site.close();
  }
}
