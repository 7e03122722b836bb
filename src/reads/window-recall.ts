/** Finds the passages of a window on the replica that reads it. The next question finds the log cached. */
import { nullOn } from '../base/errors.ts';
import type { ClientName } from '../base/fair-queue.ts';
import { slices as timeSlices } from '../base/time-slices.ts';
import type { Ingest } from '../ingest/index.ts';
import type { RenderCache } from './render-cache.ts';
import { type SearchThreads, type LogSlice, bytesOf, shared } from '../ranking/index.ts';
import { decodeLines, turnNameOf } from './recall-need.ts';
import { withoutMeaning, type Meaning, type WindowSelection } from '../queries/index.ts';
import type { LinesQuery, Passages, RecallNeed, Recalled, TurnMeaning } from '../queries/index.ts';

/** The log is read and cached in blocks of so many seqs. */
const BLOCK_SEQS = 256;
const SEARCHED_BYTES_MAX = 64 * 1024 * 1024;
const CACHED_BYTES_MAX = 32 * 1024 * 1024;
/** Of a read's time, for reading the log and for searching it each. */
const TIME_SHARE = 1 / 4;
/** A window without passages is better than none. */
const tolerate = nullOn('archive_unavailable', 'context_lost', 'overloaded');
export const NO_PASSAGES: Passages = { text: '', tokens: 0, seqs: [], isComplete: false };

/** One context on one replica. */
export interface RecallSource {
  readonly id: string;
  readonly client: ClientName;
  /** `stateOf` its header; null if it may no longer be read here. */
  readonly state: () => string | null;
  /** The answer of `linesAnswer`. `deadline`: a performance.now(). */
  readonly lines: (query: LinesQuery, deadline: number) => Promise<Buffer | null>;
}

/** Part of a context's cache entry, for one state of its messages. */
export class CachedLog {
  readonly state: string;
  /** The slices of each block, the newest first. */
  readonly blocks = new Map<number, readonly LogSlice[]>();
  bytes = 0;
  /** Of the newest turn. So its steps get the same passages, even if a bound had ended the search. */
  recalled: Recalled | null = null;

  constructor(state: string) {
    this.state = state;
  }

  get size(): number {
    return this.bytes + 2 * (this.recalled?.text.length ?? 0);
  }
}

interface Options {
  readonly cache: RenderCache;
  readonly threads: SearchThreads;
  readonly ingest: Pick<Ingest, 'defaultTable'>;
  readonly timeoutMs: number;
}

export class WindowRecall {
  readonly #options: Options;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Null if the read wants recall by meaning, and lacks that of this turn. Throws what reads throw. */
  async passagesFor(
    need: RecallNeed,
    source: RecallSource,
    read: Pick<WindowSelection, 'atVersion' | 'meaning'>,
  ): Promise<Recalled | null> {
    const { meaning } = read;
    const { cache } = this.#options;
    const { key, state, atVersion } = need;
    const known = atVersion === null ? cache.log(source.id) : null;
    const log = known instanceof CachedLog && known.state === state ? known : new CachedLog(state);
    const lacksMeaning = meaning !== undefined && log.recalled?.meaning === undefined;
    if (log.recalled?.key === key && !lacksMeaning) return log.recalled;
    if (meaning === 'wanted') return null;
    if (meaning !== undefined && !fitsTurn(meaning, need)) return null;
    const recalled = { ...(await this.#search({ ...need, meaning }, source, log)), key };
    // After an edit, the key tells the read that these are outdated.
    if (atVersion !== null || source.state() !== state) return recalled;
    if (read.atVersion === null) log.recalled = recalled;
    cache.keepLog(source.id, log);
    return recalled;
  }

  async #search(
    need: RecallNeed & { readonly meaning: Meaning | undefined },
    source: RecallSource,
    log: CachedLog,
  ): Promise<Passages> {
    const { threads, ingest, timeoutMs } = this.#options;
    const ms = timeoutMs * TIME_SHARE;
    const { slices, bytes, isAll } = await readLog(need, source, {
      log,
      deadline: performance.now() + ms,
    });
    const { question, shown, meaning, tokens: budgetTokens } = need;
    const table = ingest.defaultTable;
    const input = { question, near: meaning?.near, shown, slices, ms, isAll, budgetTokens, table };
    const found = await threads
      .ask('inWindow', input, { bytes, client: source.client })
      .catch(tolerate);
    for (const [i, slice] of slices.entries()) {
      const index = found?.indexes.get(i);
      if (index === undefined || slice.index !== null) continue;
      slice.index = index;
      log.bytes += bytesOf(index);
    }
    if (found !== null) return { ...found.passages, meaning: meaning?.fields };
    return { ...NO_PASSAGES, meaning: meaning && withoutMeaning('unfinished').fields };
  }
}

/** False if another question has come since the comparison. */
function fitsTurn({ turn }: TurnMeaning, need: RecallNeed): boolean {
  const isOfAnyTurn = turn === null;
  return isOfAnyTurn || turn === turnNameOf(need);
}

interface Reading {
  readonly log: CachedLog;
  readonly deadline: number;
}

/** The newest block first, so that a bound leaves out the oldest. */
async function readLog(need: RecallNeed, source: RecallSource, { log, deadline }: Reading) {
  const slices: LogSlice[] = [];
  let bytes = 0;
  for (let block = Math.floor((need.seq - 2) / BLOCK_SEQS); block >= 0; block--) {
    const fromSeq = block * BLOCK_SEQS + 1;
    const toSeq = Math.min(fromSeq + BLOCK_SEQS, need.seq) - 1;
    const isFull = toSeq - fromSeq + 1 === BLOCK_SEQS;
    const range = { fromSeq, toSeq, atVersion: need.atVersion };
    const cached = isFull ? log.blocks.get(block) : undefined;
    const own =
      cached ??
      (await readBlock(range, source, { deadline, bytesMax: SEARCHED_BYTES_MAX - bytes }));
    if (own === null || source.state() !== need.state) return { slices, bytes, isAll: false };
    const size = own.reduce((sum, { lines }) => sum + lines.length, 0);
    for (const slice of own) slices.push(slice);
    bytes += size;
    if (isFull && !log.blocks.has(block) && log.bytes + size <= CACHED_BYTES_MAX) {
      for (const slice of own) {
        slice.lines = shared(Uint8Array, slice.lines);
        slice.index = null;
      }
      log.blocks.set(block, own);
      log.bytes += size;
    }
  }
  return { slices, bytes, isAll: true };
}

/** Null if it cannot be read within these bounds. */
async function readBlock(
  range: LinesQuery,
  source: RecallSource,
  { deadline, bytesMax }: Record<'deadline' | 'bytesMax', number>,
) {
  const slices: LogSlice[] = [];
  for (let { fromSeq } = range, bytes = 0; fromSeq <= range.toSeq;) {
    if (performance.now() >= deadline || bytes >= bytesMax) return null;
    if (timeSlices.isOver) await timeSlices.next(source.client());
    const body = await source.lines({ ...range, fromSeq }, deadline).catch(tolerate);
    if (body === null) return null;
    const { lines, nextSeq } = decodeLines(body);
    slices.unshift({ lines });
    bytes += lines.length;
    fromSeq = nextSeq;
  }
  return slices;
}
