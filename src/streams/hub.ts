/**
 * Subscriptions of this node. A stream is either `filling` (reads the log from storage after its cursor) or `following`
 * (gets every change as it is applied). It switches to following in one turn of the event loop in which its cursor is the
 * version of the context, so no change is lost.
 *
 * A follower whose connection has more than BUFFERED_BYTES_MAX unsent bytes goes back to filling, so its backlog stays in
 * storage. If more than BEHIND_BYTES_MAX of changes accumulate and BEHIND_MS_MAX pass, it is closed with 1013.
 */
import type { Shares } from '../access/index.ts';
import { listDrafts, messageAt, tenantOf, type ContextEvent, type Rows } from '../contexts/index.ts';
import { isStillNeeded, type ArchiveReads } from '../../archiver/index.ts';
import { DraftFeed } from './draft-feed.ts';
import { renderMessage } from '../queries/index.ts';
import { Batch, compactionFrame, contextFrame, messageFrame, removedFrame, rewoundFrame, versionFrame, type Frame } from './frames.ts';
import { LogReplay, type Chunk } from './replay.ts';
import type { StreamRequest } from './request.ts';
import { BUFFERED_BYTES_MAX, CloseCode, type Sink } from './sinks.ts';
import { eachInSlices, SHARED, slices } from '../base/time-slices.ts';

/** One turn of the event loop sends live events for about this long. They wait for no long work. */
const SLICE_MS = 4;
/** Reading the clock costs as much as a small write. */
const WRITES_PER_CLOCK_READ = 16;
/** Consecutive turns in which new connections go before filling streams. */
const YIELDS_MAX = 128;
/** Most that a tenant pays for reading a chunk. A longer time includes a stall of the node. */
const STEP_MS_MAX = 10;
const CHUNK = { rows: 128, bytes: 128 * 1024 } as const;
const BATCH_BYTES_MAX = 256 * 1024;
export const BEHIND_BYTES_MAX = 1024 * 1024;
export const BEHIND_MS_MAX = 2_000;
const TICK_MS = 1_000;
/** Streams that read the archive at a time. Its other connections are for requests. */
const ARCHIVE_READS_MAX = 4;
const ARCHIVE_MS_MAX = 10_000;
/** A replica without a leader for this long may be partitioned, so its streams move to other nodes. */
const LEADERLESS_MS_MAX = 10_000;

export interface HubSource {
  /** Rows of a context whose group has a replica here. They include every change passed to `changed`. */
  readonly rows: (context: string) => Rows;
  /** Whether the local replica of the group knows a leader. */
  readonly isLed: (group: number) => boolean;
  /** Resolves to true once the local replica has every write acknowledged before the call; false if there is none. Throws ApiError. */
  readonly barrier: (group: number) => Promise<boolean>;
  /** Whether the server accepted a connection since the last call; more may be waiting. */
  readonly takeAccepted: () => boolean;
  readonly archive: ArchiveReads;
  /** Paces the replays of tenants. */
  readonly shares?: Pick<Shares, 'pay' | 'enter'>;
  /** A stream has begun to follow an open draft. */
  readonly draftFollowed?: (draft: string) => void;
  /** Called if a context cannot be read; its streams are closed. */
  readonly readFailed: (context: string, error: unknown) => void;
}

interface Subscription extends Omit<StreamRequest, 'draft'> {
  readonly group: number;
  readonly sink: Sink;
}

/** A change of the log or of the window. */
type LogEvent = Exclude<ContextEvent, { readonly type: 'draft' | 'call_lost' | 'hastened' }>;

