/**
 * A window read into memory: its messages in order, and its units (calls with all their results, or a message alone), which a
 * limit drops whole (unit-set.ts). Cuts and answers read windows; an append that merely adds does not.
 */
import { MessageHeads } from '../records/apply-caches.ts';
import type { Span } from '../../base/json.ts';
import { decodeMessageHead, decodeMessageRow, rowLinks } from '../records/message.ts';
import type { Link, MessageRow, Place } from '../records/message.ts';
import { messageAt, Removals } from '../records/past-messages.ts';
import { forEachSeq, type SeqRanges } from '../../base/seq-ranges.ts';
import type { Rows } from '../records/tables.ts';
import { answersKey, decodeAnswers } from '../records/tool-calls.ts';
import { liveRanges, replacementPlaces } from '../records/window-state.ts';
import type { WindowState } from '../records/window-state.ts';

/** A tool result that is shown shorter (shrink-results.ts). */
export interface ShrunkResult {
  readonly index: number;
  readonly rule: 'mask' | 'max_result_tokens' | 'budget';
  /** The member with the output, and its value within the text of all parts. */
  readonly field: string;
  readonly output: Span;
  /** Counted tokens of the output as stored, and as shown. */
  readonly tokens: number;
  readonly tokensShown: number;
}

export const NONE_SHRUNK: readonly ShrunkResult[] = [];

/** Shorter texts stay in memory with their heads: copying the head would cost more. */
const TEXT_BYTES_KEPT = 512;

/** One message of the window. */
export class WindowItem {
  readonly place: Place;
  readonly row: MessageRow;
  readonly links: readonly Link[];
  /** Index of the first item of its unit, which names the unit. */
  unit: number;
  /** Counted tokens as the message is shown. */
  tokens: number;
  /** Indices of the parts that are shown; null: all of them. */
  kept: readonly number[] | null = null;
  /** Tool results that are shown shorter. */
  shrunk = NONE_SHRUNK;
  /** First steps that are not shown (floor.ts). */
  stepsLeft = 0;
  /** As in Reduced (window-state.ts). */
  resultTokensMax = 0;
  /** skip_parts left nothing of it. */
  hidden = false;
  /** It must leave the window whatever the limits are, e.g. with the late result of a call that left before. */
  gone = false;

  constructor(place: Place, row: MessageRow, unit: number) {
    this.place = place;
    this.row = row;
    this.links = rowLinks(row);
    this.unit = unit;
    this.tokens = row.tokens;
  }

  copy(): WindowItem {
    return Object.assign(new WindowItem(this.place, this.row, this.unit), this);
  }
}

type RowReader = Pick<Rows, 'get'>;

export interface RowSourceOptions {
  /** Rows may come without their texts, from this cache. */
  readonly heads?: MessageHeads | undefined;
  readonly bytesMax?: number;
  /** Messages are read as they were at this version; absent: as they are. */
  readonly version?: number;
}

/** Reads message rows and counts them. */
export class RowSource {
  /** Rows that the window names and storage no longer has, or that lie beyond bytesMax. */
  missing = 0;
  #bytes = 0;
  readonly #rows: RowReader;
  readonly #context: string;
  readonly #heads: MessageHeads | undefined;
  readonly #bytesMax: number;
  readonly #version: number;

  constructor(rows: RowReader, context: string, { heads, bytesMax = Number.MAX_SAFE_INTEGER, version = Number.MAX_SAFE_INTEGER }: RowSourceOptions = {}) {
    this.#version = version;
    this.#rows = rows;
    this.#context = context;
    this.#heads = heads;
    this.#bytesMax = bytesMax;
  }

