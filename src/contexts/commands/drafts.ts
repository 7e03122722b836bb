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
import { draftDueAt, draftsWrite, draftWrite, encodeChunks, findDraftRow, isDraftId, listDrafts, readDraft, readDraftChunks } from '../records/draft-rows.ts';
import type { Draft } from '../records/draft-rows.ts';
import { findAnswer } from '../records/idempotency.ts';
import { answer, refuse } from '../records/outcome.ts';
import type { Outcome, Target } from '../records/outcome.ts';
import type { Rows, Write } from '../records/tables.ts';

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

export function openDraft(target: Target, command: CommandOf<'draft_open'>): Outcome {
  const { rows, context, format } = target;
  const { draft: id, ttlSeconds, metadataText, openMax } = command;
  if (!isDraftId(id) || metadataText.length > DRAFT_METADATA_BYTES_MAX || ttlSeconds < 1 || ttlSeconds > DRAFT_TTL_SECONDS_MAX) return refuse('invalid_command');
  const drafts = listDrafts(rows, context);
  const existing = drafts.open.includes(id) || drafts.ended.includes(id) ? readDraft(rows, context, id) : null;
  if (existing !== null) {
    if (existing.state !== 'open') return refuseEnded(existing);
    const isRepeated = existing.ttlSeconds === ttlSeconds && equalBytes(existing.metadataText, metadataText);
    return answer(isRepeated ? accepted(existing, existing.offset) : { ok: false, code: 'draft_conflict', offset: existing.offset });
  }
  if (drafts.open.length >= openMax) return answer({ ok: false, code: 'too_many_drafts', open: drafts.open.length });
  const [oldestId = '', ...newer] = drafts.ended;
  const oldest = drafts.ended.length < ENDED_MAX ? null : readDraft(rows, context, oldestId);
  if (oldest !== null && (!hasRule(format, 'draftEviction') || oldest.rowCount > DRAFT_STEP_ROWS_MAX)) return answer({ ok: false, code: 'too_many_drafts', open: 0 });
  const evicted = oldest === null ? [] : deleteRows(target, oldestId, oldest).writes.slice(0, -1);
  const draft = newDraft(command, target);
  const writes = [...evicted, draftWrite({ rows, context }, id, draft), draftsWrite({ rows, context }, { open: [...drafts.open, id], ended: oldest === null ? drafts.ended : newer })];
  return { ...answer(accepted(draft, 0)), writes };
}

export function newDraft({ bytesMax, ttlSeconds, metadataText, origin }: CommandOf<'draft_open' | 'call_begin'>, { header, stampMs, format }: Target): Draft {
  const question = hasRule(format, 'withdrawnQuestions') && { asked: { version: header.version, lastSeq: header.lastSeq } };
  const author = hasRule(format, 'draftsOfAllAskers') && Boolean(origin?.person) && { hasAuthor: true };
  return { state: 'open', offset: 0, rowCount: 0, bytes: 0, bytesMax, ttlSeconds, metadataText, updatedAt: stampMs, isStopped: false, seq: 0, version: 0, ...question, ...author };
}

export function addToDraft({ rows, context, stampMs }: Target, { draft: id, offset, lines }: CommandOf<'draft_add'>): Outcome {
  const draft = readDraft(rows, context, id);
  if (draft?.state !== 'open') return refuseEnded(draft);
  if (lines.length === 0 && draft.call === undefined) return refuse('invalid_command');
  if (lines.length === 0) return { ...answer(accepted(draft, draft.offset)), writes: [draftWrite({ rows, context }, id, { ...draft, updatedAt: Math.max(stampMs, draft.updatedAt) })] };
  const next = offset + countLines(lines);
  if (offset !== draft.offset) {
    const isRepeated = offset < draft.offset && isStored(rows, context, { id, draft, offset, lines });
    return answer(isRepeated ? accepted(draft, next) : { ok: false, code: 'draft_conflict', offset: draft.offset });
  }
  const bytes = draft.bytes + lines.length + DRAFT_ROW_BYTES;
  if (bytes > draft.bytesMax) return answer({ ok: false, code: 'draft_full', bytesMax: draft.bytesMax });
  const grown: Draft = { ...draft, offset: next, rowCount: draft.rowCount + 1, bytes, updatedAt: Math.max(stampMs, draft.updatedAt) };
  const chunks: Write = { table: 'draftChunk', context, key: `${id}/${draft.rowCount}`, value: encodeChunks({ offset, lines }) };
  return { ...answer(accepted(grown, next)), events: [{ type: 'draft', context, draft: id }], writes: [draftWrite({ rows, context }, id, grown), chunks] };
}

