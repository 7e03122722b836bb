/**
 * Finds a replica for a read: the one of this node, or else one of another node. Adds messages from the archive, and runs
 * long reads on a worker thread. What a read answers is in replica-reads.ts.
 */
import { ArchivePages, type ArchiveReads } from '../../archiver/index.ts';
import { isVisible, type Rows } from '../contexts/index.ts';
import type { ClientName } from '../base/fair-queue.ts';
import type { Ingest } from '../ingest/index.ts';
import { TooLong, type Machine, type Router } from '../replication/index.ts';
import { DamageError } from '../storage/index.ts';
import { PeerRequests, RequestKind, type PeerNetwork } from '../transport/index.ts';
import { groupOf } from '../base/context-id.ts';
import { ApiError } from '../base/errors.ts';
import { slices } from '../base/time-slices.ts';
import type { LongReads } from './long-reads.ts';
import { type Consistency, type Freshness, type ReadResult, type ReadVerb, type WindowAnswer, contextNotFound } from '../queries/index.ts';
import { OwnWrites } from './own-writes.ts';
import { needsOfRead } from './read-ahead.ts';
import { RenderCache } from './render-cache.ts';
import { read } from './replica-reads.ts';
import { stateOf } from './recall-need.ts';
import { NO_PASSAGES, WindowRecall, type RecallSource } from './window-recall.ts';
import { SearchThreads } from '../ranking/index.ts';

/** Searches for one window. If edits or questions have overtaken them all, it gets no passages. */
const RECALLS_MAX = 3;
/** For internal calls, and for reads that are always short. */
export const NO_CLIENT: ClientName = () => '';

export interface ContextReadsOptions {
  readonly machine: Machine;
  readonly router: Router;
  readonly network: PeerNetwork;
  readonly longReads: LongReads;
  readonly archive: ArchiveReads;
  readonly ingest: Pick<Ingest, 'defaultTable'>;
  readonly timeoutMs: number;
  readonly appliedIndex: (group: number) => number;
}

/** Read sent to a node that hosts the context's group. */
interface ReadRequest {
  readonly id: string;
  readonly verb: ReadVerb;
  readonly consistency: Consistency;
  /** Saves the barrier of a linearizable read on a replica that has this version. */
  readonly afterVersion?: number | undefined;
  /** The client of the node that first received the request (see ClientName). */
  readonly client: string;
}

export type Reads = Pick<ContextReads, 'read'>;

export class ContextReads {
  readonly threads: SearchThreads;
  private readonly cache: RenderCache;
  private readonly recall: WindowRecall;
  private readonly options: ContextReadsOptions;
  private readonly ownWrites: OwnWrites;
  private readonly requests: PeerRequests<ReadRequest, WindowAnswer>;

  constructor(options: ContextReadsOptions) {
    this.options = options;
    this.cache = new RenderCache(options.machine.cache);
    this.ownWrites = new OwnWrites(options.router, options.machine);
    this.threads = new SearchThreads(options.timeoutMs);
    this.recall = new WindowRecall({ ...options, cache: this.cache, threads: this.threads });
    this.requests = new PeerRequests(options.network, RequestKind.read, async (request, timeoutMs) => {
      const answer = await this.readHere(request, timeoutMs, () => request.client);
      if (answer === null) throw new ApiError('raft_unavailable', 'This node no longer hosts the Raft group of this context. Retry.');
      return answer;
    });
  }

  async read(id: string, verb: ReadVerb, freshness: Freshness, client = NO_CLIENT): Promise<WindowAnswer> {
    const { timeoutMs, router } = this.options;
    const deadline = performance.now() + timeoutMs;
    const request: Omit<ReadRequest, 'client'> = typeof freshness === 'string'
      ? { id, verb, consistency: freshness, afterVersion: undefined }
      : { id, verb, consistency: 'linearizable', afterVersion: freshness.afterVersion };
    const group = groupOf(id);
    const answer = freshness === 'stale' || router.readsHere(group) ? await this.readHere(request, timeoutMs, client) : null;
    return answer ?? this.requests.sendToAny(router.hostsOf(group), { ...request, client: client() }, deadline);
  }

  /** The read for the answer of a write. It sees at least all writes of this node that were answered, and needs no barrier. */
  async readAfterWrite(id: string, verb: ReadVerb): Promise<WindowAnswer> {
    const { timeoutMs, router } = this.options;
    const group = groupOf(id);
    const isApplied = router.readsHere(group) && (await this.ownWrites.applied(group, timeoutMs));
    // Every context has the version 0, so only a missing one is confirmed by a barrier.
    const answer = isApplied ? await this.readHere({ id, verb, consistency: 'linearizable', afterVersion: 0 }, timeoutMs, NO_CLIENT) : null;
    return answer ?? this.read(id, verb, 'linearizable');
  }

  /** Whether the replica of this node answers a linearizable read of the context that begins now. */
  readsHere(id: string): boolean {
    return this.options.router.readsHere(groupOf(id));
  }

  /** Whether this node has a replica of the context. */
  isHere(id: string): boolean {
    return this.options.router.hosts(groupOf(id));
  }

