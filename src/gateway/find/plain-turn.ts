/**
 * Decides which turn may be proposed from a stale read. Its `call_begin` must check all that the
 * plan has read. Nothing that was read reaches the model or the program before that.
 *
 *   the plan has read                        `call_begin` checks
 *   the current messages and their receipts  the version, which a restored context never reuses
 *   settings, metadata and the model's fit   the revision of the settings
 *   no open draft                            the open drafts
 *   no answer with its Idempotency-Key       the keys
 *   `checksum_key`                           that no erasure has deleted it
 *
 * Any other outcome, and a refusal of the command, is planned again from a linearizable read. Only
 * after a lost reply is a refusal for an erasure final: the erasure may have taken the call's own question.
 */
import type { CallSettings } from '../plan/settings.ts';
import type { PlannedTurn } from './finding.ts';

/** Whether the turn adds messages to the end of a log, and takes nothing back. */
export function isPlainTurn(turn: PlannedTurn): boolean {
  // An erasure of removed messages makes no version, and such a turn reads them.
  if (followsRewind(turn)) return false;
  // A retry that ends its first attempt must know whose draft that is.
  if (turn.replaces !== undefined) return false;
  // Without a new version, the read of the window would not wait for the turn's own write.
  return turn.plan.messages.length > 0;
}

/** Whether the log ends with removed messages, or the plan removes some. */
export function followsRewind({ plan, log, info }: PlannedTurn): boolean {
  const newest = log.messages.at(-1) ?? log.prompt.at(-1);
  return plan.rewindTo !== null || (info?.last_seq ?? 0) > (newest?.seq ?? 0);
}

/** Whether the turn adds labels. They depend on the context's owner, which no revision covers. */
export function addsLabels({ change }: CallSettings): boolean {
  return change?.metadataPatch !== undefined;
}