  /** A source whose rows have their texts. */
  withTexts(): RowSource {
    return new RowSource(this.#rows, this.#context, { bytesMax: this.#bytesMax, version: this.#version });
  }

  /** More than bytesMax was read: from then on every message is null. */
  get exhausted(): boolean {
    return this.#bytes > this.#bytesMax;
  }

  message(place: Place): MessageRow | null {
    const head = this.#heads?.get(place);
    if (head !== undefined) return decodeMessageHead(head);
    const row = this.exhausted ? null : place < 0 ? this.#replacement(-place) : messageAt(this.#rows, this.#context, place, this.#version);
    if (row === null) {
      this.missing++;
      return null;
    }
    if (place > 0) this.#heads?.add(place, row.bytes, row.roleStart);
    this.#bytes += row.bytes.length;
    // A window of large messages would otherwise be in memory whole.
    return this.#heads === undefined ? row : withoutLongTexts(row);
  }

  /** As `message`, for one that may not be shown: it does not count towards bytesMax. An erased one is missing, since its role is unknown. */
  peek(place: Place): MessageRow | null {
    const bytes = this.#bytes;
    const row = this.message(place);
    this.#bytes = bytes;
    if (row?.isErased === true) this.missing++;
    return row;
  }

  /** The first `count` messages of the log from `from` up to, not including, `end`, without removed ones. Reads none of them. */
  firstCurrent(from: number, end: number, count: number): SeqRanges {
    return new Removals(this.#rows, this.#context).firstCurrent(from, end, count, this.#version);
  }

  #replacement(key: number): MessageRow | null {
    return decodeMessageRow(this.#rows.get('replacement', this.#context, key));
  }

  /** Seqs of the distant results (see tool-calls.ts) of the calls at `place`. */
  distantResults(place: Place): readonly number[] {
    return decodeAnswers(this.#rows.get('answers', this.#context, answersKey(place))) ?? [];
  }
}

/** Whether the sums of the window depend on the texts of its messages. */
export function shortensResults({ shrink, reduced }: WindowState): boolean {
  return shrink !== undefined || reduced?.some(({ resultTokensMax }) => resultTokensMax > 0) === true;
}

/** A source for the sums of `window`. It keeps texts in memory only if those need them. */
export function sourceForSums(rows: RowReader, context: string, { window, ...options }: Pick<RowSourceOptions, 'version'> & { readonly window: WindowState }): RowSource {
  return new RowSource(rows, context, { ...options, heads: shortensResults(window) ? undefined : new MessageHeads() });
}

/** A large row is copied without its texts, so that they need not stay in memory. */
export function withoutLongTexts(row: MessageRow): MessageRow {
  if (row.bytes.length - row.roleStart <= TEXT_BYTES_KEPT) return row;
  return decodeMessageHead(new Uint8Array(row.bytes.subarray(0, row.roleStart))) ?? row;
}

/** Reads the whole window: the replacement, then the log's messages. Messages that storage no longer has are left out. */
export function readWindow(source: RowSource, window: WindowState, lastSeq: number): WindowItem[] {
  const items: WindowItem[] = [];
  const add = (place: Place): void => {
    const row = source.message(place);
    if (row !== null) items.push(new WindowItem(place, row, items.length));
  };
  for (const place of replacementPlaces(window)) add(place);
  for (const seq of window.pinned) add(seq);
  forEachSeq(liveRanges(window, lastSeq), add);
  joinUnits(items);
  return items;
}

/**
 * Forms the units of `items`, in the window's order. Union-find in which the root of a unit is always its first item.
 * `results`: which results of a call join its unit. With `all`, an agent whose background tools overlap would have one endless unit.
 */
export function joinUnits(items: readonly WindowItem[], results: 'all' | 'first' = 'all'): void {
  const answered = new Set<string>();
  const indexOf = new Map<Place, number>();
  for (const [index, item] of items.entries()) {
    item.unit = index;
    indexOf.set(item.place, index);
  }
  const rootOf = (index: number): number => {
    let root = index;
    for (let item = items[root]; item !== undefined && item.unit !== root; item = items[root]) root = item.unit;
    for (let item = items[index]; item !== undefined && item.unit !== root; ) {
      const next = item.unit;
      item.unit = root;
      item = items[next];
    }
    return root;
  };
  for (const [index, item] of items.entries()) {
    for (const { target, targetPart } of item.links) {
      const call = indexOf.get(target);
      if (call === undefined) continue;
      if (results === 'first') {
        if (answered.has(`${target} ${targetPart}`)) continue;
        answered.add(`${target} ${targetPart}`);
      }
      const a = rootOf(index);
      const b = rootOf(call);
      const later = items[Math.max(a, b)];
      if (later !== undefined) later.unit = Math.min(a, b);
    }
  }
  for (let index = 0; index < items.length; index++) rootOf(index);
}
