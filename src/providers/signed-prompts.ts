/**
 * Finds the request under which Claude signed a thinking block, and tells whether the stored messages before the block are still
 * those of that request. Changes that only the rendering makes are in signed-thinking.ts.
 */
import { hash } from 'node:crypto';
import {
  LargeTexts,
  PartRole,
  WindowChanges,
  formerAt,
  isReasoning,
  tagsOf,
  rowLinks,
  rowParts,
  type MessageRow,
  type Prompt,
  type WindowRead,
} from '../contexts/index.ts';
import { firstWhere } from '../base/binary-search.ts';
import { isAnswerOfClaude, isUnsent, readContent, signatureOf } from './content.ts';
import { objectOf } from './json.ts';
import { metadataOf, partAt, partsOf, speakerOf } from './stored-parts.ts';
import type { MessagePart } from './stored-parts.ts';
import { readCall, readOutput } from './tools.ts';

/** Metadata field by which a client names the window that it sent: `{version, budget_tokens}`. */
const WINDOW_FIELD = 'fastpaca_window';
const NONE: ReadonlySet<number> = new Set();

/** The first of the messages that one append stored. */
interface AppendStart {
  readonly seq: number;
  readonly version: number;
}

export class Prompts {
  readonly read: WindowRead;
  /** Reader of the window's large texts. */
  readonly texts: LargeTexts;
  #changes: WindowChanges | null = null;
  readonly #starts = new Map<number, AppendStart>();

  constructor(read: WindowRead) {
    this.read = read;
    this.texts = new LargeTexts(read.rows, read.context);
  }

  /** Indices of the signed parts of a message before which nothing has changed. Throws what reading rows throws. */
  unchanged(seq: number, row: MessageRow): ReadonlySet<number> {
    // The messages of a replacement have no seq, and were written elsewhere.
    const unfound = seq === 0 ? null : signaturesOf(row);
    if (unfound === null || unfound.size === 0) return NONE;
    const unchanged = new Set<number>();
    // An edit may keep a block or add one: each belongs to the first content that had it.
    let previous: MessageRow | null = null;
    for (let number = 0; unfound.size > 0; number++) {
      const content = number === (row.edit?.count ?? 0) ? row : this.#former(seq, number);
      if (content === null) break;
      // A message that grows by edits has many long contents, which need no parsing as far as they are the same.
      const known = previous === null || content === row ? 0 : sameBytes(previous, content);
      const signatures = content === row ? unfound : signaturesOf(content, known);
      for (const index of this.#takeUnchanged(signatures, { seq, row, content, unfound }))
        unchanged.add(index);
      previous = content;
    }
    return unchanged;
  }

  /** Takes the signatures of an earlier `content` out of `unfound`. Returns the indices in `row` of those that are still valid. */
  #takeUnchanged(
    signatures: ReadonlyMap<string, number>,
    search: { seq: number; row: MessageRow; content: MessageRow; unfound: Map<string, number> },
  ): number[] {
    const { seq, row, content, unfound } = search;
    const kinds = rowParts(content);
    const same = content === row ? Number.POSITIVE_INFINITY : sameBytes(content, row);
    let changedAt: number | undefined;
    const unchanged: number[] = [];
    for (const [signature, then] of signatures) {
      const now = unfound.get(signature);
      if (now === undefined) continue;
      unfound.delete(signature);
      const isIntact =
        (kinds[then]?.end ?? 0) <= same || now < (changedAt ??= firstChangedPart(content, row));
      const prompt = isIntact ? this.#promptOf(seq, content, kinds[then]?.kind ?? '') : null;
      if (prompt !== null && this.#windows.isUnchangedBefore(seq, prompt)) unchanged.push(now);
    }
    return unchanged;
  }

  get #windows(): WindowChanges {
    return (this.#changes ??= new WindowChanges(this.read, isAlike));
  }

  #former(seq: number, number: number): MessageRow | null {
    return formerAt(this.read.rows, this.read.context, seq, number);
  }

  /** Null if no window of this context was the request. */
  #promptOf(seq: number, row: MessageRow, kind: string): Prompt | null {
    const unbounded = { budgetTokens: null, full: false, tokensMax: Number.POSITIVE_INFINITY };
    const { prompt, copy } = tagsOf(kind);
    if (prompt !== null)
      return prompt < 0 || copy !== copyName(this.read.context)
        ? null
        : { ...unbounded, readAt: prompt, storedAfter: prompt, full: prompt < row.version };
    const editedAt = row.edit !== undefined && row.edit.count > 0 ? row.edit.version : null;
    const header = this.read.rows.header(this.read.context);
    // Forks that an earlier release made have no marks.
    if (editedAt === null && header?.forkedFrom != null && row.writtenMs < header.createdAt)
      return null;
    const start = editedAt === null ? this.#startOfAppend(seq, row) : { seq, version: editedAt };
    const storedAfter = (editedAt ?? row.version) - 1;
    const { version, budget_tokens: budget } = objectOf(metadataOf(row), WINDOW_FIELD) ?? {};
    const budgetTokens = typeof budget === 'number' ? budget : null;
    const readAt = typeof version === 'number' ? version : start.version - 1;
    const isLatest = readAt === start.version - 1;
    if (
      !isLatest &&
      (readAt >= start.version || this.#windows.newestVersionBefore(start.seq) > readAt)
    )
      return null;
    return {
      ...unbounded,
      readAt,
      storedAfter,
      budgetTokens,
      ...(isLatest && editedAt === null ? { tokensMax: row.windowTokens } : {}),
    };
  }

