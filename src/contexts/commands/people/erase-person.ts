/**
 * The erasure of a person in one context. `purge_owned` purges it if it is hers. Otherwise the
 * proposer reads which messages are hers (window/authored.ts), `erase_author` erases them in steps,
 * and the last step removes her id. Until then the index has her, so a later call continues. If her
 * words may be elsewhere in it, the context is listed among her leftovers.
 */
import { firstWhere } from '../../../base/binary-search.ts';
import { encodeUtf8, textOf } from '../../../base/codec.ts';
import { mergePatch } from '../../../base/json.ts';
import { holds, minus, seqsOf } from '../../../base/seq-ranges.ts';
import { authorRemoval, authorWrites, readAuthor } from '../../records/people/authors.ts';
import { shareOf } from '../../records/people/what-an-erasure-takes.ts';
import { removalOf, type CommandOf } from '../../records/commands.ts';
import { isVisible } from '../../records/context-record.ts';
import { hasRule } from '../../records/format-rules.ts';
import type { ContextHeader } from '../../records/context-record.ts';
import { listDrafts } from '../../records/draft-rows.ts';
import { erasedSeqs, erasuresOf } from '../../records/erasures.ts';
import { personHash } from '../../records/people/erasure-fences.ts';
import { leavesTraces, leftoversWrites } from '../../records/people/leftovers.ts';
import { answer, refuse, windowEvent, type Outcome, type Reply } from '../../records/outcome.ts';
import type { Target } from '../../records/outcome.ts';
import { namesIn, ownedBy, ownershipOf, USER_FIELD } from '../../records/people/ownership.ts';
import { isIdleBefore } from '../../records/retention.ts';
import { listing, type Rows } from '../../records/tables.ts';
import { tenantOf } from '../../records/tenants.ts';
import { encodeCut, versionOfSeq } from '../../records/window-history.ts';
import { authoredPage } from '../../window/authored.ts';
import { afterStep } from '../edit-messages.ts';
import { canErase, eraseRange } from '../erase-messages.ts';
import { eraseReplacements } from '../erase-replacements.ts';
import { indexedConfig, purge, type Proposal } from '../purge.ts';
import { skipUsed } from '../skip-versions.ts';
import { statusCut } from '../tombstone.ts';
import type { Transaction } from '../transaction.ts';
import { ownershipChange } from './change.ts';
import { namelessDraftsOf } from './unfinished-answers.ts';

/** Messages of one command: each is a change of the window, and may read its history. */
export const ERASED_AT_ONCE = 16;

type Step = CommandOf<'erase_author'>;

export function purgeOwned(
  rows: Rows,
  { context, person, updatedBefore, hasPosts }: CommandOf<'purge_owned'>,
  { header, ...proposal }: Proposal & { readonly header: ContextHeader },
): Outcome {
  const config = indexedConfig(rows, context);
  const found = shareOf(rows, { context, config }, person);
  const isSpared =
    updatedBefore !== null && !isIdleBefore(rows, context, { header, timeMs: updatedBefore });
  // An unfinished fork or restore cannot be edited, and its source still has the others' messages.
  const isWhole = found === 'whole' || (found === 'part' && !isVisible(header));
  const share = isSpared ? 'none' : isWhole ? 'whole' : found;
  const reply = { ok: true, type: 'purge_owned', share } as const;
  if (share !== 'whole' || config === null) return answer(reply);
  const needsReading =
    hasRule(proposal.format, 'roomOwners') &&
    ownershipOf(config).basis === 'first' &&
    isReadable(header);
  if (!needsReading || hasPosts === false)
    return { ...purge(rows, context, header, proposal), reply };
  const inPart = answer({ ...reply, share: 'part' });
  return hasPosts ? { ...inPart, ...asShared(rows, { context, header, config }) } : inPart;
}

function isReadable(header: ContextHeader): boolean {
  return isVisible(header) && header.lost === undefined;
}

/** Makes the first speaker one of the authors. */
function asShared(
  rows: Rows,
  { context, header, config }: Pick<Target, 'context' | 'header' | 'config'>,
): Pick<Outcome, 'writes' | 'header' | 'config'> {
  const before = ownershipOf(config);
  const shared = { ...ownedBy(before, '', before.basis), hasAuthors: true };
  const { open: drafts } = listDrafts(rows, context);
  const author = { firstVersion: 1, lastVersion: header.version, drafts };
  const changed = ownershipChange(rows, { context, config }, shared);
  const noted = authorWrites(rows, { context, person: before.owner }, author);
  return { header, config: changed.config, writes: [...changed.writes, ...noted] };
}

/** One step of the erasure of her part. */
export function eraseAuthor(tx: Transaction, command: Step, format: number): Outcome {
  const { context, header: before } = tx;
  const { person, readVersion, isLast } = command;
  if (command.seqs.length > ERASED_AT_ONCE) return refuse('invalid_command');
  const config = tx.rows.config(context) ?? null;
  // The ownership may have changed since the proposer read her messages.
  if (!isVisible(before) || shareOf(tx.rows, { context, config }, person) !== 'part')
    return answer(progress(false));
  if (before.status === 'tombstoned') tx.run({ type: 'undelete', context });

  // Her newest answers and drafts are found by her questions, so they are sought before those go.
  const takesUnread = hasRule(format, 'erasureOfUnread');
  const step = takesUnread ? withUnreadMessages(tx.target(), command) : command;
  if (hasRule(format, 'draftsOfAllAskers')) endDrafts(tx, namelessDraftsOf(tx.target(), person));

  for (const seq of step.seqs) {
    if (isErasedAlready(tx, seq, format)) continue;
    const reply = tx.run({ type: 'edit', context, ...removalOf(seq), erase: true });
    if (!reply.ok) return answer(asOf(before, reply));
  }
  const isDone = isLast && (readAuthor(tx.rows, context, person)?.lastVersion ?? 0) <= readVersion;
  if (isDone && !canErase(tx.target())) return refuse('erasures_pending');
  noteLeftovers(tx, step, isDone);
  if (isDone) forgetPerson(tx, person);
  if (before.status === 'tombstoned') tx.run({ type: 'tombstone', context });
  // An erasure by age must find the context again, and this one must not postpone its expiry.
  if (tx.writeCount > 0)
    tx.addWithHeader({ header: { ...tx.target().header, updatedAt: before.updatedAt } });
  return tx.outcome(progress(isDone));
}