/** Asks the writer to stop; the answer to its next chunks says so. */
export function stopDraft({ rows, context }: Target, { draft: id }: CommandOf<'draft_stop'>): Outcome {
  const draft = readDraft(rows, context, id);
  if (draft?.state !== 'open') return refuseEnded(draft);
  const stopped = { ...draft, isStopped: true };
  return { ...answer(accepted(stopped, draft.offset)), writes: draft.isStopped ? [] : [draftWrite({ rows, context }, id, stopped)] };
}

/** `deleted` ends an open draft now. `expired` does what is due: ends it, or deletes rows of one that ended. */
export function endDraft(target: Target, { draft: id, reason }: CommandOf<'draft_end'>): Outcome {
  const draft = readDraft(target.rows, target.context, id);
  const done = answer({ ok: true, type: 'draft_end', isLeft: false });
  if (draft === null) return done;
  if (reason === 'expired' && target.stampMs < draftDueAt(draft)) return done;
  if (draft.state === 'open') return { ...done, ...close(target, id, draft, { state: draft.isStopped ? 'stopped' : reason }) };
  return reason === 'expired' ? deleteRows(target, id, draft) : done;
}

/** Appends the final messages and ends the draft, both or neither. */
export function finishDraft(target: Target, { draft: id, append: fields }: CommandOf<'draft_finish'>): Outcome {
  const { context, header, rows } = target;
  const draft = readDraft(rows, context, id);
  const isRepeated = fields.idempotency !== null && findAnswer(target, fields.idempotency.key) !== null;
  // A repeated call gets its first answer.
  if (draft?.state !== 'open' && !isRepeated) return refuseEnded(draft);
  const outcome = append(target, { type: 'append', context, ...(draft === null ? fields : withAskersOfDraft(target, draft, fields)) });
  const { reply } = outcome;
  if (draft?.state !== 'open' || !reply.ok || reply.type !== 'append') return outcome;
  const { writes, events } = close(target, id, draft, { state: 'finished', seq: reply.seqs?.[0] ?? reply.firstSeq, version: outcome.header?.version ?? header.version });
  return { ...outcome, writes: [...outcome.writes, ...writes], events: [...outcome.events, ...events] };
}

function close({ rows, context, stampMs }: Target, id: string, draft: Draft, end: Pick<Draft, 'state'> & Partial<Draft>): Pick<Outcome, 'writes' | 'events'> {
  const { open, ended } = listDrafts(rows, context);
  return {
    writes: [
      draftWrite({ rows, context }, id, { ...draft, ...end, updatedAt: Math.max(stampMs, draft.updatedAt) }),
      draftsWrite({ rows, context }, { open: open.filter((other) => other !== id), ended: [...ended, id] }),
    ],
    events: [{ type: 'draft', context, draft: id }],
  };
}

function deleteRows({ rows, context }: Target, id: string, draft: Draft): Outcome {
  const rowCount = Math.max(0, draft.rowCount - DRAFT_STEP_ROWS_MAX);
  const writes: Write[] = [];
  for (let number = rowCount; number < draft.rowCount; number++) writes.push({ table: 'draftChunk', context, key: `${id}/${number}`, value: null });
  if (rowCount > 0) {
    writes.push(draftWrite({ rows, context }, id, { ...draft, rowCount }));
  } else {
    const { open, ended } = listDrafts(rows, context);
    writes.push({ table: 'draft', context, key: id, value: null }, draftsWrite({ rows, context }, { open, ended: ended.filter((other) => other !== id) }));
  }
  return { ...answer({ ok: true, type: 'draft_end', isLeft: rowCount > 0 }), writes };
}

function accepted({ isStopped }: Draft, offset: number): Outcome['reply'] {
  return { ok: true, type: 'draft', offset, isStopped };
}

export function refuseEnded(draft: Draft | null): Outcome {
  if (draft === null || draft.state === 'open') return refuse('draft_not_found');
  return answer({ ok: false, code: 'draft_ended', reason: draft.state, seq: draft.seq });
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