  #startOfAppend(seq: number, { version, writtenMs }: MessageRow): AppendStart {
    let start = { seq, version };
    while (!this.#starts.has(start.seq)) {
      const before = this.#windows.message(start.seq - 1);
      if (before?.writtenMs !== writtenMs || before.version !== start.version - 1) break;
      start = { seq: start.seq - 1, version: before.version };
    }
    start = this.#starts.get(start.seq) ?? start;
    this.#starts.set(seq, start);
    return start;
  }
}

/** See PartTags.copy. */
export function copyName(context: string): string {
  return hash('sha1', context, 'base64').slice(0, 6);
}

/** Indices of a message's signed parts that end behind the byte `from` of its parts, by signature. */
export function signaturesOf(row: MessageRow, from = 0): Map<string, number> {
  const signatures = new Map<string, number>();
  for (const [index, info] of rowParts(row).entries()) {
    const signature =
      info.end > from && (isReasoning(info.kind) || info.kind.startsWith('reasoning.'))
        ? signatureOf(partAt(row, info, index))
        : '';
    if (signature !== '' && !signatures.has(signature)) signatures.set(signature, index);
  }
  return signatures;
}

/** Number of bytes that the parts of two contents begin with alike. */
function sameBytes(a: MessageRow, b: MessageRow): number {
  const start = ({ bytes, partsStart }: MessageRow, length: number): Uint8Array =>
    bytes.subarray(partsStart, partsStart + length);
  const length =
    a.roleKind === b.roleKind ? Math.min(a.partsEnd - a.partsStart, b.partsEnd - b.partsStart) : 0;
  return (
    firstWhere(1, length + 1, (count) => Buffer.compare(start(a, count), start(b, count)) !== 0) - 1
  );
}

function isAlike(before: MessageRow, now: MessageRow, seq: number): boolean {
  const calls = (row: MessageRow): string =>
    rowLinks(row)
      .flatMap(({ target }) => (target === seq ? [] : [target]))
      .join();
  const count = (row: MessageRow): number =>
    rowParts(row).filter(({ kind }) => !isUnsent(kind)).length;
  return (
    count(before) === count(now) &&
    calls(before) === calls(now) &&
    firstChangedPart(before, now) === Number.POSITIVE_INFINITY
  );
}

/** Index of the first part of `now` that a model reads differently. Metadata, key order and parts that are never sent do not count. */
function firstChangedPart(before: MessageRow, now: MessageRow): number {
  if (speakerOf(before) !== speakerOf(now)) return 0;
  const [former, present] = [sentParts(before), sentParts(now)];
  const isVerbatim = isAnswerOfClaude(present);
  let hasNewResult = false;
  for (const [i, part] of present.entries()) {
    const other = former[i];
    if (other === undefined || (hasNewResult && part.kind === 'step-start')) return part.index;
    if (
      (other.native ?? other).text === (part.native ?? part).text ||
      readingOf(other, isVerbatim) === readingOf(part, isVerbatim)
    )
      continue;
    // The results in a UI message of the AI SDK are sent behind their step.
    if (
      present[0]?.kind !== 'step-start' ||
      callOf(part) === null ||
      callOf(part) !== callOf(other)
    )
      return part.index;
    hasNewResult = true;
  }
  return hasNewResult || former.length > present.length
    ? rowParts(now).length
    : Number.POSITIVE_INFINITY;
}

function callOf(part: MessagePart): string | null {
  return part.role === PartRole.call || part.role === PartRole.both
    ? JSON.stringify({ ...readCall(part), id: part.callId, decision: null })
    : null;
}

function sentParts(row: MessageRow): MessagePart[] {
  return partsOf(row).filter(({ kind }) => !isUnsent(kind));
}

/** The part's fields in a fixed order, and the texts that are rendered from its JSON as it was written. */
function readingOf(part: MessagePart, isVerbatim: boolean): string {
  // A result without its call is rendered as its JSON text.
  if (part.role === PartRole.result || part.native !== undefined) return (part.native ?? part).text;
  const read = part.role === PartRole.none ? readContent(part) : [readCall(part), readOutput(part)];
  const isPlainText = part.kind === 'text' && !isVerbatim && part.value['citations'] === undefined;
  const fields = isPlainText
    ? []
    : Object.entries(part.value).toSorted(([a], [b]) => (a < b ? -1 : 1));
  return (
    JSON.stringify(read, (name, value: unknown) => (name === 'part' ? undefined : value)) +
    JSON.stringify(fields)
  );
}
