/**
 * A call of a model is two commands. `call_begin` stores the question and opens the call, and
 * `call_end` stores the answer together with the call's record. In between, the call is a draft
 * with the call's id. So it keeps other turns waiting, can be followed and stopped, and expires.
 *
 *   the call is ended by             its record says             a later call_end
 *   call_end                         as that command says        changes nothing
 *   its expiry, or its retry         lost                        adds only usage and times
 *   an erasure, or a draft's route   stopped                     adds only usage and times
 *   a change of its question         stopped                     adds only usage and times
 *   a purge, also with keep_id       unmeasured, in the ledger   changes nothing
 */
import { equalBytes } from '../../base/codec.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { markWrites } from '../records/answer-marks.ts';
import { messageRoom, usedTokens, type CallResult, type Usage } from '../records/budget.ts';
import { removalOf, rewindOf, type CommandOf, type TurnChanges } from '../records/commands.ts';
import { isVisible, type ContextHeader } from '../records/context-record.ts';
import { hasRule } from '../records/format-rules.ts';
import { copiesWrite } from '../records/turns/copies.ts';
import {
  asideWrite,
  draftDeletions,
  draftsWrite,
  draftWrite,
  listAside,
  listDrafts,
  readDraft,
  turnDraftWrite,
  type Draft,
} from '../records/draft-rows.ts';
import { findAnswer, rememberAnswer } from '../records/idempotency.ts';
import { ledgerWrites } from '../records/calls/ledger.ts';
import { CostRows, resultOf, withResult } from '../records/calls/model-calls.ts';
import { answer, type Outcome, type Reply, type Target } from '../records/outcome.ts';
import { callerIn, callerOf } from '../records/people/callers.ts';
import type { Write } from '../records/tables.ts';
import { windowNow } from '../records/window-history.ts';
import { withAuthorsOfCopies } from './people/original-authors.ts';
import { withAskersOfDraft } from './people/unfinished-answers.ts';
import { HotRows } from './restore-messages.ts';
import { keepReturned, moveBranches } from './turn-branches.ts';
import { newDraft, refuseEnded } from './drafts.ts';
import type { StepCommand, Transaction } from './transaction.ts';

type Begin = CommandOf<'call_begin'>;
type End = CommandOf<'call_end'>;
type Key = NonNullable<End['idempotency']>;
type Refusal = Extract<Reply, { readonly ok: false }>;

/** Calls aside that one context may have open. */
const ASIDE_MAX = 256;
const ENDED: Reply = { ok: true, type: 'call_end', wasLost: false };

export function beginCall(tx: Transaction, command: Begin, format: number): Outcome {
  const { context } = tx;
  const { call, create, turn } = command;
  if (isRepetition(tx, command)) return answer(begunReply(tx.target()));
  if (tx.header === undefined && create !== null) {
    const put = { settings: create, ifConfigRevision: -1, mustExist: false };
    tx.run({ type: 'put', context, ...put });
  }
  if (command.hasOwnId === true) tx.run({ type: 'own_id', context });
  if (turn !== null && hasRule(format, 'keptTasks')) keepTasks(tx, format);
  const refusal =
    absenceOf(tx.header) ??
    (turn === null ? listCallAside(tx, call) : takeTurn(tx, { call, turn, format }));
  if (refusal !== null) return answer(refusal);
  const target = tx.target();
  const { version } = target.header;
  const caller = hasRule(format, 'callers') && callerIn(target, command.origin);
  const report = { ...command.report, ...caller, version };
  const draft = { ...newDraft(command, { ...target, format }), call: report };
  if (turn === null) tx.add({ writes: [draftWrite(tx, call, draft)] });
  else openTurn(tx, { call, draft, format });
  return tx.outcome(begunReply(target));
}

/** `takeTurn` has left no other draft open. */
function openTurn(
  tx: Transaction,
  { call, draft, format }: Omit<Taking, 'turn'> & { readonly draft: Draft },
): void {
  const { context } = tx;
  const { open, ended } = listDrafts(tx.rows, context);
  // A question of very many messages comes in several commands. The first one chooses the draft's place.
  const isInList = hasRule(format, 'turnDraftInList') && !open.includes(call);
  const writes = isInList
    ? [turnDraftWrite(tx, call, draft)]
    : [draftsWrite(tx, { open: [call], ended }), draftWrite(tx, call, draft)];
  tx.add({ writes, events: [{ type: 'draft', context, draft: call }] });
}

