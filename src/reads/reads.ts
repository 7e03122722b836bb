/**
 * Finds a replica for a read: the one of this node, or else one of another node. Adds messages from the archive, and runs
 * long reads on a worker thread. What a read answers is in replica-reads.ts.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { assertNotLost, ColdMiss, ColdPages, isStillNeeded, type ColdReads } from '../../archiver/index.ts';
import { isVisible, type Rows } from '../contexts/index.ts';
import type { ClientName } from '../base/fair-queue.ts';
import type { Ingest } from '../ingest/index.ts';
import type { Machine, Router } from '../replication/index.ts';
import { DamageError } from '../storage/index.ts';
import { PeerRequests, RequestKind, type PeerNetwork } from '../transport/index.ts';
import { groupOf } from '../base/context-id.ts';
import { ApiError, PERMANENT_SECONDS } from '../base/errors.ts';
import { TooLong, type LongReads } from './long-reads.ts';
import { type Consistency, type Freshness, type ReadResult, type ReadVerb, type WindowAnswer, contextNotFound } from '../queries/index.ts';
import { RenderCache } from './render-cache.ts';
import { read } from './replica-reads.ts';
import { stateOf } from './recall-need.ts';
import { NO_PASSAGES, WindowRecall, type RecallSource } from './window-recall.ts';
import { SearchThreads } from '../ranking/index.ts';

/** Pause before the same messages are fetched again, and how often that happens. */
const REFETCH_MS = 20;
const REFETCHES_MAX = 50;
/** Searches for one window. If edits or questions have overtaken them all, it gets no passages. */
const RECALLS_MAX = 3;

export interface ContextReadsOptions {
  readonly machine: Machine;
  readonly router: Router;
  readonly network: PeerNetwork;
  readonly longReads: LongReads;
  readonly cold: ColdReads;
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

export class ContextReads {
  readonly threads: SearchThreads;
  private readonly cache: RenderCache;
  private readonly recall: WindowRecall;
  private readonly options: ContextReadsOptions;
  private readonly requests: PeerRequests<ReadRequest, WindowAnswer>;
  private sliceTurn: Promise<void> = Promise.resolve();

  constructor(options: ContextReadsOptions) {
    this.options = options;
    this.cache = new RenderCache(options.machine.cache);
    this.threads = new SearchThreads(options.timeoutMs);
    this.recall = new WindowRecall({ ...options, cache: this.cache, threads: this.threads });
    this.requests = new PeerRequests(options.network, RequestKind.read, async (request, timeoutMs) => {
      const answer = await this.readHere(request, timeoutMs, () => request.client);
      if (answer === null) throw new ApiError('raft_unavailable', 'This node no longer hosts the Raft group of this context. Retry.');
      return answer;
    });
  }

  async read(id: string, verb: ReadVerb, freshness: Freshness, client: ClientName): Promise<WindowAnswer> {
    const { timeoutMs, router } = this.options;
    const deadline = performance.now() + timeoutMs;
    const request: Omit<ReadRequest, 'client'> = typeof freshness === 'string'
      ? { id, verb, consistency: freshness, afterVersion: undefined }
      : { id, verb, consistency: 'linearizable', afterVersion: freshness.afterVersion };
    const answer = await this.readHere(request, timeoutMs, client);
    return answer ?? this.requests.sendToAny(router.hostsOf(groupOf(id)), { ...request, client: client() }, deadline);
  }

  /** Null if this node has no intact replica of the group. */
  private async readHere({ id, verb, consistency, afterVersion }: Omit<ReadRequest, 'client'>, timeoutMs: number, client: ClientName): Promise<WindowAnswer | null> {
    const { router, machine, cold, longReads } = this.options;
    const group = groupOf(id);
    const deadline = performance.now() + timeoutMs;
    if (!router.hosts(group)) return null;
    try {
      const isFresh = consistency === 'stale' || (afterVersion !== undefined && this.versionOf(id) >= afterVersion);
      if (!isFresh && !(await router.barrier(group, timeoutMs))) return null;
      if (verb.verb === 'slice') await this.nextSlice();
      if (!router.hosts(group)) return null;
      if (!isFresh && afterVersion !== undefined) checkReached(afterVersion, this.versionOf(id));
      const catchUp = async (): Promise<unknown> => consistency !== 'stale' && router.barrier(group, Math.max(1, deadline - performance.now()));
      const access = { cache: this.cache, cold, catchUp, isHere: () => router.hosts(group), deadline, long: { reads: longReads, client } };
      const first = await readThrough(machine.rowsOf(id), id, verb, access);
      const answer = first?.needs === undefined ? first : await this.withPassages(id, { verb, answer: first }, access);
      return answer === null ? null : { ...answer, appliedIndex: consistency === 'stale' ? this.options.appliedIndex(group) : null };
    } catch (error) {
      // This read found the damage. The replica is removed already, and others hold the same rows.
      if (error instanceof DamageError) return null;
      throw error;
    }
  }

