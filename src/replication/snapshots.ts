/**
 * Snapshot transfer: brings the state of a group to a node whose log is too far behind. The receiver pulls chunks over
 * HTTP connections of their own, so that heartbeats are not delayed. Chunks have checksums. A broken transfer resumes at
 * its cursor while the sender holds the snapshot open.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import type { FastifyInstance } from 'fastify';
import { Agent, request } from 'undici';
import type { SnapshotFetcher } from '../../raft/ports.ts';
import type { ConfState, GroupId, NodeId, SnapshotMeta } from '../../raft/types.ts';
import { FairQueue } from '../base/fair-queue.ts';
import type { Logger } from '../telemetry/log.ts';
import { DamageError, DamagedChunkError, SnapshotError, type StagedSnapshot, type Storage } from '../storage/index.ts';
import { asBoolean, asCount, asList, asObject, decodeDocument, type PeerDialer } from '../transport/index.ts';

/** Sessions that are idle for longer are closed: an open snapshot keeps old LevelDB files. */
const SESSION_IDLE_MS = 30_000;
/** Open sessions of a sender. At the bound it answers 429. */
export const SESSIONS_MAX = 8;
/** Transfers to this node at once. Others are queued, one for each group. */
export const FETCHES_MAX = 4;
const CHUNK_BYTES = 512 * 1024;
/** Bound for all receivers together, so that moving groups leave disk and network to clients. */
const SEND_BYTES_PER_SECOND = 64 * 1024 * 1024;
/** Wait for the sender's disk to reach the wanted index: applied state is written up to half a second later. */
const DURABLE_WAIT_MS = 1000;
const DURABLE_POLL_MS = 10;
/** A chunk ends with the row that exceeds CHUNK_BYTES; no row comes near this. */
const CHUNK_BYTES_MAX = 64 * 1024 * 1024;
/** A transfer fails after this time without a chunk. The leader, maybe another one by then, starts a new one. */
const NO_PROGRESS_MS = 10_000;
const CONNECT_MS = 2000;
/** Damaged chunks in a row after which a transfer fails. */
const DAMAGED_MAX = 5;
const RETRY_MS = 100;
const RETRY_MS_MAX = 1000;
/** Not hosted, damaged, session closed: a retry cannot help. */
const PERMANENT_STATUS: ReadonlySet<number> = new Set([404, 409, 410]);

interface SnapshotAnswer {
  readonly status: number;
  /** The last applied entry; 0 for a refusal. */
  readonly index: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

interface Session {
  readonly group: GroupId;
  readonly snapshot: ReturnType<Storage['openSnapshot']>;
  usedAt: number;
}

/** The sending side: `GET /snapshot?group=&session=&cursor=&index=`. */
export class SnapshotSender {
  private readonly storage: Storage;
  private readonly sessions = new Map<string, Session>();
  private readonly sweeper: ReturnType<typeof setInterval>;
  private readonly now: () => number;
  /** When all bytes sent so far are within SEND_BYTES_PER_SECOND. */
  private paidAt = 0;
  /** Number of transfers, for metrics. */
  sent = 0;

  constructor(storage: Storage, now: () => number) {
    this.storage = storage;
    this.now = now;
    this.sweeper = setInterval(() => this.sweep(), 1000).unref();
  }

  /** Number of open sessions. */
  get open(): number {
    return this.sessions.size;
  }

  /**
   * One chunk. Without `session` it opens one, once the state on disk has reached `index`. Headers: x-session, x-meta
   * (SnapshotMeta as JSON), x-next (cursor of the next chunk, absent at the end). Status 404: no such group here; 409: the
   * replica is damaged; 410: the session was closed; 429: too many sessions.
   */
  async answer(group: GroupId, session: string, cursor: string, index = 0): Promise<SnapshotAnswer> {
    if (session === '') await this.reachDurable(group, index);
    const id = session === '' ? this.openSession(group) : session;
    if (typeof id === 'number') return refusal(id);
    const open = this.sessions.get(id);
    if (open === undefined || open.group !== group) return refusal(410);
    open.usedAt = this.now();
    try {
      const { chunk, next } = await open.snapshot.read(cursor, CHUNK_BYTES);
      await this.pace(chunk.length);
      open.usedAt = this.now();
      return { status: 200, index: open.snapshot.meta.index, headers: { 'x-session': id, 'x-meta': JSON.stringify(open.snapshot.meta), ...(next === null ? {} : { 'x-next': next }) }, body: chunk };
    } catch (error) {
      // Closed during the read.
      if (!this.sessions.has(id)) return refusal(410);
      await this.end(id);
      if (error instanceof DamageError) return refusal(409);
      if (error instanceof SnapshotError) return refusal(410);
      throw error;
    }
  }

