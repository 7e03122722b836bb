/**
 * Decides what a salvage takes from the remains of a context, which may be older than its header.
 * The header counts the removed messages, but only the lost image named them. What it does prove:
 *
 *   - A message in the window is current.
 *   - An erased message is removed, and `erasedSeqs` lists it.
 *   - A source with the version of the last edit or removal has all of them.
 *
 * If the count leaves a choice, every message that it may mean is withheld: it returns as a removed
 * message with its content, so people can read it, and no model gets it.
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
  /** Files and large texts. */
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
  /** If not, the context stays lost, and the archive keeps what it has. */
  readonly isWorthwhile: boolean;
}

interface Evidence {
  readonly header: ContextHeader;
  readonly remains: Remains;
  /** The messages in the window. */
  readonly shown: SeqRanges;
}

/** Messages that are certainly removed, and others among which the rest of the count is. */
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
    // Releases before authors kept no list of erasures, and that of a removed message makes no version.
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

/** Narrows the suspects until the header's count is explained. `known`: the removals that have a record. */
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
  // One command removes one message, or a run of them.
  if (holes[0] !== undefined && lacksOneRemoval(evidence)) {
    const start = startOf(outside, holes[0]);
    suspects = within(suspects, start, outside[outside.indexOf(start) + 1] ?? start);
  }
  // A flush that was cut short has given the tables a version whose removals they lack.
  if (countOf(suspects) < count) suspects = open;
  if (countOf(suspects) <= count) return { removed: union(removed, suspects), suspects: [] };
  return { removed, suspects };
}

/**
 * The holes in the window that only a removal explains. A policy drops the oldest messages first,
 * and spares no answer of an earlier turn, so it makes no hole behind the answers of two turns.
 * Calls and results also leave when their other half has left.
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

/** Whether the tables are whole, and lack only new messages and one command, which has removed some. */
function lacksOneRemoval({ header, remains }: Evidence): boolean {
  const otherVersions = header.version - remains.version - (header.lastSeq - remains.lastSeq);
  if (otherVersions !== 1) return false;
  const inTables = seqsWhere(remains, ({ asOf }) => asOf >= remains.version);
  if (gaps(inTables, 1, remains.lastSeq + 1).length > 0) return false;
  return countOf(seqsWhere(remains, ({ isRemoved }) => isRemoved)) < header.removedCount;
}

function mayLackEdits(evidence: Evidence, current: SeqRanges): boolean {
  const { header, remains } = evidence;
  // A salvage forgets the edits before it.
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