interface Stream {
  readonly topic: Topic;
  readonly sink: Sink;
  readonly withMessages: boolean;
  /** Of the context when the stream began. */
  readonly incarnation: number | undefined;
  /** Everything up to this version was sent. */
  cursor: number;
  /** `draft`: it sends a draft instead of the log. */
  state: 'filling' | 'following' | 'draft' | 'ended';
  /** Drafts that it sends, by id; null: none. */
  readonly feeds: Map<string, DraftFeed> | null;
  /** Batches before this ordinal were read from storage. */
  followsFrom: number;
  replay: LogReplay | null;
  /** It has followed before, so it is behind only because the client is slow. */
  wasCurrent: boolean;
  /** Its replay waits for its tenant's turn. */
  isPaused: boolean;
  behindSinceMs: number;
  behindBytes: number;
  /** Data that it waits for from the archive. */
  miss: NonNullable<Chunk['miss']> | null;
}

/** A context with streams. */
interface Topic {
  readonly context: string;
  readonly group: number;
  readonly streams: Set<Stream>;
  /** Changes that are not yet in a batch. */
  pending: LogEvent[];
  /** Drafts with new chunks, or that ended. */
  readonly changedDrafts: Set<string>;
  /** Running deliveries. */
  deliveries: number;
}

/** Sends a batch to the streams of a topic, over several turns if there are many. */
interface Delivery {
  readonly topic: Topic;
  readonly batch: Batch;
  readonly ordinal: number;
  readonly streams: Iterator<Stream>;
}

export class StreamHub {
  /** Streams closed because their clients read too slowly. */
  evicted = 0;
  private readonly source: HubSource;
  private readonly topics = new Map<string, Topic>();
  private readonly streams = new Set<Stream>();
  private readonly changedTopics = new Set<Topic>();
  private deliveries: Delivery[] = [];
  /** Index of the current delivery. */
  private delivering = 0;
  /** Filling streams whose connections have room. */
  private readonly fills = new Set<Stream>();
  /** Drafts to read, each for one stream. */
  private readonly feeds = new Map<DraftFeed, Stream>();
  /** Streams that wait to read the archive. */
  private readonly misses = new Set<Stream>();
  private archiveReads = 0;
  private ordinal = 0;
  private isScheduled = false;
  private isFilling = false;
  private yields = 0;
  private readonly leaderlessSinceMs = new Map<number, number>();
  private readonly ticker: NodeJS.Timeout;

  constructor(source: HubSource) {
    this.source = source;
    // Timers run before received data is read, so a stall of this process would look like a silent client.
    this.ticker = setInterval(() => setImmediate(() => this.tick(performance.now())), TICK_MS);
    this.ticker.unref();
  }

  close(): void {
    clearInterval(this.ticker);
  }

  /** Call in log order, once the rows of the change are readable. */
  changed(event: ContextEvent): void {
    const topic = this.topics.get(event.context);
    if (topic === undefined || event.type === 'erasing' || event.type === 'call_lost' || event.type === 'hastened') return;
    if (event.type === 'draft') topic.changedDrafts.add(event.draft);
    else topic.pending.push(event);
    this.changedTopics.add(topic);
    this.schedule();
  }

  /** Call when a snapshot was installed: the skipped changes are read from storage. */
  jumped(group: number): void {
    for (const topic of this.topics.values()) {
      if (topic.group !== group) continue;
      this.refill(topic);
      for (const stream of topic.streams) this.readDrafts(stream);
    }
  }

  /** Call when the local replica of a group is gone: its streams move to other nodes. */
  removed(group: number): void {
    for (const stream of this.streams) if (stream.topic.group === group) this.end(stream, CloseCode.restart, 'this node no longer hosts the context');
  }

  /** Closes every stream with 1012. */
  closeAll(reason: string): void {
    for (const stream of this.streams) this.end(stream, CloseCode.restart, reason);
  }

