/**
 * Finds a person's messages in a context that others share: those that she has written,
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
import { isOfModelOrTool } from '../records/people/answers.ts';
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

export interface AuthoredPage {
  /** With `unsure`, which erasures before ROOM_FORMAT take too. */
  readonly seqs: SeqRanges;
  /** They may have her words: others' messages with her edit, and unknown roles after her question. */
  readonly unsure: SeqRanges;
  /** Of the messages that are not hers, some name nobody. */
  readonly hasNameless: boolean;
  /** Some of those are no system prompts. */
  readonly hasPosts: boolean;
  readonly next: AuthoredCursor | null;
}

type Match = (person: string) => boolean;

export function authoredPage(source: Source, { person, from }: AuthoredQuery): AuthoredPage {
  return pageOf(source, from, (author) => author === person);
}

/** The same for all other people together. */
export function othersPage(source: Source, { person, from }: AuthoredQuery): AuthoredPage {
  return pageOf(source, from, (author) => author !== '' && author !== person);
}

function pageOf(source: Source, from: AuthoredCursor | null, matches: Match): AuthoredPage {
  const { lastSeq } = source;
  const removals = new Removals(source.rows, source.context);
  let { seq, hasAsked, isAnswered } = from ?? { seq: 1, hasAsked: false, isAnswered: false };
  const findings = new Findings(matches);
  for (const end = Math.min(seq + PAGE, lastSeq + 1); seq < end; seq++) {
    const row = rowAt(source, seq);
    if (row.isErased === true) continue;
    const authors = authorsOf(source, seq, row);
    const isAnswer = isAnswerRow(row);
    if (isAnswer && !removals.isCurrentAt(seq - 1, row.version)) {
      const earlier = removals.current(1, seq, row.version);
      // A question that was removed while it waited may still get its answer.
      hasAsked = (hasAsked && !isAnswered) || hasAskedLast(source, earlier, matches);
    }
    if (row.beginsTurn) hasAsked = matches(authors[0] ?? '') || (hasAsked && !isAnswered);
    if (row.beginsTurn || isAnswer) isAnswered = isAnswer && !isToolStep(row);
    findings.add(seq, row, { authors, followsHer: isAnswer && hasAsked });
  }
  return { ...findings, next: seq > lastSeq ? null : { seq, hasAsked, isAnswered } };
}

class Findings {
  seqs: SeqRanges = [];
  unsure: SeqRanges = [];
  hasNameless = false;
  hasPosts = false;

  readonly #matches: Match;

  constructor(matches: Match) {
    this.#matches = matches;
  }

  /** `followsHer`: she is among those who asked last before it, and it is no question or prompt. */
  add(seq: number, row: MessageRow, seen: { authors: string[]; followsHer: boolean }): void {
    const [author = '', ...editors] = seen.authors;
    const mayAnswerHer = seen.followsHer && author === '';
    const isHers = this.#matches(author) || (mayAnswerHer && isOfModelOrTool(row));
    const isUnsure = !isHers && (mayAnswerHer || editors.some(this.#matches));
    if (isHers || isUnsure) this.seqs = withRange(this.seqs, seq, seq + 1);
    if (isUnsure) this.unsure = withRange(this.unsure, seq, seq + 1);
    if (isHers || author !== '') return;
    this.hasNameless = true;
    this.hasPosts ||= row.roleKind !== RoleKind.system;
  }
}

function rowAt({ rows, context }: Source, seq: number): MessageRow {
  const row = decodeMessageRow(rows.get('message', context, seq));
  if (row === null) throw new Error(`message ${seq} of ${JSON.stringify(context)} is missing`);
  return row;
}

function isAnswerRow({ beginsTurn, roleKind }: MessageRow): boolean {
  return !beginsTurn && roleKind !== RoleKind.system;
}

/** The answer goes on after it, even if another person speaks meanwhile. */
function isToolStep({ calls, linkCount }: MessageRow): boolean {
  return calls || linkCount > 0;
}

/** Whether one of the last questions in a row among these messages is hers. */
function hasAskedLast(source: Source, messages: SeqRanges, matches: Match): boolean {
  let hasQuestion = false;
  for (let i = messages.length - 2; i >= 0; i -= 2) {
    const [from = 0, end = 0] = messages.slice(i, i + 2);
    for (let seq = end - 1; seq >= from; seq--) {
      const row = rowAt(source, seq);
      if (row.isErased === true || (hasQuestion && isAnswerRow(row))) return false;
      if (row.beginsTurn && matches(authorsOf(source, seq, row)[0] ?? '')) return true;
      hasQuestion ||= row.beginsTurn;
    }
  }
  return false;
}

/** Of each content of a message, the oldest first. Before ROOM_FORMAT, an edit had its editor's name. */
function authorsOf({ rows, context, ownership }: Source, seq: number, row: MessageRow): string[] {
  const numbers = Array.from({ length: row.edit?.count ?? 0 }, (_, number) => number);
  const formers = numbers.flatMap((number) => formerAt(rows, context, seq, number) ?? []);
  return [...formers, row].map((content) => personOf(content, ownership));
}
