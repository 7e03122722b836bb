/** GET /v1/recall and /v1/recall/read: finds the contexts of a scope, and scans them. */
import { availableParallelism } from 'node:os';
import { ApiError, nullOn } from '../../../base/errors.ts';
import { inTurns } from '../../../base/in-turns.ts';
import { plainId, quotedId, storedId, storedTerms, tenantOf } from '../../../contexts/index.ts';
import { FairQueue, type ClientName } from '../../../base/fair-queue.ts';
import type { Ingest } from '../../../ingest/index.ts';
import type { Listing } from '../../listing.ts';
import type { Consistency, ReadAnswer, TimeRange } from '../../queries.ts';
import { decodeSettings, decodeSlice } from '../../replica-reads.ts';
import { freshnessAfter, scanOf, SPAN_MAX, type LogInfo, type Scanner } from '../scan.ts';
import { Feed } from './feed.ts';
import { Turns } from './turns.ts';

/** A recall is incomplete after these contexts or bytes, or after these shares of its timeout. */
const CONTEXTS_MAX = 10_000;
const BYTES_MAX = 64 * 1024 * 1024;
const LISTING_SHARE = 1 / 4;
const SCAN_SHARE = 1 / 2;
/** A model often recalls again. More would evict the state of active contexts from the cache. */
const CACHED_BYTES_MAX = 16 * 1024 * 1024;
/** A burst of calls takes seconds on one thread, and a late answer is better than none. */
const WAIT_TIMEOUTS = 3;
const PAGE_CONTEXTS = 1000;
const CONTEXTS_AT_ONCE = 4;
/** Recalls can keep two cores busy: those of the event loop and of the search thread. */
const CORES_USED = 2;
/** Null for a context that was deleted, and perhaps created again. */
const skipGone = nullOn('context_not_found', 'context_tombstoned', 'conflict');

/** In stored forms. No context is in two prefixes or ids. */
export interface Scope {
  readonly prefixes: readonly string[];
  readonly ids: readonly string[];
  /** Metadata terms, all of which a context must have. */
  readonly terms: readonly string[];
  /** The one context of the scope, if the caller has named it. */
  readonly context: string | null;
}

interface Query {
  readonly scope: Scope;
  readonly range: TimeRange;
  readonly budgetTokens: number;
  readonly consistency: Consistency;
}

interface Call extends Query {
  readonly client: ClientName;
}

interface RecallOptions {
  readonly scanner: Scanner;
  readonly listing: Pick<Listing, 'page'>;
  readonly ingest: Pick<Ingest, 'defaultTable'>;
}

/** A context's JSON. */
interface Listed extends LogInfo {
  readonly id: string;
  readonly status: string;
  readonly updated_at: string;
}

/** A context of a scope. `id` is the stored one. */
interface Member extends LogInfo {
  readonly id: string;
  readonly updatedAt: number;
}