function keepTasks(tx: Transaction, format: number): void {
  const { header } = tx;
  if (!isVisible(header)) return;
  const next = header.version + 1;
  const lacksOrder = hasRule(format, 'taskOrder') && header.taskOrderSince === undefined;
  if (header.tasksSince !== undefined && !lacksOrder) return;
  const since = {
    tasksSince: header.tasksSince ?? next,
    ...(lacksOrder && { taskOrderSince: next }),
  };
  tx.addWithHeader({ header: { ...header, ...since } });
}

/** A node repeats the command if it has lost the reply. A further one of its call has a newer version. */
function isRepetition({ rows, context, header }: Transaction, { call, turn }: Begin): boolean {
  if (!isVisible(header) || header.version === turn?.ifVersion) return false;
  const draft = readDraft(rows, context, call);
  if (draft?.state !== 'open' || draft.call === undefined) return false;
  return turn === null || draft.call.version > turn.ifVersion;
}

function begunReply(target: Target): Reply {
  const { version, lastSeq, window } = target.header;
  return {
    ok: true,
    type: 'call_begin',
    version,
    lastSeq,
    countedTokens: window.tokens,
    usedTokens: usedTokens(window.tokens, target.header),
    isWindowWhole: isWindowWhole(target),
  };
}

function absenceOf(header: ContextHeader | undefined): Refusal | null {
  if (isVisible(header)) return null;
  if (header === undefined) return { ok: false, code: 'context_not_found' };
  return { ok: false, code: header.status === 'purged' ? 'context_purged' : 'context_exists' };
}

function listCallAside(tx: Transaction, call: string): Refusal | null {
  const others = listAside(tx.rows, tx.context);
  if (others.length >= ASIDE_MAX)
    return { ok: false, code: 'too_many_drafts', open: others.length };
  tx.add({ writes: [asideWrite(tx.context, [...others, call])] });
  return null;
}

interface Taking {
  readonly call: string;
  readonly turn: TurnChanges;
  readonly format: number;
}

function takeTurn(tx: Transaction, { call, turn, format }: Taking): Refusal | null {
  const { context } = tx;
  const before = tx.target();
  const drafts = listDrafts(before.rows, context);
  // A question of very many messages comes in several commands, between which its call may expire.
  if (drafts.ended.includes(call))
    return { ok: false, code: 'draft_ended', reason: 'expired', seq: 0 };
  const open = drafts.open.filter((id) => id !== call);
  const refusal =
    keyRefusal(before, turn.idempotency) ??
    turnRefusal(before.header, open, turn) ??
    staleRefusal(before.header, turn, format);
  if (refusal !== null) return refusal;
  const hot = new HotRows(before);
  const authored = withAuthorsOfCopies({ ...before, commandFormat: format }, turn, hot);
  const needsOriginals =
    hasRule(format, 'allCopiesKeepAuthors') && before.config.ownership !== undefined;
  const missing = needsOriginals ? hot.refusal()?.reply : undefined;
  if (missing?.ok === false) return missing;
  if (open.includes(turn.replaces)) giveWay(tx, turn.replaces);
  for (const step of stepsOf(context, authored, format)) {
    const reply = tx.run(step);
    if (!reply.ok) return reply;
  }
  if (turn.copies.length > 0) {
    const copies = turn.copies.map(({ seq, index }) => ({
      original: seq,
      copy: before.header.lastSeq + 1 + index,
    }));
    tx.add({ writes: [copiesWrite(tx.rows, context, copies)] });
  }
  moveBranches(tx, turn, before.header);
  if (turn.checksumKey !== undefined && before.header.checksumKey === undefined)
    tx.addWithHeader({ header: { ...tx.target().header, checksumKey: turn.checksumKey } });
  if (turn.idempotency !== null) rememberKey(tx, turn.idempotency, 0);
  return null;
}

function turnRefusal(
  { status, version, erasedVersion }: ContextHeader,
  open: readonly string[],
  turn: TurnChanges,
): Refusal | null {
  if (status !== 'active') return { ok: false, code: 'context_tombstoned' };
  if (erasedVersion > turn.arrivalVersion) return { ok: false, code: 'call_erased' };
  if (open.some((id) => id !== turn.replaces))
    return { ok: false, code: 'too_many_drafts', open: open.length };
  if (version !== turn.ifVersion)
    return { ok: false, code: 'conflict', expected: turn.ifVersion, found: version };
  return null;
}

