/** Two people may send the same words under the same Idempotency-Key. The second append is no retry. */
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

/** The key stores no name, because it outlives her erasure. Its first message tells whose it is. */
export function isAnothersKey(
  { rows, context, config, commandFormat = 0 }: Target,
  { messages, rewindTo }: CommandOf<'append'>,
  { firstSeq, seqs }: FirstAnswer,
): boolean {
  if (!hasRule(commandFormat, 'keysOfOnePerson')) return false;
  // A rewind or an upsert may have kept the authors of other people's messages.
  if (rewindTo !== -1 || seqs.length > 0) return false;
  const sender = messages[0]?.author ?? '';
  const first = decodeMessageRow(rows.get('message', context, firstSeq));
  if (first === null || mayRetry(sender, first.author)) return false;
  return !mayRetry(sender, personOf(first, ownershipOf(config)));
}