  /** Starts a stream. The context exists here and includes every acknowledged change. */
  open({ context, group, sink, withMessages, withDrafts, cursor }: Subscription): void {
    const header = this.source.rows(context).header(context);
    const version = header?.version ?? 0;
    // A client that resumes may hold the beginning of drafts that have ended since.
    const ended = withDrafts && cursor !== null ? (this.attempt(context, (rows) => listDrafts(rows, context).ended) ?? []) : [];
    const feeds = new Map(ended.map((id) => [id, new DraftFeed(id, { offset: Infinity, isOwnStream: false })]));
    // The replay finds a cursor that only an earlier life had.
    const isVoid = cursor !== null && cursor > version;
    const stream = this.add({ context, group, sink }, { withMessages, cursor: isVoid ? version : (cursor ?? version), state: 'filling', feeds: withDrafts ? feeds : null });
    this.readDrafts(stream);
    if (isVoid) this.send(stream, new Batch([versionFrame('reset', version)]));
    if (cursor === null && header?.status === 'active') this.follow(stream);
    else this.fill(stream);
  }

  /** Starts a stream of one draft, which exists here. */
  openDraft({ draft, ...at }: Pick<Subscription, 'context' | 'group' | 'sink'> & { readonly draft: { readonly id: string; readonly offset: number } }): void {
    const feed = new DraftFeed(draft.id, { offset: draft.offset, isOwnStream: true });
    this.readDrafts(this.add(at, { withMessages: false, cursor: 0, state: 'draft', feeds: new Map([[draft.id, feed]]) }));
  }

  private add({ context, group, sink }: Pick<Subscription, 'context' | 'group' | 'sink'>, fields: Pick<Stream, 'withMessages' | 'cursor' | 'state' | 'feeds'>): Stream {
    const topic = this.topics.get(context) ?? { context, group, streams: new Set(), pending: [], changedDrafts: new Set(), deliveries: 0 };
    this.topics.set(context, topic);
    const incarnation = this.source.rows(context).header(context)?.restored?.incarnation;
    const stream: Stream = { topic, sink, ...fields, incarnation, followsFrom: 0, replay: null, wasCurrent: false, isPaused: false, behindSinceMs: 0, behindBytes: 0, miss: null };
    topic.streams.add(stream);
    this.streams.add(stream);
    const drained = (): void => {
      this.fill(stream);
      this.readDrafts(stream);
    };
    sink.attach({ drained, closed: () => this.remove(stream) });
    return stream;
  }

  private schedule(): void {
    if (this.isScheduled) return;
    this.isScheduled = true;
    setImmediate(() => this.work());
  }

  private work(): void {
    this.isScheduled = false;
    // One delivery per topic at a time: under load, batches grow and only events wait.
    for (const topic of this.changedTopics) if (topic.deliveries === 0) this.flush(topic);
    const until = performance.now() + SLICE_MS;
    this.deliver(until);
    this.sendDrafts(until);
    if (this.feeds.size > 0 || this.deliveries.length > 0 || this.changedTopics.size > 0) this.schedule();
  }

  private async readFills(): Promise<void> {
    this.isFilling = true;
    while (this.fills.size > 0) {
      await slices.next(SHARED.replays);
      if (this.source.takeAccepted() && this.yields++ < YIELDS_MAX) {
        await new Promise((resolve) => setImmediate(resolve));
        continue;
      }
      this.yields = 0;
      for (const stream of this.fills) {
        this.fills.delete(stream);
        this.readPaced(stream);
        if (slices.isOver) break;
      }
      if (this.feeds.size > 0) this.schedule();
    }
    this.isFilling = false;
  }

  private readPaced(stream: Stream): void {
    const start = performance.now();
    this.readChunk(stream);
    const tenant = tenantOf(stream.topic.context);
    const stepMs = Math.min(performance.now() - start, STEP_MS_MAX);
    // A stream that was current is closed if it stays behind.
    if (stream.state !== 'filling' || stream.wasCurrent) return this.source.shares?.pay(tenant, 'short', stepMs);
    const turn = this.source.shares?.enter(tenant, 'long', { costMs: stepMs });
    if (turn == null) return;
    this.fills.delete(stream);
    stream.isPaused = true;
    void turn.then(() => {
      stream.isPaused = false;
      this.fill(stream);
    });
  }

  // ---- Following

