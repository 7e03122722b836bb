/**
 * Makes the pieces of a summary from a request whose history differs from the log. The log's window
 * still decides when a summary is due, and how many answers it leaves out:
 *
 *   log       Q1 A1 Q2 A2 Q3 A3 | Q4 A4 Q5     a summary is due up to the bar
 *   request   Q1 A1       Q3 A3 | Q4 A4 Q5     so it is made of Q1 A1 Q3 A3
 *
 * If the request still begins with the text that an earlier summary was made of, the job extends
 * the newest such summary. Otherwise it summarises from the first message.
 * Only the last piece is stored, because the others end at no point of the log.
 */
import { nullOn } from '../../base/errors.ts';
import { hasResults, isAnswer } from '../../messages/tool-parts.ts';
import { isBefore, RESTART } from '../../contexts/index.ts';
import { transcriptOf, type ItemMessage } from '../../providers/index.ts';
import {
  headOf,
  SUMMARY_SOURCE,
  type Piece,
  type SourcedSummary,
  type SummaryGoal,
} from '../../reads/index.ts';
import type { StoredMessage } from '../../service/index.ts';
import { roughTokens } from '../rough-tokens.ts';
import type { PieceSource, Store } from './piece-source.ts';
import { textOf, type SentHistory } from './sent-history.ts';
import { CLIENT } from './summary-calls.ts';

/** Most characters for each token of a piece. Denser text makes the piece shorter. */
const CHARS_PER_TOKEN = 4;
/** The log's newest messages that are read for their dates and ids. */
const READ_MAX = 1000;

export interface SentRequest {
  readonly history: SentHistory;
  /** The characters of the history that may be summarised. The program keeps changing the rest. */
  readonly stableChars: number;
  /** The context's version and last seq after the request's question was stored. */
  readonly version: number;
  readonly lastSeq: number;
  /** The size of the request's messages, with their files. */
  readonly bytes: number;
}

interface KnownMessages {
  /** The times of the log's messages, by their texts. A repeated text has none. */
  readonly dates: Map<string, string | undefined>;
  readonly items: Map<string | undefined, StoredMessage>;
}

/** The work that passes from one request of a context to the next. */
interface Progress {
  /** The summary after the pieces so far. */
  unfinished?: SourcedSummary | undefined;
  /** The version of the request whose summary the store has refused. */
  refusedVersion?: number;
}

export class RequestPieces implements PieceSource {
  readonly request: SentRequest;
  readonly #store: Store;
  readonly #context: string;
  readonly #progress: Progress;
  /** The range of the log that the last piece was read for. */
  #range: Pick<SummaryGoal, 'from' | 'to'> | undefined;
  /** The summary that the last piece extends. */
  #base: SourcedSummary | undefined;
  #log: Promise<KnownMessages> | undefined;

  /** `earlier`: the pieces of an older request, whose work this one may continue. */
  constructor(
    { store, context }: { readonly store: Store; readonly context: string },
    request: SentRequest,
    earlier?: RequestPieces,
  ) {
    this.request = request;
    this.#store = store;
    this.#context = context;
    this.#progress = earlier === undefined ? {} : earlier.#progress;
  }

  /** Reads the settings through the store, because this node may have no replica of the context. */
  async config() {
    return (await this.#store.settings(this.#context))?.config;
  }

  async read(tokens: number): Promise<Piece | null> {
    const { history, stableChars, version, lastSeq } = this.request;
    if (this.#progress.refusedVersion === version) return null;
    const query = { readsReceipts: true, request: { version, lastSeq } };
    const stored = await this.#store.summaries.stored(this.#context, query, {
      freshness: 'linearizable',
      client: CLIENT,
    });
    if (stored.goal === undefined) return null;
    const { shown, next, goal } = stored;
    const newest = next ?? shown;
    const base = this.#longestValid([this.#progress.unfinished, next, shown]);
    const start = base?.chars ?? 0;
    const wanted = Math.min(stableChars, history.stepEnd(goal.laterAnswers));
    const end = Math.max(start, history.offsets.findLast((offset) => offset <= wanted) ?? 0);
    const isDue = isBefore(goal.from, goal.to);
    if (end === 0 || (end === start && base === newest && !isDue)) return null;
    const keepsNewest = newest === undefined || history.startsWith(newest.source);
    const { transcript, to, count } = await this.#stretch({ start, end }, tokens);
    this.#base = base;
    this.#range = { from: isDue && keepsNewest ? goal.from : RESTART, to: goal.to };
    const { instructions, hasOwnInstructions, summaryTokens, model, incarnation } = goal;
    const earlier = base ? [{ role: 'user', parts: [], token_count: base.tokens }] : [];
    const added = Array.from({ length: count }, () => ({ seq: 0, role: 'user', parts: [] }));
    return {
      range: { version, from: pointAt(start), to: pointAt(to), isLast: to === end, incarnation },
      messages: [...earlier, ...added],
      tokens: tokensOf(transcript),
      summary: base?.text ?? '',
      transcript,
      hasFiles: false,
      instructions,
      hasOwnInstructions,
      summaryTokens,
      model,
    };
  }

