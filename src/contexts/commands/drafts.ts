/**
 * Drafts: messages under way. A writer adds chunks at an offset, readers follow the rows (draft-rows.ts), and `draft_finish`
 * appends the final messages. Chunks change neither the header nor the version. An ended draft is kept for a minute, so that
 * connected readers get the rest and a late writer learns what happened. Then its rows are deleted in steps.
 */
import { append } from './append.ts';
import { withAskersOfDraft } from './people/unfinished-answers.ts';
import { equalBytes } from '../../base/codec.ts';
import type { CommandOf } from '../records/commands.ts';
import { hasRule } from '../records/format-rules.ts';
import { draftDueAt, draftsWrite, draftWrite, encodeChunks, findDraftRow, isDraftId, listAside, listDrafts, readDraft, readDraftChunks } from '../records/draft-rows.ts';
import type { Draft } from '../records/draft-rows.ts';
import { findAnswer } from '../records/idempotency.ts';
import { refuse } from '../records/outcome.ts';
import type { Refusal, Reply, Target } from '../records/outcome.ts';
import type { Rows, Write } from '../records/tables.ts';
import type { Transaction } from './transaction.ts';

/** Ended drafts that a context keeps; a new draft takes the place of the oldest. */
const ENDED_MAX = 256;
/** Chunk rows that one command deletes. */
export const DRAFT_STEP_ROWS_MAX = 1000;
/** Added to the size of each row, so that tiny ones are bounded too. */
export const DRAFT_ROW_BYTES = 64;
export const DRAFT_METADATA_BYTES_MAX = 1024;
export const DRAFT_TTL_SECONDS_DEFAULT = 60;
export const DRAFT_TTL_SECONDS_MAX = 86_400;
const LF = 0x0a;

export function openDraft(tx: Transaction, command: CommandOf<'draft_open'>): Reply {
  const target = tx.target();
  const { rows, context, format } = target;
  const { draft: id, ttlSeconds, metadataText, openMax } = command;
  if (!isDraftId(id) || metadataText.length > DRAFT_METADATA_BYTES_MAX || ttlSeconds < 1 || ttlSeconds > DRAFT_TTL_SECONDS_MAX) return refuse('invalid_command');
  const drafts = listDrafts(rows, context);
  const existing = drafts.open.includes(id) || drafts.ended.includes(id) ? readDraft(rows, context, id) : null;
  if (existing !== null) {
    if (existing.state !== 'open') return refuseEnded(existing);
    const isRepeated = existing.ttlSeconds === ttlSeconds && equalBytes(existing.metadataText, metadataText);
    return isRepeated ? accepted(existing, existing.offset) : { ok: false, code: 'draft_conflict', offset: existing.offset };
  }
  if (drafts.open.length >= openMax) return { ok: false, code: 'too_many_drafts', open: drafts.open.length };
  const [oldestId = '', ...newer] = drafts.ended;
  const oldest = drafts.ended.length < ENDED_MAX ? null : readDraft(rows, context, oldestId);
  if (oldest !== null && (!hasRule(format, 'draftEviction') || oldest.rowCount > DRAFT_STEP_ROWS_MAX)) return { ok: false, code: 'too_many_drafts', open: 0 };
  const evicted = oldest === null ? [] : deletions(target, oldestId, oldest).slice(0, -1);
  const draft = newDraft(command, target);
  tx.write([...evicted, draftWrite({ rows, context }, id, draft), draftsWrite({ rows, context }, { open: [...drafts.open, id], ended: oldest === null ? drafts.ended : newer })]);
  return accepted(draft, 0);
}

export function newDraft({ bytesMax, ttlSeconds, metadataText, origin }: CommandOf<'draft_open' | 'call_begin'>, { header, stampMs, format }: Target): Draft {
  const question = hasRule(format, 'withdrawnQuestions') && { asked: { version: header.version, lastSeq: header.lastSeq } };
  const author = hasRule(format, 'draftsOfAllAskers') && Boolean(origin?.person) && { hasAuthor: true };
  return { state: 'open', offset: 0, rowCount: 0, bytes: 0, bytesMax, ttlSeconds, metadataText, updatedAt: stampMs, isStopped: false, seq: 0, version: 0, ...question, ...author };
}

export function addToDraft(tx: Transaction, { draft: id, offset, lines }: CommandOf<'draft_add'>): Reply {
  const { rows, context, header, stampMs } = tx.target();
  // A call aside (calls.ts) stores no message, so it may still renew its draft.
  if (header.status !== 'active' && !listAside(rows, context).includes(id)) return refuse('context_tombstoned');
  const draft = readDraft(rows, context, id);
  if (draft?.state !== 'open') return refuseEnded(draft);
  if (lines.length === 0 && draft.call === undefined) return refuse('invalid_command');
  if (lines.length === 0) {
    tx.write([draftWrite(tx, id, { ...draft, updatedAt: Math.max(stampMs, draft.updatedAt) })]);
    return accepted(draft, draft.offset);
  }
  const next = offset + countLines(lines);
  if (offset !== draft.offset) {
    const isRepeated = offset < draft.offset && isStored(rows, context, { id, draft, offset, lines });
    return isRepeated ? accepted(draft, next) : { ok: false, code: 'draft_conflict', offset: draft.offset };
  }
  const bytes = draft.bytes + lines.length + DRAFT_ROW_BYTES;
  if (bytes > draft.bytesMax) return { ok: false, code: 'draft_full', bytesMax: draft.bytesMax };
  const grown: Draft = { ...draft, offset: next, rowCount: draft.rowCount + 1, bytes, updatedAt: Math.max(stampMs, draft.updatedAt) };
  const chunks: Write = { table: 'draftChunk', context, key: `${id}/${draft.rowCount}`, value: encodeChunks({ offset, lines }) };
  tx.write([draftWrite(tx, id, grown), chunks]);
  tx.emit({ type: 'draft', context, draft: id });
  return accepted(grown, next);
}