  /** Starts deliveries of the pending changes. */
  private flush(topic: Topic): void {
    this.changedTopics.delete(topic);
    this.queueDrafts(topic);
    const { pending } = topic;
    topic.pending = [];
    if (topic.streams.size === 0) return;
    let frames: Frame[] = [];
    let bytes = 0;
    for (const [i, event] of pending.entries()) {
      const frame = this.frameOf(event);
      // Filling logs the unreadable row and closes the streams.
      if (frame === null) return this.refill(topic);
      frames.push(frame);
      bytes += frame.json.length;
      const next = pending[i + 1];
      // The end closes its batch: an undelete may follow.
      const isEnd = event.type === 'tombstoned' || event.type === 'purged';
      if (next !== undefined && !isEnd && (bytes < BATCH_BYTES_MAX || next.version === event.version)) continue;
      topic.deliveries++;
      this.deliveries.push({ topic, batch: new Batch(frames), ordinal: this.ordinal++, streams: topic.streams.values() });
      this.schedule();
      frames = [];
      bytes = 0;
    }
  }

  /** null if the message cannot be read. */
  private frameOf(event: LogEvent): Frame | null {
    switch (event.type) {
      case 'message':
      case 'message_replaced': {
        const { type, context, seq, version } = event;
        const frame = this.attempt(context, (rows) => {
          const message = messageAt(rows, context, seq, version);
          return message === null ? null : messageFrame(type, { rows, context, seq, version }, renderMessage(seq, message));
        });
        return frame ?? null;
      }
      case 'message_removed':
        return removedFrame(event.seq, event.version);
      case 'rewound':
        return rewoundFrame(event.toSeq, event.version);
      case 'compaction':
        return compactionFrame(event.version, event.fromSeq, event.toSeq);
      case 'context':
        return contextFrame(event.version, event.needsCompaction, event.usedTokens);
      case 'tombstoned':
      case 'purged':
        return versionFrame(event.type, event.version);
      case 'erasing':
        return null;
    }
  }

  /** undefined if the context cannot be read. */
  private attempt<T>(context: string, read: (rows: Rows) => T): T | undefined {
    try {
      return read(this.source.rows(context));
    } catch (error) {
      this.source.readFailed(context, error);
      return undefined;
    }
  }

  private deliver(untilMs: number): void {
    let writes = 0;
    for (let delivery = this.deliveries[this.delivering]; delivery !== undefined; delivery = this.deliveries[this.delivering]) {
      for (let next = delivery.streams.next(); next.done !== true; next = delivery.streams.next()) {
        this.deliverTo(next.value, delivery);
        if (++writes % WRITES_PER_CLOCK_READ === 0 && performance.now() >= untilMs) return;
      }
      delivery.topic.deliveries--;
      this.delivering++;
    }
    this.deliveries = [];
    this.delivering = 0;
  }

  private deliverTo(stream: Stream, { batch, ordinal }: Delivery): void {
    if (stream.state === 'ended' || stream.state === 'draft' || (stream.state === 'following' && ordinal < stream.followsFrom)) return;
    const bytes = (): number => batch.encode(stream.sink.encoding, stream.withMessages).length;
    if (stream.state === 'filling') {
      if (stream.wasCurrent) stream.behindBytes += bytes();
      return;
    }
    // A last check: a client must get neither a gap nor a repetition.
    const isNext = batch.firstChange === 0 ? batch.lastVersion === stream.cursor : batch.firstChange === stream.cursor + 1;
    if (!isNext || stream.sink.bufferedBytes > BUFFERED_BYTES_MAX) return this.fallBack(stream, bytes());
    this.send(stream, batch);
    if (batch.isEnd) this.end(stream, CloseCode.normal, 'the context has ended');
  }

  private follow(stream: Stream): void {
    // The stream has read the pending changes from storage.
    this.flush(stream.topic);
    stream.followsFrom = this.ordinal;
    stream.state = 'following';
    stream.replay = null;
    stream.wasCurrent = true;
  }

  private refill(topic: Topic): void {
    for (const stream of topic.streams) if (stream.state === 'following') this.fallBack(stream, 0);
  }