  async store(piece: Piece, text: string): Promise<void> {
    const { summaries } = this.#store;
    const { offset: chars } = piece.range.to;
    const source = this.request.history.prefix(Math.max(chars, this.#base?.source?.chars ?? 0));
    if (!piece.range.isLast) {
      const tokens = await summaries.count(this.#context, piece, text, CLIENT);
      this.#progress.unfinished = { text, tokens, isOfRequest: true, source, chars };
      return;
    }
    const range = { ...piece.range, ...this.#range };
    const metadata = { [SUMMARY_SOURCE]: { ...source, covered: chars } };
    const isStored = await summaries.store(
      this.#context,
      { ...piece, range, metadata },
      text,
      CLIENT,
    );
    this.#progress.unfinished = undefined;
    // Another summary or an edit came first. The next request tells whether one is still needed.
    if (!isStored) this.#progress.refusedVersion = this.request.version;
  }

  #longestValid(summaries: readonly (SourcedSummary | undefined)[]): SourcedSummary | undefined {
    const known = summaries.filter((summary) => summary !== undefined);
    const valid = known.filter(({ source }) => this.request.history.startsWith(source));
    return valid.toSorted((a, b) => b.chars - a.chars)[0];
  }

  /** Takes whole messages while they fit, and splits only one that exceeds a piece by itself. */
  async #stretch({ start, end }: Record<'start' | 'end', number>, tokens: number) {
    const { text, offsets, messages } = this.request.history;
    let head = text.slice(start, Math.min(end, start + CHARS_PER_TOKEN * tokens));
    head = headOf(head, Math.ceil(head.length * Math.min(1, tokens / tokensOf(head))));
    const limit = Math.min(end, start + Math.max(1, head.length));
    const first = offsets.findLastIndex((offset) => offset <= start);
    let last = offsets.findLastIndex((offset) => offset <= limit);
    if (offsets[first] !== start || last === first) {
      const to = Math.min(limit, offsets[first + 1] ?? limit);
      // Only the first line of a message is unindented.
      const indent = offsets[first] === start || start === to ? '' : '  …';
      return { transcript: indent + text.slice(start, to).trimEnd(), to, count: 1 };
    }
    // A piece that can end before a call does not end between it and its results.
    const unit = messages.findLastIndex((_, i) => i <= last && startsUnit(messages, i));
    if (limit < end && unit > first) last = unit;
    const taken = await this.#completed(first, last);
    return { transcript: transcriptOf(taken), to: offsets[last] ?? end, count: last - first };
  }

  /**
   * The messages from `first` up to `last`, completed from the log. An `item_reference` gets its
   * content. Each message gets its stored date, or else that of the next message that has one.
   */
  async #completed(first: number, last: number) {
    const { text, offsets, messages } = this.request.history;
    const { dates, items } = await (this.#log ??= this.#readLog());
    let date: string | undefined;
    const newestFirst = [...messages.entries()].slice(first, last).toReversed();
    const completed = newestFirst.map(([i, message]) => {
      const isReference = message.parts[0]?.['type'] === 'item_reference';
      const item = isReference ? items.get(message.id) : undefined;
      date = item?.inserted_at ?? dates.get(text.slice(offsets[i], offsets[i + 1])) ?? date;
      const { role, parts } = item ?? message;
      return { role, parts, inserted_at: date };
    });
    return completed.toReversed();
  }

  async #readLog(): Promise<KnownMessages> {
    const range = { toSeq: this.request.lastSeq, limit: READ_MAX, files: 'links' } as const;
    const page = await this.#store.typed
      .tail(this.#context, range, { freshness: 'linearizable', client: CLIENT })
      .catch(nullOn('payload_too_large', 'archive_unavailable', 'context_lost'));
    const known: KnownMessages = { dates: new Map(), items: new Map() };
    for (const message of page?.messages ?? []) {
      const text = textOf(message);
      known.dates.set(text, known.dates.has(text) ? undefined : message.inserted_at);
      if (message.id !== undefined) known.items.set(message.id, message);
    }
    return known;
  }
}

function startsUnit(messages: readonly ItemMessage[], i: number): boolean {
  return !hasResults(messages[i]) && !(isAnswer(messages[i]) && isAnswer(messages[i - 1]));
}

/** A position in a piece's range. Here it is a character offset into the request's history. */
function pointAt(offset: number) {
  return { seq: 0, part: 0, offset };
}

function tokensOf(text: string): number {
  return Math.max(1, roughTokens(Buffer.from(text)));
}