/** A turn that was planned from a stale read names the revision of the settings that it has read. */
function staleRefusal(header: ContextHeader, turn: TurnChanges, format: number): Refusal | null {
  const expected = turn.put?.ifConfigRevision ?? -1;
  if (expected === -1 || !hasRule(format, 'checkedPlans')) return null;
  const { configRevision: found, version } = header;
  if (expected !== found) return { ok: false, code: 'revision_conflict', expected, found };
  // The plan has read the checksum key. The erasure of a removed message deletes it, and makes no version.
  if (turn.checksumKey === undefined && header.checksumKey === undefined)
    return { ok: false, code: 'conflict', expected: version, found: version };
  return null;
}

function stepsOf(
  context: string,
  { put, edits, append }: TurnChanges,
  format: number,
): StepCommand[] {
  const steps: StepCommand[] = [];
  // An empty `put` only names the revision, which `staleRefusal` has checked.
  const skipsPut = hasRule(format, 'checkedPlans') && Object.keys(put?.settings ?? {}).length === 0;
  if (put !== null && !skipsPut) steps.push({ type: 'put', context, ...put });
  for (const edit of edits) steps.push({ type: 'edit', context, ...edit });
  if (append !== null) steps.push({ type: 'append', context, ...append });
  return steps;
}

/** Ends the first attempt of a retry. */
function giveWay(tx: Transaction, id: string): void {
  const { context } = tx;
  const report = readDraft(tx.rows, context, id)?.call;
  tx.run({ type: 'draft_end', context, draft: id, reason: 'deleted' });
  if (report !== undefined) recordUnfinished(tx, report, { status: 'lost' });
}

/** A key outlasts the messages of its call, so that a late retry does not store erased text again. */
function keyRefusal(target: Target, key: Key | null): Refusal | null {
  const first = key === null ? null : findAnswer(target, key.key);
  if (key === null || first === null) return null;
  const { firstSeq: seq, firstVersion: erasedVersion } = first;
  const isRepeated = equalBytes(first.digest, key.digest);
  if (seq > 0 && !isRepeated) return { ok: false, code: 'idempotency_conflict' };
  if (seq > 0) return { ok: false, code: 'call_answered', seq };
  if (isRepeated && erasedVersion !== target.header.erasedVersion)
    return { ok: false, code: 'call_erased' };
  return null;
}

/** `seq`: the last message of the call's answer; 0 before it has one. */
function rememberKey(tx: Transaction, { key, digest }: Key, seq: number): void {
  const target = tx.target();
  const { header } = target;
  const writes: Write[] = [];
  const remembered = {
    digest,
    firstSeq: seq,
    firstVersion: header.erasedVersion,
    tokens: [],
    seqs: [],
    versions: [],
  };
  const ring = rememberAnswer(target, key, remembered, writes);
  tx.addWithHeader({ writes, header: { ...header, ...ring } });
}

function isWindowWhole({ header, config }: Target): boolean {
  const { window, lastSeq, removedCount } = header;
  if (window.replacementCount > 0 || window.summary !== undefined) return false;
  if (window.count !== lastSeq - removedCount || window.reduced !== undefined) return false;
  return window.tokens <= messageRoom(config.policy, config.tokenBudget, header);
}

export function endCall(tx: Transaction, command: End, format: number): Outcome {
  const { context } = tx;
  const { call, report, chunks, idempotency, takeBack } = command;
  const absence = absenceOf(tx.header);
  if (absence !== null) return answer(absence);
  const draft = readDraft(tx.rows, context, call);
  if (draft?.state !== 'open' || draft.call === undefined) return endLate(tx, command, draft);
  // Chunks that the draft refuses, as a full one does, must not cost the answer.
  for (const write of chunks) tx.run({ type: 'draft_add', context, draft: call, ...write });
  // A draft without readers goes at once. Else a third command would have to delete it.
  const hasReaders = chunks.length > 0 || draft.rowCount > 0;
  if (!hasReaders) discardCall(tx, call);
  const target = { ...tx.target(), commandFormat: format };
  // The report is nearly always of this window. After the answer, it would be rebuilt from rows.
  const view = hasRule(format, 'reportOfPresentWindow') ? windowNow(tx.rows, context) : null;
  const answered = command.answer && withAskersOfDraft(target, draft, command.answer);
  const reply = storeAnswer(tx, { ...command, answer: answered }, hasReaders);
  if (!reply.ok) return answer(reply);
  markAnswer(tx, command);
  const refusal = takeBack === null ? null : takeBackQuestion(tx, takeBack);
  if (refusal !== null) return answer(refusal);
  if (idempotency !== null) rememberKey(tx, idempotency, tx.target().header.lastSeq);
  if (report !== null)
    tx.run({ type: 'model_call', context, ...report, ...callerOf(draft.call), view });
  return tx.outcome(ENDED);
}