  /** Waits until the state on disk has reached `index`. False if it takes too long, or the group is not here. */
  async reachDurable(group: GroupId, index: number, waitMs = DURABLE_WAIT_MS): Promise<boolean> {
    const isHosted = (): boolean => this.storage.groups().some((info) => info.group === group && info.damaged === null);
    for (let waited = 0; isHosted(); waited += DURABLE_POLL_MS) {
      if (this.storage.durableApplied(group) >= index) return true;
      if (waited >= waitMs) return false;
      await delay(DURABLE_POLL_MS);
    }
    return false;
  }

  async end(session: string): Promise<void> {
    const open = this.sessions.get(session);
    this.sessions.delete(session);
    await open?.snapshot.close();
  }

  async close(): Promise<void> {
    clearInterval(this.sweeper);
    await Promise.all([...this.sessions.keys()].map((session) => this.end(session)));
  }

  /** Returns the id of the session, or the status of a refusal. */
  private openSession(group: GroupId): string | number {
    if (this.sessions.size >= SESSIONS_MAX) return 429;
    const replica = this.storage.groups().find((info) => info.group === group);
    if (replica === undefined) return 404;
    if (replica.damaged !== null) return 409;
    const session = randomUUID();
    this.sessions.set(session, { group, snapshot: this.storage.openSnapshot(group), usedAt: this.now() });
    this.sent++;
    return session;
  }

  /** Waits until `bytes` more are within the rate. */
  async pace(bytes: number): Promise<void> {
    const now = this.now();
    const waitMs = this.paidAt - now;
    this.paidAt = Math.max(now, this.paidAt) + (bytes * 1000) / SEND_BYTES_PER_SECOND;
    if (waitMs > 1) await delay(waitMs);
  }

  private sweep(): void {
    for (const [session, { usedAt }] of this.sessions) if (this.now() - usedAt > SESSION_IDLE_MS) void this.end(session);
  }
}

function refusal(status: number): SnapshotAnswer {
  return { status, index: 0, headers: {}, body: new Uint8Array() };
}

/** Serves a SnapshotSender to other nodes. */
export function mountSnapshots(app: FastifyInstance, sender: SnapshotSender): void {
  app.get<{ Querystring: Record<string, string | undefined> }>('/snapshot', async (request, reply) => {
    const { group, session = '', cursor = '', index = '0' } = request.query;
    const answer = await sender.answer(Number(group), session, cursor, Number(index));
    return reply.code(answer.status).headers(answer.headers).header('content-type', 'application/octet-stream').send(answer.body);
  });
  app.delete<{ Querystring: Record<string, string | undefined> }>('/snapshot', async (request, reply) => {
    await sender.end(request.query['session'] ?? '');
    return reply.code(204).send();
  });
}

interface SnapshotReceiverOptions {
  readonly storage: Storage;
  /** host:port of a node, or undefined while unknown. */
  readonly address: (node: NodeId) => string | undefined;
  readonly dialer: Pick<PeerDialer, 'connector'>;
  readonly logger: Logger;
}

/** A transfer, and the chunk that it needs next. */
interface Transfer {
  readonly group: GroupId;
  readonly from: NodeId;
  /** An older snapshot is of no use. */
  readonly index: number;
  /** '' until the sender has opened one. */
  session: string;
  cursor: string;
}

interface Chunk {
  readonly body: Uint8Array;
  readonly next: string | null;
  readonly meta: SnapshotMeta;
}

type Done = (error: Error | null, meta: SnapshotMeta | null) => void;

/** The receiving side. */
export class SnapshotReceiver implements SnapshotFetcher {
  private readonly options: SnapshotReceiverOptions;
  private readonly agent: Agent;
  /** Running and queued transfers. They never reject. */
  private readonly transfers = new Map<GroupId, Promise<void>>();
  private readonly queue = new FairQueue({ what: 'snapshots', running: FETCHES_MAX, runningPerClient: FETCHES_MAX, waiting: Infinity, waitingPerClient: Infinity });
  private readonly abort = new AbortController();

  constructor(options: SnapshotReceiverOptions) {
    this.options = options;
    this.agent = new Agent({ connect: options.dialer.connector(CONNECT_MS) });
  }

  /** Queued, not refused, beyond FETCHES_MAX: the leader would retry only after an election timeout. */
  fetch(group: GroupId, from: NodeId, index: number, done: Done): void {
    if (this.transfers.has(group)) return done(new Error(`group ${group} is being fetched`), null);
    if (this.abort.signal.aborted) return done(new Error('the node is closing'), null);
    this.transfers.set(group, this.run({ group, from, index, session: '', cursor: '' }, done));
  }

  /** Raft does not install a finished transfer. */
  discard(group: GroupId): void {
    this.options.storage.discardStaged(group);
  }

  /** Cancels all transfers; resolves when none uses the storage any more. */
  async close(): Promise<void> {
    this.abort.abort(new Error('the node is closing'));
    await Promise.all(this.transfers.values());
    await this.agent.destroy();
  }