/** Asks the writer to stop; the answer to its next chunks says so. */
export function stopDraft(tx: Transaction, { draft: id }: CommandOf<'draft_stop'>): Reply {
  const draft = readDraft(tx.rows, tx.context, id);
  if (draft?.state !== 'open') return refuseEnded(draft);
  const stopped = { ...draft, isStopped: true };
  if (!draft.isStopped) tx.write([draftWrite(tx, id, stopped)]);
  return accepted(stopped, draft.offset);
}

/** `deleted` ends an open draft now. `expired` does what is due: ends it, or deletes rows of one that ended. */
export function endDraft(tx: Transaction, { draft: id, reason }: CommandOf<'draft_end'>): Reply {
  const target = tx.target();
  const draft = readDraft(target.rows, target.context, id);
  const done = { ok: true, type: 'draft_end', isLeft: false } as const;
  if (draft === null || (reason === 'expired' && target.stampMs < draftDueAt(draft))) return done;
  if (draft.state === 'open') {
    close(tx, target, id, { ...draft, state: draft.isStopped ? 'stopped' : reason });
    return done;
  }
  if (reason !== 'expired') return done;
  tx.write(deletions(target, id, draft));
  return { ...done, isLeft: draft.rowCount > DRAFT_STEP_ROWS_MAX };
}

/** Appends the final messages and ends the draft, both or neither. */
export function finishDraft(tx: Transaction, { draft: id, append: fields }: CommandOf<'draft_finish'>): Reply {
  const target = tx.target();
  const { context, rows } = target;
  const draft = readDraft(rows, context, id);
  const isRepeated = fields.idempotency !== null && findAnswer(target, fields.idempotency.key) !== null;
  // A repeated call gets its first answer.
  if (draft?.state !== 'open' && !isRepeated) return refuseEnded(draft);
  const reply = append(tx, { type: 'append', context, ...(draft === null ? fields : withAskersOfDraft(target, draft, fields)) });
  if (draft?.state !== 'open' || !reply.ok || reply.type !== 'append') return reply;
  close(tx, target, id, { ...draft, state: 'finished', seq: reply.seqs?.[0] ?? reply.firstSeq, version: tx.target().header.version });
  return reply;
}

/** Stores the draft's final state. `start`: the context before the command. */
function close(tx: Transaction, start: Target, id: string, draft: Draft): void {
  const { rows, context, stampMs } = start;
  const { open, ended } = listDrafts(rows, context);
  tx.write([
    draftWrite(start, id, { ...draft, updatedAt: Math.max(stampMs, draft.updatedAt) }),
    draftsWrite(start, { open: open.filter((other) => other !== id), ended: [...ended, id] }),
  ]);
  tx.emit({ type: 'draft', context, draft: id });
  tx.emit({ type: 'draft_closed', id, draft });
}

/** Deletes an ended draft's last chunks, and with its first ones the draft itself. */
function deletions({ rows, context }: Target, id: string, draft: Draft): Write[] {
  const rowCount = Math.max(0, draft.rowCount - DRAFT_STEP_ROWS_MAX);
  const writes: Write[] = [];
  for (let number = rowCount; number < draft.rowCount; number++) writes.push({ table: 'draftChunk', context, key: `${id}/${number}`, value: null });
  if (rowCount > 0) return [...writes, draftWrite({ rows, context }, id, { ...draft, rowCount })];
  const { open, ended } = listDrafts(rows, context);
  return [...writes, { table: 'draft', context, key: id, value: null }, draftsWrite({ rows, context }, { open, ended: ended.filter((other) => other !== id) })];
}

function accepted({ isStopped }: Draft, offset: number): Reply {
  return { ok: true, type: 'draft', offset, isStopped };
}

export function refuseEnded(draft: Draft | null): Refusal {
  if (draft === null || draft.state === 'open') return refuse('draft_not_found');
  return { ok: false, code: 'draft_ended', reason: draft.state, seq: draft.seq };
}

/** Whether the row that begins at `offset` has these lines. */
function isStored(rows: Rows, context: string, { id, draft, offset, lines }: { id: string; draft: Draft; offset: number; lines: Uint8Array }): boolean {
  const stored = readDraftChunks(rows, context, id, findDraftRow(rows, context, { id, draft, offset }));
  return stored !== null && stored.offset === offset && equalBytes(stored.lines, lines);
}

function countLines(lines: Uint8Array): number {
  let count = 1;
  for (let at = lines.indexOf(LF); at >= 0; at = lines.indexOf(LF, at + 1)) count++;
  return count;
}
