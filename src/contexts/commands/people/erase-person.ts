/**
 * Erases a person from one context. `purge_owned` purges the context if the person owns it.
 * Otherwise the proposer looks up the person's messages (window/authored.ts), `erase_author` erases
 * them in steps, and the last step removes the person's id. Until then the index still lists the
 * person, so a repeated request resumes an interrupted erasure. If the person's words may remain
 * elsewhere in the context, it is recorded as having leftovers (records/people/leftovers.ts).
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

/**
 * Maximum number of messages in one `erase_author` command. It is small because each removal
 * changes the window, and may read the window's history.
 */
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
  // An unfinished fork or restore cannot be edited, so it is purged whole even if only a part is
  // the person's. The other people's messages still exist in its source.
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

/**
 * Turns a context that its first speaker owned into a shared one, with that person as an author.
 */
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

/** Applies one step of erasing a person's messages from a context that the person does not own. */
export function eraseAuthor(tx: Transaction, command: Step, format: number): Outcome {
  const { context, header: before } = tx;
  const { person, readVersion, isLast } = command;
  if (command.seqs.length > ERASED_AT_ONCE) return refuse('invalid_command');
  const config = tx.rows.config(context) ?? null;
  // The ownership may have changed since the proposer looked up the person's messages.
  if (!isVisible(before) || shareOf(tx.rows, { context, config }, person) !== 'part')
    return answer(progress(false));
  if (before.status === 'tombstoned') tx.run({ type: 'undelete', context });

  // New answers and open drafts are attributed to the person through the person's questions, so
  // look them up before this step erases those questions.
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
  // Keep `updatedAt`. An erasure that filters by age must still match the context when it is
  // resumed, and erasing a person must not postpone the context's expiry.
  if (tx.writeCount > 0)
    tx.addWithHeader({ header: { ...tx.target().header, updatedAt: before.updatedAt } });
  return tx.outcome(progress(isDone));
}

/**
 * Adds to the step the answers to the person that were stored after the proposer's read. Sets
 * `hasLeftovers` if some may remain: their askers are uncertain, they are too many for one step, or
 * more messages have arrived than the one page that is read here.
 */
function withUnreadMessages({ rows, context, header, config }: Target, step: Step): Step {
  const { lastSeq } = header;
  const isUnread = (seq: number): boolean => versionOfSeq(rows, context, seq) > step.readVersion;
  const from = { seq: firstWhere(1, lastSeq + 1, isUnread) };
  const source = { rows, context, lastSeq, ownership: ownershipOf(config) };
  const { seqs, unsure, next } = authoredPage(source, { person: step.person, from });
  const hers = seqsOf(minus(minus(seqs, unsure), erasedSeqs(rows, context)));
  const hasLeftovers = unsure.length > 0 || hers.length > ERASED_AT_ONCE || next !== null;
  const all = [...hers.slice(-ERASED_AT_ONCE).toReversed(), ...step.seqs];
  return { ...step, seqs: all, ...(hasLeftovers && { hasLeftovers }) };
}

/**
 * Whether the message is already erased together with its author. A question that a moderator has
 * erased still has its author's id (skeletons.ts), so it must be erased again.
 */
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

/**
 * Records that the person's words may remain in the context. This happens in every step, not only
 * the last: once the person's questions are erased, a resumed erasure can no longer tell which of
 * the remaining messages followed them.
 */
function noteLeftovers(tx: Transaction, step: Step, isDone: boolean): void {
  const { context, person, hasLeftovers } = step;
  if (hasLeftovers === undefined) return;
  const hasTraces = isDone && leavesTraces(tx.target(), readAuthor(tx.rows, context, person));
  if (hasLeftovers || hasTraces) tx.add({ writes: leftoversWrites(tx.rows, context, person) });
}

/**
 * Puts the stored header's `erasedVersion` in a `rows_needed` refusal. The refusal discards the
 * transaction's earlier steps, and `restore_messages` ignores rows fetched for any other value.
 */
function asOf({ erasedVersion }: ContextHeader, refusal: Extract<Reply, { ok: false }>): Reply {
  return refusal.code === 'rows_needed' ? { ...refusal, erasedVersion } : refusal;
}

function progress(isDone: boolean): Reply {
  return { ok: true, type: 'erase_author', isDone };
}

/**
 * The last step: removes the person's drafts and id, and the compactions that may quote the person.
 * It also queues an erasure of an empty range of messages, so that the erasure job removes this
 * data from the database files.
 */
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

/**
 * Raises the version without adding a message. An erasure is complete only once the archive has its
 * version, so the new version makes it wait for the settings without the person's id.
 */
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
