/** Slices of all that the nodes, or an image, still have of a context's archived rows. */
import { decoded } from '../../src/base/codec.ts';
import { forEachSeq, withRange, type SeqRanges } from '../../src/base/seq-ranges.ts';
import {
  Cuts,
  decodeCompaction,
  decodeMessageRow,
  Removals,
  type CompactionRecord,
  type Rows,
} from '../../src/contexts/records/index.ts';
import { splitRow, type ArchiveMessage } from '../archived-rows.ts';
import {
  contextState,
  type ArchiveNode,
  type ContextSlice,
  type RemovedRange,
} from '../backlog.ts';
import { callsFrom, withPrices, type CallPrices } from '../model-calls.ts';

/** A slice is read in one turn of the event loop. Its last message may exceed the bytes. */
const SLICE = { messages: 256, cuts: 256, bytes: 4 * 1024 * 1024 };

/** The next message, cut and call. */
export interface SliceBound {
  readonly seq: number;
  readonly cut: number;
  readonly call: number;
}

export const START: SliceBound = { seq: 1, cut: 1, call: 0 };

interface SliceQuery {
  readonly from: SliceBound;
  readonly node: Pick<ArchiveNode, 'renderMessage' | 'renderPolicy'>;
  readonly prices: CallPrices;
}

interface RepairSlice {
  readonly slice: ContextSlice;
  readonly end: SliceBound;
  readonly isLast: boolean;
}

/** Null if readers do not find the context. */
export function readSlice(rows: Rows, context: string, query: SliceQuery): RepairSlice | null {
  const { from, node, prices } = query;
  const header = rows.header(context);
  const state = contextState(rows, context, node.renderPolicy);
  if (header === undefined || state === undefined) return null;
  const { messages, removed, endSeq } = readMessages(rows, context, query);
  const compactions = readCompactions(rows, context, from.cut);
  const calls = withPrices(callsFrom(rows, context, from.call), prices);
  const end = { seq: endSeq, cut: from.cut + SLICE.cuts, call: calls.ack.upto };
  const hasAllCalls = end.call >= (header.costKeys?.end ?? 0);
  return {
    slice: { context, state, messages, removed, compactions, calls, next: null },
    end,
    isLast: end.seq > header.archivedSeq && end.cut > header.cutCount && hasAllCalls,
  };
}

function readMessages(rows: Rows, context: string, { from, node }: SliceQuery) {
  const end = Math.min(from.seq + SLICE.messages, (rows.header(context)?.archivedSeq ?? 0) + 1);
  const removals = new Removals(rows, context);
  const messages: ArchiveMessage[] = [];
  const removed: RemovedRange[] = [];
  let seq = from.seq;
  for (let bytes = 0; seq < end && bytes < SLICE.bytes; seq++) {
    const version = removals.versionOf(seq);
    const row = rows.get('message', context, seq);
    bytes += row?.length ?? 0;
    if (row !== undefined) messages.push(splitRow(seq, row, node.renderMessage, version));
    else if (version > 0) removed.push({ fromSeq: seq, toSeq: seq, version });
  }
  return { messages, removed, endSeq: seq };
}

/** Each compaction has a cut of its version. */
function readCompactions(rows: Rows, context: string, fromCut: number): CompactionRecord[] {
  const cuts = new Cuts(rows, context);
  const compactions: CompactionRecord[] = [];
  for (let number = fromCut; number < fromCut + SLICE.cuts; number++) {
    const cut = cuts.at(number);
    if (cut === null) break;
    const row = rows.get('compaction', context, cut.version);
    if (row !== undefined) compactions.push(decoded(decodeCompaction(row), 'a compaction row'));
  }
  return compactions;
}

/** Messages that are certainly erased. Of a trimmed one, only a later `clear` tells that. */
export function erasedAmong(rows: Rows, context: string, seqs: SeqRanges): SeqRanges {
  const clearedVersion = rows.header(context)?.clearedVersion ?? 0;
  const removals = new Removals(rows, context);
  let erased: SeqRanges = [];
  forEachSeq(seqs, (seq) => {
    const version = removals.versionOf(seq);
    if (version === 0) return;
    if (version <= clearedVersion || decodeMessageRow(rows.get('message', context, seq))?.isErased)
      erased = withRange(erased, seq, seq + 1);
  });
  return erased;
}
