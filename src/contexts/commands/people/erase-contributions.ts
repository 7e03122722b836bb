/**
 * Takes a person's edits and votes out of one message of somebody else
 * (records/people/contributions.ts). The proposer has looked them up (window/contributed.ts).
 *
 *   content     her edit                               her values in the metadata
 *   present     the content before her edit returns    are removed
 *   former      is erased                              are removed
 *
 * The present content changes by an ordinary edit, which streams, summaries and the archive follow.
 * If it cannot be edited, because the message is removed or has no other content, the message is
 * erased. The last step of her erasure then cleans the files (erase-person.ts).
 */
import { findReferences, withoutErased } from '../../records/attachments.ts';
import { removalOf, type CommandOf } from '../../records/commands.ts';
import { decodeMessageRow, EDITS_MAX, encodeMessageRow } from '../../records/message.ts';
import { erasedRow, formerKey, messageOf, rowLinks } from '../../records/message.ts';
import type { MessageRow, NewMessage } from '../../records/message.ts';
import { refuse, type Reply } from '../../records/outcome.ts';
import { formerAt, Removals, storedFormer } from '../../records/past-messages.ts';
import { hasContribution, metadataOf } from '../../records/people/contributions.ts';
import { withoutValuesOf } from '../../records/people/contributions.ts';
import { canErase } from '../erase-messages.ts';
import { eraseReplacements, firstVersionWith } from '../erase-replacements.ts';
import { rowsNeeded } from '../restore-messages.ts';
import type { Transaction } from '../transaction.ts';
import { inSharedContext, listErasure } from './erase-person.ts';

/** The most former contents, and the most attachments, in one `erase_contributions` command. */
export const CONTENTS_AT_ONCE = 8;
export const FILES_AT_ONCE = 256;

type Step = CommandOf<'erase_contributions'>;

const DONE: Reply = { ok: true, type: 'erase_contributions' };

export function eraseContributions(tx: Transaction, step: Step): Reply {
  const { person, numbers, files } = step;
  const isValid = person !== '' && numbers.every((number) => number < EDITS_MAX);
  if (!isValid || numbers.length > CONTENTS_AT_ONCE || files.length > FILES_AT_ONCE)
    return refuse('invalid_command');
  return inSharedContext(tx, person, () => eraseInMessage(tx, step)) ?? DONE;
}

function eraseInMessage(tx: Transaction, step: Step): Reply {
  const { person, seq } = step;
  const target = tx.target();
  const { rows, context, config } = target;
  const row = decodeMessageRow(rows.get('message', context, seq));
  if (row === null) return rowsNeeded(tx, target) ?? DONE;
  const numbers = new Set(step.numbers);
  if (hasContribution(person, row)) {
    const message = nextContent(tx, step, row);
    const change = message === null ? { erase: true } : { message, model: config.model };
    // A step, so that the message's copies stay: they have contributions of their own.
    const reply = tx.step({ type: 'edit', context, ...removalOf(seq), ...change });
    if (!reply.ok) return reply;
    if (message === null) return DONE;
    numbers.add(row.edit?.count ?? 0);
  }
  releaseFiles(tx, step);
  return eraseFormers(tx, step, [...numbers]);
}

/** The present content without the person's words. Null if the message cannot get it. */
function nextContent(tx: Transaction, step: Step, row: MessageRow): NewMessage | null {
  const { rows, context } = tx;
  const { person, seq, earlier } = step;
  const isRemoved = new Removals(rows, context).versionOf(seq) > 0;
  if (isRemoved || (row.edit?.count ?? 0) >= EDITS_MAX) return null;
  const isHers = (content: MessageRow): boolean => content.contributions?.editor === person;
  const former = isHers(row) && earlier >= 0 ? formerAt(rows, context, seq, earlier) : null;
  const content = former ?? row;
  if (isHers(content) || content.isErased === true) return null;
  return { ...withoutHerValues(person, row, content), idText: new Uint8Array() };
}

/** The role and parts of `content`, with the metadata that others have written in `row`. */
function withoutHerValues(person: string, row: MessageRow, content = row): NewMessage {
  const { metadataText, contributors = [] } = withoutValuesOf(person, metadataOf(row), 'message');
  const editor = content.contributions?.editor ?? '';
  return { ...messageOf(content), metadataText, contributions: { editor, contributors } };
}

function eraseFormers(tx: Transaction, { person, seq }: Step, numbers: readonly number[]): Reply {
  const { context } = tx;
  const editedAt: number[] = [];
  for (const number of numbers) {
    const row = storedFormer(tx.rows, context, seq, number);
    if (row === null || !hasContribution(person, row)) continue;
    const isHerEdit = row.contributions?.editor === person;
    const value = isHerEdit
      ? erasedRow(row)
      : encodeMessageRow(withoutHerValues(person, row), { ...row, links: rowLinks(row) });
    tx.write([{ table: 'former', context, key: formerKey(seq, number), value }]);
    if (!isHerEdit) continue;
    const version = number === 0 ? undefined : row.edit?.version;
    editedAt.push(version ?? firstVersionWith(tx.target(), seq));
  }
  if (editedAt.length === 0) return DONE;
  // Models have read her edit, so summaries, compactions and open calls may quote it.
  if (!canErase(tx.target())) return refuse('erasures_pending');
  const since = Math.max(1, Math.min(...editedAt));
  listErasure(tx, person, since);
  eraseReplacements(tx, since);
  return DONE;
}

/** The erasure job deletes the pieces of an attachment that has lost its row. */
function releaseFiles(tx: Transaction, { seq, files }: Step): void {
  const { rows, context } = tx;
  if (files.length === 0) return;
  // An edit since the proposer's read may have added one of the files again.
  const present = findReferences(rows.get('message', context, seq) ?? new Uint8Array());
  const isErased = { message: (each: number) => each === seq, replacement: () => false };
  for (const sha of new Set(files).difference(new Set(present.map((each) => each.sha)))) {
    const stored = sha === '' ? undefined : rows.get('attachment', context, sha);
    const value = stored && withoutErased(stored, isErased);
    if (value !== undefined) tx.write([{ table: 'attachment', context, key: sha, value }]);
  }
}
