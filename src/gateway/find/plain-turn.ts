/**
 * Decides which turns are "plain": safe to plan from a stale read of the local replica. This is
 * safe because the `call_begin` command verifies everything that the plan has read, and nothing
 * that was read reaches the model or the program before the command succeeds.
 *
 *   the plan has read                        `call_begin` checks
 *   the current messages and their receipts  the version, which a restored context never reuses
 *   settings, metadata and the model's fit   the revision of the settings
 *   no open draft                            the open drafts
 *   no answer with its Idempotency-Key       the keys
 *   `checksum_key`                           that no erasure has deleted it
 *
 * If the plan is not a plain turn, or the command is refused, the call is planned again from a
 * linearizable read. The exception is a command that was resent after a lost reply and is then
 * refused because of an erasure. That refusal is final: the first send may have stored the
 * question, and a new plan would store the erased text again.
 */
import type { CallSettings } from '../plan/settings.ts';
import type { PlannedTurn } from './finding.ts';

/** Whether the turn only appends messages to the log, so that a stale read is enough to plan it. */
export function isPlainTurn(turn: PlannedTurn): boolean {
  // A turn after a rewind reads removed messages. Erasing those does not raise the version, so
  // `call_begin` could not detect that the read was stale.
  if (followsRewind(turn)) return false;
  // A retry that replaces its first attempt's draft needs a current read of who owns the draft.
  if (turn.replaces !== undefined) return false;
  // The window is later read at the version that this turn produces. A turn without messages
  // produces no new version, so that read would not wait for the turn's own write.
  return turn.plan.messages.length > 0;
}

/** Whether the log ends with removed messages, or the plan removes some. */
export function followsRewind({ plan, log, info }: PlannedTurn): boolean {
  const newest = log.messages.at(-1) ?? log.prompt.at(-1);
  const removes = plan.rewindTo !== null || plan.edits.some(({ message }) => message === null);
  return removes || (info?.last_seq ?? 0) > (newest?.seq ?? 0);
}

/**
 * Whether the turn adds labels (application, user or session) to the context's metadata. That needs
 * a linearizable read: the labels depend on the context's owner, which can change without a new
 * revision of the settings.
 */
export function addsLabels({ change }: CallSettings): boolean {
  return change?.metadataPatch !== undefined;
}
