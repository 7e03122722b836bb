/**
 * Lost contexts. Once an operator has accepted that the archive lacks something that has left the
 * nodes, `header.lost` says what it is. Requests that need it fail for good, and all others go on.
 */
import { minus, union, within, type SeqRanges } from '../../../base/seq-ranges.ts';
import { trimmedRanges, unarchivedHeader } from './archive-marks.ts';
import { isCold } from './cold.ts';
import { NEW_RULES, type ContextHeader, type LostPart } from '../context-record.ts';
import type { MessageRow } from '../message.ts';
import { EMPTY_WINDOW } from '../window-state.ts';

/** A call's key in the archive begins with its version. */
export interface CallPlace {
  readonly version: number;
  readonly lastSeq: number;
}

export interface FoundMessage {
  readonly row: MessageRow;
  readonly isRemoved: boolean;
  /** Its source has the edits and removals up to this version. */
  readonly asOf: number;
}

/** What the archive's tables and other images have of a context whose image is lost. */
export interface Remains {
  /** By seq. */
  readonly messages: ReadonlyMap<number, FoundMessage>;
  /** The pieces of whole files and large texts, by SHA-256. */
  readonly files: ReadonlyMap<string, readonly Uint8Array[]>;
  readonly calls: readonly CallPlace[];
  /** Of the context in the tables. */
  readonly version: number;
  readonly lastSeq: number;
}

/** The header with this loss, as far as it has left the nodes, in place of an earlier one. */
export function withLoss(before: ContextHeader, loss: LostPart): ContextHeader {
  const { lost: earlier, ...header } = before;
  if (loss.isImage && isCold(before)) {
    // The cooling job deletes the pages that have returned, and stops asking for the next.
    const phase = before.cold.phase === 'cold' ? 'cold' : 'leaving';
    const cold = { ...before.cold, phase, pagesBack: 0 } as const;
    return { ...header, cold, lost: { isImage: true, seqs: [], clearedSeq: 0 } };
  }
  const { clearedSeq = 0 } = earlier ?? {};
  const cleared = within(earlier?.seqs ?? [], 1, clearedSeq + 1);
  const seqs = common(trimmedRanges(header), union(cleared, loss.seqs));
  return seqs.length === 0 ? header : { ...header, lost: { isImage: false, seqs, clearedSeq } };
}

/** Whether the context counts as lost. */
export function isLost({ lost }: ContextHeader): boolean {
  return lost !== undefined && (lost.isImage || (lost.seqs.at(-1) ?? 0) > lost.clearedSeq + 1);
}

export function hasLostAny(header: ContextHeader | undefined, seqs: SeqRanges): boolean {
  return header?.lost !== undefined && common(header.lost.seqs, seqs).length > 0;
}

/** The trimmed messages that the archive should still have. */
export function archivedRanges(header: ContextHeader): SeqRanges {
  if (header.lost === undefined) return trimmedRanges(header);
  return header.lost.isImage ? [] : minus(trimmedRanges(header), header.lost.seqs);
}

/** The header of a context that has kept its settings, and has no message yet. */
export function withoutLog(original: ContextHeader): ContextHeader {
  const {
    lost: _lost,
    pace: _pace,
    summary: _summary,
    branches: _branches,
    skipTo: _skipTo,
    ...kept
  } = original;
  return {
    ...unarchivedHeader(kept),
    version: 0,
    lastSeq: 0,
    leadingSeq: 0,
    removedCount: 0,
    editedVersion: 0,
    cutCount: 0,
    hasIds: false,
    mayHaveAttachments: false,
    window: EMPTY_WINDOW,
    keyedOldest: kept.keyedNewest + 1,
    claim: null,
    rules: NEW_RULES,
  };
}

function common(a: SeqRanges, b: SeqRanges): SeqRanges {
  return minus(a, minus(a, b));
}