  private fallBack(stream: Stream, behindBytes: number): void {
    stream.state = 'filling';
    stream.behindSinceMs = performance.now();
    stream.behindBytes = behindBytes;
    this.fill(stream);
  }

  // ---- Filling

  private fill(stream: Stream): void {
    if (stream.isPaused) return;
    // A full connection calls this again once it has drained.
    if (stream.state !== 'filling' || stream.sink.bufferedBytes > BUFFERED_BYTES_MAX) return;
    this.fills.add(stream);
    if (!this.isFilling) void this.readFills();
  }

  private readChunk(stream: Stream): void {
    if (stream.state !== 'filling' || stream.miss !== null) return;
    const { context } = stream.topic;
    const chunk = this.attempt(context, (rows): Chunk => {
      const header = rows.header(context);
      // The stream has missed a purge and a restore. The next connection judges its cursor.
      if (header?.status !== 'purged' && header?.restored?.incarnation !== stream.incarnation) return { frames: [], state: 'gone' };
      stream.replay ??= new LogReplay(rows, { context, cursor: stream.cursor, withMessages: stream.withMessages, hasArchive: this.source.archive.available && header?.lost === undefined });
      return stream.replay.next(CHUNK);
    });
    // Storage has taken a damaged replica out of service, so the client finds another.
    if (chunk === undefined) return this.end(stream, CloseCode.restart, 'this replica cannot be read');
    if (chunk.frames.length > 0) this.send(stream, new Batch(chunk.frames));
    switch (chunk.state) {
      case 'more':
        return this.fill(stream);
      case 'current':
        return this.follow(stream);
      case 'ended':
        return this.end(stream, CloseCode.normal, 'the context has ended');
      case 'gone':
        return this.end(stream, CloseCode.restart, 'the context is not on this node');
      case 'miss':
        stream.miss = chunk.miss ?? null;
        this.misses.add(stream);
        return this.readArchive();
    }
  }

  private readArchive(): void {
    for (const stream of this.misses) {
      if (this.archiveReads >= ARCHIVE_READS_MAX) return;
      this.misses.delete(stream);
      this.archiveReads++;
      void this.fetchMiss(stream);
    }
  }

  private async fetchMiss(stream: Stream): Promise<void> {
    const { miss, incarnation = 0, topic: { context, group } } = stream;
    const failure = miss === null ? null : await this.source.archive.fetch({ context, incarnation }, miss.need, miss.fetched, ARCHIVE_MS_MAX);
    this.archiveReads--;
    this.readArchive();
    // The archive may have an edit that this replica has not applied yet.
    if (failure === null && !(await this.source.barrier(group).catch(() => false))) return this.end(stream, CloseCode.restart, 'this replica cannot reach its leader');
    stream.miss = null;
    // If the context was purged meanwhile, filling ends the stream.
    const exists = failure !== null && miss !== null && this.attempt(context, (rows) => isStillNeeded(rows, context, miss.need)) === true;
    if (exists) this.end(stream, CloseCode.later, 'the next changes are in the archive, which cannot be reached');
    else this.fill(stream);
  }

  // ---- Drafts

  /** Queues the changed drafts of a topic for its streams. */
  private queueDrafts({ streams, pending, changedDrafts }: Topic): void {
    const isPurged = pending.at(-1)?.type === 'purged';
    if (changedDrafts.size === 0 && !isPurged) return;
    for (const stream of streams) {
      if (isPurged) this.readDrafts(stream);
      for (const id of changedDrafts) this.queueDraft(stream, id);
    }
    changedDrafts.clear();
  }

  private queueDraft(stream: Stream, id: string): void {
    if (stream.feeds === null || stream.state === 'ended') return;
    const feed = stream.feeds.get(id) ?? (stream.state === 'draft' ? null : new DraftFeed(id, { offset: 0, isOwnStream: false }));
    if (feed === null) return;
    stream.feeds.set(id, feed);
    this.feeds.set(feed, stream);
    this.schedule();
  }