export class Recall {
  readonly #options: RecallOptions;
  /** Bounds the memory of the thread, which holds the texts of each running recall. */
  readonly #queue = new FairQueue({
    what: 'recalls',
    running: 4,
    runningPerClient: 2,
    waiting: 1024,
    waitingPerClient: 256,
  });
  readonly #turns = availableParallelism() > CORES_USED ? null : new Turns();
  #started = 0;

  constructor(options: RecallOptions) {
    this.#options = options;
  }

  /** Throws what listings and reads throw, and ApiError invalid_request and overloaded. */
  async recall(
    { question, withMatches }: { question: string; withMatches: boolean },
    query: Query,
    client: ClientName,
  ): Promise<ReadAnswer> {
    const { scanner, ingest } = this.#options;
    const recall = this.#started++;
    const call = { ...query, client };
    const leave = await this.#queue.enterWithin(scanner.timeoutMs * WAIT_TIMEOUTS, client);
    const endTurn = await this.#turns?.take();
    try {
      await scanner.ask('open', { recall, question });
      const { members, isAll } = await this.#members(call);
      const { contexts, complete } = await this.#scan(recall, members, call);
      const body = await scanner.ask('answer', {
        recall,
        searched: { contexts, complete: complete && isAll },
        withMatches,
        hasRange: (query.range.since ?? query.range.until) !== null,
        table: ingest.defaultTable,
        budgetTokens: query.budgetTokens,
      });
      return { body: Buffer.from(body), appliedIndex: null };
    } finally {
      endTurn?.();
      leave();
      // A thread that has crashed holds nothing.
      scanner.ask('close', recall).catch(() => undefined);
    }
  }

  /** Throws what reads throw; ApiError context_not_found also for a context outside the scope. */
  async read(
    { id, fromSeq, offset }: { id: string; fromSeq: number; offset: number },
    query: Query,
    client: ClientName,
  ): Promise<ReadAnswer> {
    const { scanner, ingest } = this.#options;
    const { range, budgetTokens, consistency } = query;
    const member = await this.#member(id, { ...query, client }).catch(skipGone);
    if (member === null) throw notInScope(id);
    const freshness = freshnessAfter(member, consistency);
    const slice = { fromSeq, toSeq: null, afterVersion: null, lastSeq: null };
    const answer = await scanner.reads.read(id, { verb: 'slice', query: slice }, freshness, client);
    const body = await scanner.ask('read', {
      ...decodeSlice(answer.body),
      context: plainId(id),
      fromSeq,
      offset,
      range,
      table: ingest.defaultTable,
      budgetTokens,
    });
    return { body: Buffer.from(body), appliedIndex: null };
  }

  /** The newest context first, so that a bound leaves out the oldest. */
  async #scan(
    recall: number,
    members: readonly Member[],
    { range, consistency, client }: Call,
  ): Promise<{ contexts: number; complete: boolean }> {
    const { scanner } = this.#options;
    const searched = { contexts: 0, complete: true };
    const stopAt = performance.now() + scanner.timeoutMs * SCAN_SHARE;
    const feed = new Feed(scanner, recall, range);
    let hasFailed = false;
    const search = async (member: Member): Promise<void> => {
      const scan = scanOf(member, {
        id: member.id,
        freshness: consistency,
        client,
        span: SPAN_MAX,
      });
      const start = scan.toSeq;
      while (scan.toSeq > 0 && !hasFailed) {
        // Throws if the client has disconnected.
        client();
        if (feed.bytes >= BYTES_MAX || (feed.bytes > 0 && performance.now() >= stopAt)) break;
        scan.isCached = feed.bytes < CACHED_BYTES_MAX;
        await scanner.step(scan, (lines) => feed.add(plainId(member.id), lines));
      }
      if (scan.toSeq > 0) searched.complete = false;
      if (scan.toSeq === 0 || scan.toSeq < start) searched.contexts++;
    };
    // A context that last changed before the range has no message in it.
    const due = members.filter(({ updatedAt }) => updatedAt >= (range.since ?? 0));
    const newestFirst = due.toSorted((a, b) => b.updatedAt - a.updatedAt);
    await inTurns(newestFirst, CONTEXTS_AT_ONCE, async (member) => {
      await search(member).catch(skipGone);
    }).finally(() => (hasFailed = true));
    await feed.end();
    return searched;
  }

  /** By id, since the listing by time knows only the contexts that changed last in the cluster. */
  async #members(call: Call): Promise<{ members: Member[]; isAll: boolean }> {
    const { scope, consistency, client } = call;
    if (scope.context !== null) {
      return { members: [await this.#member(scope.context, call)], isAll: true };
    }
    const named = await Promise.all(scope.ids.map((id) => this.#member(id, call).catch(skipGone)));
    const members = named.filter((member) => member !== null);
    const { terms } = scope;
    const stopAt = performance.now() + this.#options.scanner.timeoutMs * LISTING_SHARE;
    for (const prefix of scope.prefixes) {
      const selection = { prefix, terms, status: 'active', order: 'id', descending: true } as const;
      let cursor: string | null = null;
      do {
        const isSpent = members.length >= CONTEXTS_MAX || performance.now() >= stopAt;
        if (isSpent) return { members, isAll: false };
        const query = { ...selection, cursor, limit: PAGE_CONTEXTS, lastMessage: false };
        const body = await this.#options.listing.page(query, consistency, client);
        const page = JSON.parse(body.toString()) as {
          contexts: Listed[];
          next_cursor: string | null;
        };
        members.push(...page.contexts.map((one) => memberOf(one, tenantOf(prefix))));
        cursor = page.next_cursor;
      } while (cursor !== null);
    }
    return { members, isAll: true };
  }

  /** Throws ApiError context_not_found, also outside the scope, and context_tombstoned. */
  async #member(id: string, { scope, consistency, client }: Call): Promise<Member> {
    const { reads } = this.#options.scanner;
    const isCovered = scope.ids.includes(id) || scope.prefixes.some((one) => id.startsWith(one));
    if (!isCovered || id !== (scope.context ?? id)) throw notInScope(id);
    if (scope.terms.length > 0) {
      const { body } = await reads.read(id, { verb: 'settings' }, consistency, client);
      const terms = storedTerms(tenantOf(id), decodeSettings(body).config.metadataText);
      if (!scope.terms.every((term) => terms.has(term))) throw notInScope(id);
    }
    const { body } = await reads.read(id, { verb: 'get' }, consistency, client);
    const listed = JSON.parse(body.toString()) as Listed;
    if (listed.status === 'active') return memberOf(listed, tenantOf(id));
    const message = `Context ${quotedId(id)} is deleted. Undelete it to recall from it.`;
    throw new ApiError('context_tombstoned', message);
  }
}

function memberOf(listed: Listed, tenant: string): Member {
  const { version, last_seq, message_count } = listed;
  return {
    id: storedId(tenant, listed.id),
    version,
    last_seq,
    message_count,
    updatedAt: Date.parse(listed.updated_at),
  };
}

function notInScope(id: string): ApiError {
  return new ApiError('context_not_found', `There is no context ${quotedId(id)} in this scope.`);
}