  private async run(transfer: Transfer, done: Done): Promise<void> {
    const { group, from } = transfer;
    const { logger } = this.options;
    let meta: SnapshotMeta;
    try {
      meta = await this.queue.run(() => '', () => this.receive(transfer));
    } catch (error) {
      this.transfers.delete(group);
      logger.warn({ type: 'snapshot_failed', group, from, reason: String(error) }, 'snapshot transfer failed, will retry');
      return done(error instanceof Error ? error : new Error(String(error)), null);
    }
    this.transfers.delete(group);
    logger.info({ type: 'snapshot_received', group, from, index: meta.index }, 'snapshot received');
    done(null, meta);
  }

  private async receive(transfer: Transfer): Promise<SnapshotMeta> {
    const { group, from, index } = transfer;
    this.abort.signal.throwIfAborted();
    const staged = this.options.storage.stage(group);
    try {
      for (let damaged = 0; ; ) {
        const { body, next, meta } = await this.fetchChunk(transfer);
        if (meta.index < index) throw new Error(`snapshot of group ${group} ends at ${meta.index}, before ${index}`);
        const damage = await writeChunk(staged, body);
        this.abort.signal.throwIfAborted();
        if (damage !== null) {
          if (++damaged === DAMAGED_MAX) throw damage;
          this.options.logger.warn({ type: 'snapshot_chunk_damaged', group, from }, 'snapshot chunk damaged, will retry');
          continue;
        }
        damaged = 0;
        if (next === null) return await staged.finish(meta);
        transfer.cursor = next;
      }
    } catch (error) {
      await staged.abort();
      throw error;
    } finally {
      this.endSession(transfer);
    }
  }

  /** Best effort: the sender also closes idle sessions. */
  private endSession({ from, session }: Transfer): void {
    const url = this.url(from, { session });
    if (session === '' || url === null || this.abort.signal.aborted) return;
    request(url, { dispatcher: this.agent, method: 'DELETE', headersTimeout: NO_PROGRESS_MS, signal: this.abort.signal }).then(
      (response) => void response.body.dump().catch(() => undefined),
      () => undefined,
    );
  }

  /** Retries until NO_PROGRESS_MS. */
  private async fetchChunk(transfer: Transfer): Promise<Chunk> {
    const { signal } = this.abort;
    const deadline = performance.now() + NO_PROGRESS_MS;
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.tryFetchChunk(transfer);
      } catch (error) {
        const waitMs = Math.min(RETRY_MS * attempt, RETRY_MS_MAX);
        if (error instanceof PermanentError || signal.aborted || performance.now() + waitMs > deadline) throw error;
        await delay(waitMs, undefined, { signal });
      }
    }
  }

  private async tryFetchChunk(transfer: Transfer): Promise<Chunk> {
    const { group, from, session, cursor, index } = transfer;
    const url = this.url(from, { group: String(group), session, cursor, index: String(index) });
    if (url === null) throw new PermanentError(`no address known for node ${from}`);
    const signal = AbortSignal.any([this.abort.signal, AbortSignal.timeout(NO_PROGRESS_MS)]);
    const { statusCode, headers, body } = await request(url, { dispatcher: this.agent, signal });
    const length = Number(headers['content-length'] ?? 0);
    if (statusCode !== 200 || length > CHUNK_BYTES_MAX) {
      await body.dump();
      if (statusCode === 200) throw new PermanentError(`node ${from} sent a chunk of ${length} bytes`);
      throw new (PERMANENT_STATUS.has(statusCode) ? PermanentError : Error)(`node ${from} answered ${statusCode}`);
    }
    // Before the body is read: if that fails, the retry continues this session.
    transfer.session = String(headers['x-session'] ?? '');
    const meta = decodeDocument(Buffer.from(String(headers['x-meta'])), 'x-meta', asSnapshotMeta);
    const next = headers['x-next'];
    return { body: new Uint8Array(await body.arrayBuffer()), next: next === undefined ? null : String(next), meta };
  }

  private url(node: NodeId, query: Record<string, string>): string | null {
    const address = this.options.address(node);
    return address === undefined ? null : `http://${address}/snapshot?${new URLSearchParams(query)}`;
  }
}

/** Returns the error of a chunk that was damaged on its way; nothing of it was written. */
async function writeChunk(staged: StagedSnapshot, chunk: Uint8Array): Promise<DamagedChunkError | null> {
  try {
    await staged.write(chunk);
    return null;
  } catch (error) {
    if (error instanceof DamagedChunkError) return error;
    throw error;
  }
}

/** A retry of the chunk cannot help. */
class PermanentError extends Error {}

const asIds = asList(asCount);
const asSnapshotMeta = asObject<SnapshotMeta>({
  index: asCount,
  term: asCount,
  conf: asObject<ConfState>({ voters: asIds, votersOutgoing: asIds, learners: asIds, learnersNext: asIds, autoLeave: asBoolean }),
});
