/**
 * Finds a person's messages in a context that others share: those that she has written or edited,
 * removed ones too, and the answers to them that name nobody. A backend often stores answers without
 * a name. Such an answer counts for all who have asked since the answer before it:
 *
 *   log      Ada's question   answer   Bob's question   answer   Bob's   Ada's   answer   answer
 *   Ada's    yes              yes      no               no       no      yes     yes      yes
 *
 * After a rewind, the questions that count are those which the answer followed when it was written.
 */
import { withRange, type SeqRanges } from '../../base/seq-ranges.ts';
import { decodeMessageRow, RoleKind, type MessageRow } from '../records/message.ts';
import { personOf, type Ownership } from '../records/people/ownership.ts';
import { formerAt, Removals } from '../records/past-messages.ts';
import type { Rows } from '../records/tables.ts';

/** Messages of one read. */
const PAGE = 256;

export interface AuthoredCursor {
  readonly seq: number;
  /** She is among those who asked last. */
  readonly hasAsked: boolean;
  /** An answer has followed their questions. */
  readonly isAnswered: boolean;
}

export interface AuthoredQuery {
  readonly person: string;
  /** Null: from the first message on. */
  readonly from: AuthoredCursor | null;
}

interface Source {
  /** With the messages that only the archive has. */
  readonly rows: Pick<Rows, 'get'>;
  readonly context: string;
  readonly lastSeq: number;
  readonly ownership: Ownership;
}

export function authoredPage(
  source: Source,
  { person, from }: AuthoredQuery,
): { seqs: SeqRanges; next: AuthoredCursor | null } {
  const { lastSeq } = source;
  const removals = new Removals(source.rows, source.context);
  let { seq, hasAsked, isAnswered } = from ?? { seq: 1, hasAsked: false, isAnswered: false };
  let seqs: SeqRanges = [];
  for (const end = Math.min(seq + PAGE, lastSeq + 1); seq < end; seq++) {
    const row = rowAt(source, seq);
    if (row.isErased === true) continue;
    const isHers = isWrittenBy(source, { seq, row }, person);
    const isAnswer = isAnswerRow(row);
    if (isAnswer && !removals.isCurrentAt(seq - 1, row.version)) {
      const earlier = removals.current(1, seq, row.version);
      // A question that was removed while it waited may still get its answer.
      hasAsked = (hasAsked && !isAnswered) || hasAskedLast(source, earlier, person);
    }
    if (row.beginsTurn) hasAsked = isHers || (hasAsked && !isAnswered);
    if (row.beginsTurn || isAnswer) isAnswered = isAnswer;
    if (isHers || (isAnswer && hasAsked && row.author === '')) seqs = withRange(seqs, seq, seq + 1);
  }
  return { seqs, next: seq > lastSeq ? null : { seq, hasAsked, isAnswered } };
}

function rowAt({ rows, context }: Source, seq: number): MessageRow {
  const row = decodeMessageRow(rows.get('message', context, seq));
  if (row === null) throw new Error(`message ${seq} of ${JSON.stringify(context)} is missing`);
  return row;
}

function isAnswerRow({ beginsTurn, roleKind }: MessageRow): boolean {
  return !beginsTurn && roleKind !== RoleKind.system;
}

/** Whether one of the last questions in a row among these messages is hers. */
function hasAskedLast(source: Source, messages: SeqRanges, person: string): boolean {
  let hasQuestion = false;
  for (let i = messages.length - 2; i >= 0; i -= 2) {
    const [from = 0, end = 0] = messages.slice(i, i + 2);
    for (let seq = end - 1; seq >= from; seq--) {
      const row = rowAt(source, seq);
      if (row.isErased === true || (hasQuestion && isAnswerRow(row))) return false;
      if (row.beginsTurn && isWrittenBy(source, { seq, row }, person)) return true;
      hasQuestion ||= row.beginsTurn;
    }
  }
  return false;
}

function isWrittenBy(
  { rows, context, ownership }: Source,
  { seq, row }: { readonly seq: number; readonly row: MessageRow },
  person: string,
): boolean {
  if (personOf(row, ownership) === person) return true;
  for (let number = 0; number < (row.edit?.count ?? 0); number++) {
    const former = formerAt(rows, context, seq, number);
    if (former !== null && personOf(former, ownership) === person) return true;
  }
  return false;
}