  /** Repeats the read of a window with the passages that its answer needs. */
  private async withPassages(id: string, { verb, answer }: { verb: ReadVerb; answer: ReadResult | null }, access: Required<Omit<ReadAccess, 'fetched'>>): Promise<ReadResult | null> {
    if (verb.verb !== 'window' && verb.verb !== 'explain') return answer;
    const rows = this.options.machine.rowsOf(id);
    const fetched = new ColdPages();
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
      const recalled = count < RECALLS_MAX ? await this.recall.passagesFor(answer.needs, source, { isPresent: verb.query.atVersion === null }) : { ...NO_PASSAGES, key: '' };
      answer = access.isHere() ? await readThrough(rows, id, { ...verb, query: { ...verb.query, recalled } } as ReadVerb, access) : null;
    }
    return answer;
  }

  /** -1 if this replica has no such context. */
  private versionOf(id: string): number {
    const header = this.options.machine.rowsOf(id).header(id);
    return isVisible(header) ? header.version : -1;
  }

  /** Allows one slice in each turn of the event loop, whatever the number of exports. */
  private nextSlice(): Promise<void> {
    this.sliceTurn = this.sliceTurn.then(() => new Promise((resolve) => setImmediate(resolve)));
    return this.sliceTurn;
  }
}

function checkReached(expected: number, found: number): void {
  if (found === -1 || found >= expected) return;
  throw new ApiError('conflict', `after_version is ${expected}, but the context is at version ${found}. Pass a version that an answer named.`, { expected, found });
}

interface ReadAccess {
  readonly cache: RenderCache;
  readonly cold: ColdReads;
  /** Awaited after a fetch: the archive may have an edit or an erasure that this replica has not applied yet. */
  readonly catchUp?: () => Promise<unknown>;
  /** Whether the rows may still be read. Checked after each wait. */
  readonly isHere: () => boolean;
  /** performance.now() at which the archive must have answered. */
  readonly deadline: number;
  /** Archived messages that earlier reads have fetched. */
  readonly fetched?: ColdPages;
  /** Runs reads that would block the event loop; absent: all are run here. */
  readonly long?: { readonly reads: LongReads; readonly client: ClientName };
}

/** Runs a read, with messages from the archive; null if the rows may no longer be read here. Throws what `read` throws, and ApiError archive_unavailable. */
export async function readThrough(stored: Rows, id: string, verb: ReadVerb, { cache, cold, catchUp, isHere, deadline, long, fetched = new ColdPages() }: ReadAccess): Promise<ReadResult | null> {
  const rows = fetched.over(stored);
  let isLong = false;
  let missed = '';
  let refetches = 0;
  for (;;) {
    try {
      if (long === undefined) return read(rows, id, verb, { fetched, cache });
      if (!isLong) return read(long.reads.metered(rows, verb), id, verb, { fetched, cache });
      const answer = await long.reads.read(rows, { id, verb, fetched, client: long.client, deadline });
      if (!isHere()) return null;
      if (answer === null || rows.config(id) === undefined) throw contextNotFound(id);
      if (verb.verb === 'window' && verb.query.atVersion === null && !answer.notModified && answer.needs === undefined) cache.keepAnswer(id, answer);
      return answer;
    } catch (error) {
      if (error instanceof TooLong) {
        isLong = true;
        continue;
      }
      if (isLong && !isHere()) return null;
      if (isLong && rows.config(id) === undefined) throw contextNotFound(id);
      if (!(error instanceof ColdMiss)) throw error;
      assertNotLost(stored, id, error.need);
      // Throws if the client has disconnected.
      long?.client();
      const need = JSON.stringify(error.need);
      // The archive may have an edit that this replica is about to apply.
      if (need !== missed) refetches = 0;
      else if (++refetches <= REFETCHES_MAX) await sleep(REFETCH_MS);
      else throw new ApiError('archive_unavailable', 'The archive has another content of a message than this replica expects. Restore Postgres and the cluster from the same backup.', {}, PERMANENT_SECONDS);
      missed = need;
      // Archived messages cost too, and are not metered.
      isLong ||= verb.verb === 'messages' && verb.query.asItems === true;
      const failure = await cold.fetch(id, error.need, fetched, deadline - performance.now());
      // An image never changes.
      if (failure === null && error.need.what !== 'image') await catchUp?.();
      if (!isHere()) return null;
      // If the context was purged meanwhile, the next round answers context_not_found.
      if (failure !== null && isStillNeeded(rows, id, error.need)) throw new ApiError(failure.code, failure.message, {}, failure.retryAfterSeconds);
    }
  }
}
