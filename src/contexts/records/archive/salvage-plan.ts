/**
 * Plans the salvage of a context whose image is lost. The remains in the archive may be older than
 * the header, and so miss removals. The header has the number of removed messages, but only the
 * lost image had their seqs. These facts are certain:
 *
 *   - A message in the window is current.
 *   - An erased message is removed, and `erasedSeqs` lists it.
 *   - A source with the version of the last edit or removal has all of them.
 *
 * If these facts do not identify all removed messages, every candidate is withheld: it is restored
 * as a removed message with its content, so people can read it, but no model gets it.
 */
import {
  countOf,
  gaps,
  holds,
  minus,
  rangesOf,
  seqsOf,
  startOf,
  union,
  within,
  type SeqRanges,
} from '../../../base/seq-ranges.ts';
import { findReferences } from '../attachments.ts';
import type { ContextHeader } from '../context-record.ts';
import { RoleKind, type MessageRow } from '../message.ts';
import { logRanges, replacementPlaces } from '../window-state.ts';
import type { FoundMessage, Remains } from './losses.ts';

export interface SalvageLoss {
  /** Messages that may be current, and have no content anywhere. */
  readonly messages: number;
  readonly withheld: number;
  /** Number of files and large texts that restored messages refer to, but that were not found. */
  readonly files: number;
  /** A message may have the content from before an edit. */
  readonly mayLackEdits: boolean;
  /** The window began with a summary, or with the replacement of a compaction. */
  readonly lacksSummary: boolean;
}

export interface SalvagePlan {
  /** The messages that get their content back, by seq. */
  readonly contents: ReadonlyMap<number, MessageRow>;
  readonly current: SeqRanges;
  readonly loss: SalvageLoss;
  /**
   * False if the salvage would restore no current message, or might reveal erased content. The
   * context then stays lost, and the archive keeps the remains.
   */
  readonly isWorthwhile: boolean;
}

interface Evidence {
  readonly header: ContextHeader;
  readonly remains: Remains;
  /** The messages in the window. */
  readonly shown: SeqRanges;
}

/** `removed`: certainly removed. `suspects`: candidates for the removals still unidentified. */
interface Removed {
  readonly removed: SeqRanges;
  readonly suspects: SeqRanges;
}

export function planSalvage(
  header: ContextHeader,
  erased: SeqRanges,
  remains: Remains,
): SalvagePlan {
  const evidence = { header, remains, shown: logRanges(header.window, header.lastSeq) };
  const isErased = (seq: number, { row }: FoundMessage): boolean =>
    holds(erased, seq) || row.version < header.clearedVersion;
  const { removed, suspects } = findRemoved(
    evidence,
    union(
      erased,
      seqsWhere(remains, (found, seq) => found.isRemoved || isErased(seq, found)),
    ),
  );

  const contents = new Map<number, MessageRow>();
  let mayRevealErased = false;
  for (const [seq, found] of remains.messages) {
    if (found.row.isErased === true || isErased(seq, found)) continue;
    // A message without an author may date from a release that kept no list of erasures. Erasing an
    // already removed message does not raise the version either, so such a message may be erased
    // without any trace. Its content must not come back.
    const mayBeUnlisted = header.erasedVersion > 0 && found.row.author === '';
    if (mayBeUnlisted && holds(removed, seq)) continue;
    if (mayBeUnlisted && holds(suspects, seq) && found.asOf < header.erasedVersion)
      mayRevealErased = true;
    else contents.set(seq, found.row);
  }

  const restored = rangesOf([...contents.keys()].toSorted((a, b) => a - b));
  const notRemoved = minus(restored, removed);
  const current = minus(notRemoved, suspects);
  const loss = {
    messages: header.lastSeq - countOf(union(removed, restored)),
    withheld: countOf(notRemoved) - countOf(current),
    files: [...filesIn(contents.values())].filter((sha) => !remains.files.has(sha)).length,
    mayLackEdits: mayLackEdits(evidence, current),
    lacksSummary: replacementPlaces(header.window).length > 0,
  };
  const hasUse = current.length > 0 || header.removedCount === header.lastSeq;
  return { contents, current, loss, isWorthwhile: hasUse && !mayRevealErased };
}

/** The SHA-256 of each file and large text. */
export function filesIn(rows: Iterable<MessageRow>): Set<string> {
  const shas = new Set<string>();
  for (const { bytes, roleStart } of rows) {
    for (const { sha } of findReferences(bytes.subarray(roleStart))) shas.add(sha);
  }
  return shas;
}