function storeAnswer(
  tx: Transaction,
  { call: draft, answer: append }: End,
  hasDraft: boolean,
): Reply {
  const { context } = tx;
  if (!hasDraft) return append === null ? ENDED : tx.run({ type: 'append', context, ...append });
  if (append === null) return tx.run({ type: 'draft_end', context, draft, reason: 'deleted' });
  return tx.run({ type: 'draft_finish', context, draft, append });
}

function markAnswer(tx: Transaction, { marks }: End): void {
  const { context } = tx;
  const seq = tx.header?.lastSeq ?? 0;
  if (marks === undefined || seq === tx.stored.header(context)?.lastSeq) return;
  tx.add({ writes: markWrites(tx.rows, { context, seq }, marks) });
}

/** Messages that others have appended meanwhile stay. */
function takeBackQuestion(
  tx: Transaction,
  { fromSeq, toSeq }: NonNullable<End['takeBack']>,
): Refusal | null {
  const { context, header, config } = tx.target();
  if (header.lastSeq === toSeq) {
    const reply = tx.run({ type: 'append', context, ...rewindOf(fromSeq - 1, config.model) });
    if (!reply.ok) return reply;
    keepReturned(tx, fromSeq);
    return null;
  }
  for (let seq = toSeq; seq >= fromSeq && seq > toSeq - MESSAGES_MAX; seq--) {
    const reply = tx.run({ type: 'edit', context, ...removalOf(seq) });
    if (!reply.ok && reply.code !== 'message_not_found') return reply;
  }
  return null;
}

/**
 * An end with text is refused whole, which keeps that text out of the log after an erasure
 * (src/replication/keep-out-of-log.ts). The node then sends the record alone.
 */
function endLate(tx: Transaction, command: End, draft: Draft | null): Outcome {
  const { context } = tx;
  const { call, report } = command;
  const recorded = new CostRows(tx.rows, context).find(call);
  const first = recorded && resultOf(recorded.usage);
  // Only `call_end` gives a call these statuses, so this one is a repetition.
  if (first?.status === 'completed' || first?.status === 'failed') return answer(ENDED);
  if (command.answer !== null || command.chunks.length > 0) return refuseEnded(draft);
  const measured = report && resultOf(report);
  if (first === undefined || report === null || !measured) return answer(ENDED);
  const corrected = withResult(report, { ...measured, status: first.status });
  tx.run({ type: 'model_call', context, ...corrected, ...callerOf(recorded?.usage) });
  return tx.outcome({ ok: true, type: 'call_end', wasLost: first.status === 'lost' });
}

/** Deletes the draft of an open call. Only an erasure may do that to one with chunks. */
export function discardCall(tx: Transaction, call: string): void {
  const { context, rows } = tx;
  const { open, ended } = listDrafts(rows, context);
  tx.add({ writes: draftDeletions(tx, call) });
  if (!open.includes(call)) return unlistCallAside(tx, call);
  const others = open.filter((id) => id !== call);
  tx.add({
    writes: [draftsWrite(tx, { open: others, ended })],
    events: [{ type: 'draft', context, draft: call }],
  });
}

export function unlistCallAside(tx: Transaction, call: string): void {
  const listed = listAside(tx.rows, tx.context);
  const others = listed.filter((id) => id !== call);
  if (others.length < listed.length) tx.add({ writes: [asideWrite(tx.context, others)] });
}

interface ForcedEnd {
  readonly status: CallResult['status'];
  /** For a call that ends with its context's costs. See `appLedgerOf`. */
  readonly appLedger?: string | undefined;
}

/** Records a call that did not end by itself. `report`: that of its `call_begin`. */
export function recordUnfinished(
  tx: Transaction,
  report: Usage,
  { status, appLedger }: ForcedEnd,
): void {
  const { context, header, stampMs } = tx;
  const usage = withResult(report, {
    status,
    isRefused: false,
    error: null,
    firstTokenMs: -1,
    durationMs: -1,
  });
  const model = report.details?.model ?? '';
  if (status === 'lost') tx.add({ events: [{ type: 'call_lost', context, model }] });
  const hasCosts = isVisible(header) && usage.version >= header.clearedVersion;
  if (hasCosts) tx.run({ type: 'model_call', context, ...usage });
  else tx.add({ writes: ledgerWrites(tx.rows, { context, appLedger }, [{ usage, stampMs }]) });
}