  /** Queues all open drafts that the stream sends, and those that it has begun. */
  private readDrafts(stream: Stream): void {
    if (stream.feeds === null || stream.state === 'ended') return;
    const { context } = stream.topic;
    const open = stream.state === 'draft' ? [] : (this.attempt(context, (rows) => listDrafts(rows, context).open) ?? []);
    for (const id of new Set([...stream.feeds.keys(), ...open])) this.queueDraft(stream, id);
  }

  private sendDrafts(untilMs: number): void {
    for (const [feed, stream] of this.feeds) {
      this.feeds.delete(feed);
      this.sendDraft(stream, feed);
      if (performance.now() >= untilMs) return;
    }
  }

  private sendDraft(stream: Stream, feed: DraftFeed): void {
    const { sink, cursor, feeds, topic: { context } } = stream;
    // A full connection queues its drafts again once it has drained.
    if (stream.state === 'ended' || sink.bufferedBytes > BUFFERED_BYTES_MAX) return;
    const piece = this.attempt(context, (rows) => feed.next(rows, context, { encoding: sink.encoding, bytes: CHUNK.bytes, cursor }));
    if (piece === undefined) return this.end(stream, CloseCode.restart, 'this replica cannot be read');
    if (piece.out.length > 0) sink.write(Buffer.concat(piece.out));
    if (piece.state === 'more') this.feeds.set(feed, stream);
    if (piece.state === 'current' && !feed.isAnnounced) {
      feed.isAnnounced = true;
      this.source.draftFollowed?.(feed.id);
    }
    if (piece.state !== 'ended' && piece.state !== 'gone') return;
    feeds?.delete(feed.id);
    if (stream.state === 'draft') this.end(stream, CloseCode.normal, 'the draft has ended');
  }

  // ---- One stream

  private send(stream: Stream, batch: Batch): void {
    const bytes = batch.encode(stream.sink.encoding, stream.withMessages);
    if (bytes.length > 0) stream.sink.write(bytes);
    stream.cursor = Math.max(stream.cursor, batch.lastVersion);
    // The end of a draft waits for its messages.
    if (stream.feeds !== null) for (const feed of stream.feeds.values()) this.feeds.set(feed, stream);
  }

  private end(stream: Stream, code: CloseCode, reason: string): void {
    if (stream.state === 'ended') return;
    stream.state = 'ended';
    stream.sink.close(code, reason);
  }

  private remove(stream: Stream): void {
    const { topic } = stream;
    stream.state = 'ended';
    this.streams.delete(stream);
    this.fills.delete(stream);
    this.misses.delete(stream);
    for (const feed of stream.feeds?.values() ?? []) this.feeds.delete(feed);
    topic.streams.delete(stream);
    if (topic.streams.size > 0) return;
    this.topics.delete(topic.context);
    this.changedTopics.delete(topic);
  }

  private tick(nowMs: number): void {
    void eachInSlices(this.streams, SHARED.pings, (stream) => {
      if (stream.state === 'ended') return;
      stream.sink.tick(nowMs);
      const isSlow = stream.state === 'filling' && stream.wasCurrent && stream.behindBytes > BEHIND_BYTES_MAX && nowMs - stream.behindSinceMs > BEHIND_MS_MAX;
      if (!isSlow) return;
      this.evicted++;
      this.end(stream, CloseCode.later, 'the client reads too slowly');
    });
    this.leaveLeaderless(nowMs);
  }

  private leaveLeaderless(nowMs: number): void {
    const groups = new Set([...this.topics.values()].map(({ group }) => group));
    for (const group of this.leaderlessSinceMs.keys()) if (!groups.has(group) || this.source.isLed(group)) this.leaderlessSinceMs.delete(group);
    for (const group of groups) {
      if (this.source.isLed(group)) continue;
      const sinceMs = this.leaderlessSinceMs.get(group) ?? nowMs;
      this.leaderlessSinceMs.set(group, sinceMs);
      if (nowMs - sinceMs > LEADERLESS_MS_MAX) this.removed(group);
    }
  }
}
