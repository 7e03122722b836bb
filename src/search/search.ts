/** GET /v1/search: full text of the archive, as pages of JSON. */
import type { ConfirmHits, SearchHit, SearchQuery } from '../../archiver/index.ts';
import { plainId } from '../contexts/index.ts';
import { FairQueue, type ClientName } from '../base/fair-queue.ts';
import { ApiError } from '../base/errors.ts';
import { phrasesIn } from '../messages/phrases.ts';
import { readCursor, writeCursor, timestamp, toJson } from '../queries/index.ts';
import { withoutWords } from '../ranking/index.ts';
import { confirmHits, type HitReads } from './confirm-hits.ts';

/** Searches that this node runs at a time, and those of one client. */
const SEARCHES_AT_ONCE_MAX = 2;
const SEARCHES_PER_CLIENT_MAX = 1;
const SEARCHES_WAITING_MAX = 64;
const SEARCHES_WAITING_PER_CLIENT_MAX = 16;
const PHRASES_MAX = 16;

interface SearchRequest extends Pick<SearchQuery, 'prefix' | 'patterns' | 'metadata' | 'limit' | 'range'> {
  /** Words and "phrases" as the client sent them. */
  readonly text: string;
  readonly cursor: string | null;
}

type Place = Omit<SearchHit, 'snippet'>;

export class Search {
  private readonly archive: { find(query: SearchQuery, confirm?: ConfirmHits): Promise<readonly SearchHit[]> } | null;
  private readonly nodes: HitReads | undefined;
  private readonly queue: FairQueue;

  /**
   * `archive` null: this node has none. Searches can be slow, so they leave one of several `connections` to other reads.
   * Without `nodes`, only an archive that is up to date is searched.
   */
  constructor(archive: Search['archive'], connections = Infinity, nodes?: HitReads) {
    this.archive = archive;
    this.nodes = nodes;
    this.queue = new FairQueue({
      what: 'searches',
      running: Math.max(1, Math.min(SEARCHES_AT_ONCE_MAX, connections - 1)),
      runningPerClient: SEARCHES_PER_CLIENT_MAX,
      waiting: SEARCHES_WAITING_MAX,
      waitingPerClient: SEARCHES_WAITING_PER_CLIENT_MAX,
    });
  }

  /** The answer's body. Throws ApiError archive_off, archive_unavailable, overloaded, and invalid_request for a wrong query. */
  async page({ text, prefix, patterns, metadata, limit, cursor, range }: SearchRequest, client: ClientName = () => ''): Promise<Buffer> {
    const { archive, nodes } = this;
    if (archive === null) throw new ApiError('archive_off', 'Searches read the archive, which is off. Set FASTPACA_ARCHIVER_ENABLED and DATABASE_URL on every node, or use /v1/search/recent.');
    const phrases = phrasesOf(text);
    const query = [text, metadata, ...(prefix === '' ? [] : [prefix]), ...(range === undefined ? [] : [range])];
    const after = cursor === null ? null : readCursor(cursor, query, isPlace);
    const confirm: ConfirmHits | undefined = nodes && ((hits) => confirmHits(hits, { reads: nodes.reads, timeoutMs: nodes.timeoutMs, metadata, client }));
    // One more tells whether there is a next page.
    const answer = await this.queue.run(client, () => archive.find({ phrases, prefix, patterns, metadata, range, after, limit: limit + 1 }, confirm));
    const results = answer.slice(0, limit);
    const last = answer.length > limit ? results.at(-1) : undefined;
    return toJson({
      results: results.map(({ context, seq, snippet, insertedAt, score }) => ({ context: plainId(context), seq, snippet, inserted_at: timestamp(insertedAt), score })),
      next_cursor: last === undefined ? null : writeCursor({ context: last.context, seq: last.seq, score: last.score, insertedAt: last.insertedAt }, query),
    });
  }
}

/** Throws ApiError invalid_request. */
export function phrasesOf(text: string): string[] {
  const phrases = phrasesIn(text);
  if (phrases.length === 0) throw withoutWords();
  if (phrases.length > PHRASES_MAX) throw new ApiError('invalid_request', `q has ${phrases.length} words and phrases; the limit is ${PHRASES_MAX}.`, { path: 'q' });
  return phrases;
}

function isPlace(value: unknown): value is Place {
  const { context, seq, score, insertedAt } = Object(value) as Record<keyof Place, unknown>;
  return typeof context === 'string' && Number.isSafeInteger(seq) && typeof score === 'number' && Number.isSafeInteger(insertedAt);
}