  /** Null if this node has no intact replica of the group. */
  private async readHere({ id, verb, consistency, afterVersion }: Omit<ReadRequest, 'client'>, timeoutMs: number, client: ClientName): Promise<WindowAnswer | null> {
    const { router, machine, archive, longReads } = this.options;
    const group = groupOf(id);
    const deadline = performance.now() + timeoutMs;
    if (!router.hosts(group)) return null;
    try {
      const loading = machine.loader.load(id, needsOfRead(id, verb, this.cache));
      if (loading !== null) await loading;
      if (!router.hosts(group)) return null;
      let isFresh = consistency === 'stale' || (afterVersion !== undefined && this.versionOf(id) >= afterVersion);
      if (!isFresh && afterVersion !== undefined) {
        // The missing version is usually that of this node's own write.
        await this.ownWrites.applied(group, timeoutMs);
        if (!router.hosts(group)) return null;
        isFresh = this.versionOf(id) >= afterVersion;
      }
      const barrier = (): Promise<boolean> => router.barrier(group, Math.max(1, deadline - performance.now()));
      if (!isFresh && !(await barrier())) return null;
      const isLongWork = verb.verb === 'slice' || verb.verb === 'piece';
      if (isLongWork) await slices.next(client());
      if (!router.hosts(group)) return null;
      if (!isFresh && afterVersion !== undefined) checkReached(afterVersion, this.versionOf(id));
      const catchUp = async (): Promise<unknown> => consistency !== 'stale' && barrier();
      const access = { cache: this.cache, archive, catchUp, isHere: () => router.hosts(group), deadline, long: { reads: longReads, client } };
      const first = await readThrough(machine.rowsOf(id), id, verb, access);
      const answer = first?.needs === undefined ? first : await this.withPassages(id, { verb, answer: first }, access);
      return answer === null ? null : { ...answer, appliedIndex: consistency === 'stale' ? this.options.appliedIndex(group) : null };
    } catch (error) {
      // This read found the damage. The replica is removed already, and others hold the same rows.
      if (error instanceof DamageError) return null;
      throw error;
    } finally {
      machine.loader.release(id);
    }
  }

  /** Repeats the read of a window with the passages that its answer needs. The answer still has `needs` if the caller must pass the turn's meaning. */
  private async withPassages(id: string, { verb, answer }: { verb: ReadVerb; answer: ReadResult | null }, access: Required<Omit<ReadAccess, 'fetched'>>): Promise<ReadResult | null> {
    if (verb.verb !== 'window' && verb.verb !== 'explain') return answer;
    const rows = this.options.machine.rowsOf(id);
    const fetched = new ArchivePages();
    const source: RecallSource = {
      id,
      client: access.long.client,
      state: () => {
        const header = access.isHere() ? rows.header(id) : undefined;
        return isVisible(header) ? stateOf(header) : null;
      },
      lines: async (query, deadline) => (access.isHere() ? ((await readThrough(rows, id, { verb: 'lines', query }, { ...access, deadline, fetched }))?.body ?? null) : null),
    };
    for (let count = 0; answer?.needs !== undefined; count++) {
      const recalled = count < RECALLS_MAX ? await this.recall.passagesFor(answer.needs, source, verb.query) : { ...NO_PASSAGES, key: '' };
      if (recalled === null) break;
      answer = access.isHere() ? await readThrough(rows, id, { ...verb, query: { ...verb.query, recalled } } as ReadVerb, access) : null;
    }
    return answer;
  }

  /** -1 if this replica has no such context. */
  private versionOf(id: string): number {
    const header = this.options.machine.rowsOf(id).header(id);
    return isVisible(header) ? header.version : -1;
  }
}

function checkReached(expected: number, found: number): void {
  if (found === -1 || found >= expected) return;
  throw new ApiError('conflict', `after_version is ${expected}, but the context is at version ${found}. Pass a version that an answer named.`, { expected, found });
}

interface ReadAccess {
  readonly cache: RenderCache;
  readonly archive: ArchiveReads;
  /** Awaited after a fetch: the archive may have an edit or an erasure that this replica has not applied yet. */
  readonly catchUp?: () => Promise<unknown>;
  /** Whether the rows may still be read. Checked after each wait. */
  readonly isHere: () => boolean;
  /** performance.now() at which the archive must have answered. */
  readonly deadline: number;
  /** Archived messages that earlier reads have fetched. */
  readonly fetched?: ArchivePages;
  /** Runs reads that would block the event loop; absent: all are run here. */
  readonly long?: { readonly reads: LongReads; readonly client: ClientName };
}

/** Runs a read, with messages from the archive; null if the rows may no longer be read here. Throws what `read` throws, and ApiError archive_unavailable. */
export function readThrough(stored: Rows, id: string, verb: ReadVerb, { cache, archive, catchUp, isHere, deadline, long, fetched = new ArchivePages() }: ReadAccess): Promise<ReadResult | null> {
  let isLong = false;
  const attempt = (rows: Rows): ReadResult | null | Promise<ReadResult | null> => {
    if (!isHere()) return null;
    if (long === undefined) return read(rows, id, verb, { fetched, cache });
    try {
      if (!isLong) return read(long.reads.metered(rows, verb), id, verb, { fetched, cache });
    } catch (error) {
      if (!(error instanceof TooLong)) throw error;
      isLong = true;
    }
    return inWorker(rows, long);
  };
  const inWorker = async (rows: Rows, { reads, client }: NonNullable<ReadAccess['long']>): Promise<ReadResult | null> => {
    const answer = await reads.read(rows, { id, verb, fetched, client, deadline }).catch((error: unknown) => {
      if (isHere() && rows.config(id) !== undefined) throw error;
      return null;
    });
    if (!isHere()) return null;
    if (answer === null || rows.config(id) === undefined) throw contextNotFound(id);
    if (verb.verb === 'window' && verb.query.atVersion === null && !answer.notModified && answer.needs === undefined) cache.keepAnswer(id, answer);
    return answer;
  };
  const onMiss = (): void => {
    // Throws if the client has disconnected.
    long?.client();
    // Archived messages cost too, and are not metered.
    isLong ||= verb.verb === 'messages' && verb.query.asItems === true;
  };
  return archive.read(stored, attempt, { context: id, deadline, fetched, onMiss, catchUp, isHere });
}