/**
 * Identifies the `header.removedCount` removed messages as far as the evidence allows. `known`: the
 * removals that the remains or the list of erasures record.
 */
function findRemoved(evidence: Evidence, known: SeqRanges): Removed {
  const { header, remains, shown } = evidence;
  const unexplained = (removed: SeqRanges): number =>
    header.removedCount - countOf(minus(removed, shown));
  if (unexplained(known) <= 0) return { removed: known, suspects: [] };

  const holes = minus(holesOfRemovals(evidence), known);
  const removed = union(known, holes);
  const count = unexplained(removed);
  if (count <= 0) return { removed, suspects: [] };

  const outside = gaps(shown, 1, header.lastSeq + 1);
  const open = minus(outside, removed);
  const upToDate = seqsWhere(remains, ({ asOf }) => asOf >= header.editedVersion);
  let suspects = minus(open, upToDate);
  // A single command removes one contiguous run, so the missed removal lies in the same gap of the
  // window as the first hole.
  if (holes[0] !== undefined && lacksOneRemoval(evidence)) {
    const start = startOf(outside, holes[0]);
    suspects = within(suspects, start, outside[outside.indexOf(start) + 1] ?? start);
  }
  // Too few suspects: an interrupted flush can store a version in the tables without its removals.
  // So the rows that look up to date are suspects too.
  if (countOf(suspects) < count) suspects = open;
  if (countOf(suspects) <= count) return { removed: union(removed, suspects), suspects: [] };
  return { removed, suspects };
}

/**
 * The gaps in the window that only a removal can explain. A policy drops the oldest messages first,
 * and keeps no answer of an earlier turn. So once the window has shown the answers of two turns, a
 * later gap is not the policy's work. Tool calls and results are not counted, because each also
 * leaves the window when its counterpart does.
 */
function holesOfRemovals({ header, remains, shown }: Evidence): SeqRanges {
  const { window, lastSeq } = header;
  const holes: number[] = [];
  let answeredTurns = 0;
  let isTurnOpen = true;
  let mayLackCall = window.replacementVersion > 0;
  for (let seq = 1; seq <= lastSeq; seq++) {
    const row = remains.messages.get(seq)?.row;
    const isKnown = row !== undefined && row.isErased !== true;
    const isPlain = isKnown && !row.calls && row.linkCount === 0;
    if (!holds(shown, seq)) {
      const isAlone = isKnown ? isPlain : !mayLackCall;
      if (isAlone && answeredTurns >= 2) holes.push(seq);
      mayLackCall ||= !isKnown || row.calls;
    } else if (row?.beginsTurn === true) {
      isTurnOpen = true;
    } else if (isTurnOpen && isPlain && row.roleKind === RoleKind.assistant) {
      if (seq >= window.firstSeq) answeredTurns++;
      isTurnOpen = false;
    }
  }
  return rangesOf(holes);
}

/**
 * Whether the archive's tables have no gaps, and lag behind the header only by appends and by
 * exactly one other command, which was a removal.
 */
function lacksOneRemoval({ header, remains }: Evidence): boolean {
  const otherVersions = header.version - remains.version - (header.lastSeq - remains.lastSeq);
  if (otherVersions !== 1) return false;
  const inTables = seqsWhere(remains, ({ asOf }) => asOf >= remains.version);
  if (gaps(inTables, 1, remains.lastSeq + 1).length > 0) return false;
  return countOf(seqsWhere(remains, ({ isRemoved }) => isRemoved)) < header.removedCount;
}

function mayLackEdits(evidence: Evidence, current: SeqRanges): boolean {
  const { header, remains } = evidence;
  // An earlier salvage has dropped the history of edits, so its version counts as an edit.
  const editedVersion = Math.max(header.editedVersion, header.salvagedVersion ?? 0);
  const isOlder = (seq: number): boolean => (remains.messages.get(seq)?.asOf ?? 0) < editedVersion;
  return seqsOf(current).some(isOlder) && !lacksOneRemoval(evidence);
}

function seqsWhere(
  { messages }: Remains,
  isWanted: (found: FoundMessage, seq: number) => boolean,
): SeqRanges {
  const seqs = [...messages].flatMap(([seq, found]) => (isWanted(found, seq) ? seq : []));
  return rangesOf(seqs.toSorted((a, b) => a - b));
}