/**
 * The step with the answers to her that were stored after the proposer's read. If they are too
 * many for a step, or her turn goes on beyond one page, the context is listed among her leftovers.
 */
function withUnreadMessages({ rows, context, header, config }: Target, step: Step): Step {
  const { lastSeq } = header;
  const isUnread = (seq: number): boolean => versionOfSeq(rows, context, seq) > step.readVersion;
  const from = { seq: firstWhere(1, lastSeq + 1, isUnread) };
  const source = { rows, context, lastSeq, ownership: ownershipOf(config) };
  const { seqs, unsure, next } = authoredPage(source, { person: step.person, from });
  const hers = seqsOf(minus(minus(seqs, unsure), erasedSeqs(rows, context)));
  const hasLeftovers = unsure.length > 0 || hers.length > ERASED_AT_ONCE || next?.hasAsked === true;
  const all = [...hers.slice(-ERASED_AT_ONCE).toReversed(), ...step.seqs];
  return { ...step, seqs: all, ...(hasLeftovers && { hasLeftovers }) };
}

/** A question that a moderator has erased still has her id (skeletons.ts), so it is erased again. */
function isErasedAlready({ rows, stored, context }: Transaction, seq: number, format: number) {
  if (!hasRule(format, 'skeletons')) return holds(erasedSeqs(rows, context), seq);
  const earlierCount = erasuresOf(stored, context).length;
  return erasuresOf(rows, context).some(({ fromSeq, endSeq, keeps }, index) => {
    const dropsAuthor = keeps === 'kind' || index >= earlierCount;
    return dropsAuthor && fromSeq <= seq && seq < endSeq;
  });
}

function endDrafts(tx: Transaction, drafts: readonly string[]): void {
  for (const draft of drafts)
    tx.run({ type: 'draft_end', context: tx.context, draft, reason: 'deleted' });
}

/** With each step, because a later read no longer sees what followed her questions. */
function noteLeftovers(tx: Transaction, step: Step, isDone: boolean): void {
  const { context, person, hasLeftovers } = step;
  if (hasLeftovers === undefined) return;
  const hasTraces = isDone && leavesTraces(tx.target(), readAuthor(tx.rows, context, person));
  if (hasLeftovers || hasTraces) tx.add({ writes: leftoversWrites(tx.rows, context, person) });
}

/** A refusal also drops the earlier steps, so rows must be restored for the stored header. */
function asOf({ erasedVersion }: ContextHeader, refusal: Extract<Reply, { ok: false }>): Reply {
  return refusal.code === 'rows_needed' ? { ...refusal, erasedVersion } : refusal;
}

function progress(isDone: boolean): Reply {
  return { ok: true, type: 'erase_author', isDone };
}

/** Removes her drafts, compactions and id, and lists one more erasure, which clears the files of them. */
function forgetPerson(tx: Transaction, person: string): void {
  const { context } = tx;
  const author = readAuthor(tx.rows, context, person);
  const hers = listDrafts(tx.rows, context).open.filter((id) => author?.drafts.includes(id));
  endDrafts(tx, hers);
  tx.add({ writes: authorRemoval(tx.rows, context, person) });
  removeUserId(tx, person);
  removeAsker(tx, person);
  takeVersion(tx);

  const target = tx.target();
  const { lastSeq, version } = target.header;
  const scope = { sinceVersion: version, person: personHash(tenantOf(context), person) };
  const listed = eraseRange(target, { fromSeq: lastSeq + 1, endSeq: lastSeq + 1 }, scope);
  tx.addWithHeader(listed);
  tx.addWithHeader(eraseReplacements(afterStep(target, listed), author?.firstVersion ?? version));
  const { header, config } = tx.target();
  tx.add({ events: [windowEvent(context, header, config, true)] });
}

function removeUserId(tx: Transaction, person: string): void {
  const { context, config } = tx.target();
  if (namesIn(config.metadataText).user !== person) return;
  const without = mergePatch(textOf(config.metadataText), JSON.stringify({ [USER_FIELD]: null }));
  const settings = { metadataText: encodeUtf8(without) };
  tx.run({ type: 'put', context, settings, ifConfigRevision: -1, mustExist: true });
}

function removeAsker(tx: Transaction, person: string): void {
  const target = tx.target();
  const { ownership } = target.config;
  if (ownership?.asker !== person) return;
  tx.add(ownershipChange(tx.rows, target, ownedBy(ownership, '', ownership.basis)));
}

/** An erasure waits until the archive has its version, and so the settings without her id. */
function takeVersion(tx: Transaction): void {
  const { context, header: before, stampMs } = tx.target();
  if ((before.skipTo ?? 0) > before.version) {
    const skipped = skipUsed(before, context, stampMs);
    tx.add({ header: skipped.header, writes: [skipped.write] });
  }
  const { header } = tx.target();
  const version = header.version + 1;
  const cutCount = header.cutCount + 1;
  const value = encodeCut(statusCut(header, version, stampMs));
  tx.addWithHeader({
    header: { ...header, version, cutCount },
    writes: [{ table: 'cut', context, key: cutCount, value }, listing('unarchived', context, true)],
  });
}
