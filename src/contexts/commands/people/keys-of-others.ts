/**
 * Two people may send the same text with the same Idempotency-Key. The second person's append is
 * then a conflict, and not a retry of the first.
 */
import { mayRetry } from '../../../messages/turns.ts';
import type { CommandOf } from '../../records/commands.ts';
import { hasRule } from '../../records/format-rules.ts';
import { decodeMessageRow } from '../../records/message.ts';
import type { Target } from '../../records/outcome.ts';
import { ownershipOf, personOf } from '../../records/people/ownership.ts';

interface FirstAnswer {
  readonly firstSeq: number;
  /** Empty unless the append has replaced messages. */
  readonly seqs: readonly number[];
}

/**
 * Whether another person first used this Idempotency-Key. The key's record outlives a person's
 * erasure, so it stores no person id. The author of the first message appended under it is used.
 */
export function isAnothersKey(
  { rows, context, config, format }: Target,
  { messages, rewindTo }: CommandOf<'append'>,
  { firstSeq, seqs }: FirstAnswer,
): boolean {
  if (!hasRule(format, 'keysOfOnePerson')) return false;
  // After a rewind or an upsert, the first message may have kept another person as its author, so
  // it does not show who used the key.
  if (rewindTo !== -1 || seqs.length > 0) return false;
  const sender = messages[0]?.author ?? '';
  const first = decodeMessageRow(rows.get('message', context, firstSeq));
  if (first === null || mayRetry(sender, first.author)) return false;
  return !mayRetry(sender, personOf(first, ownershipOf(config)));
}
