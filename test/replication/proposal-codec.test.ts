/** Outcomes of proposals on their way back from the leader's node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeOutcome, encodeOutcome, type Outcome } from '../../src/replication/proposal-codec.ts';

const appended = { ok: true, type: 'append', firstSeq: 7, firstVersion: 12, tokens: [3, 250_000], replayed: false };

test('outcomes of proposals come back as they were, also of messages that replaced others', () => {
  const outcomes: Outcome[] = [
    { status: 'applied', reply: appended },
    { status: 'applied', reply: { ...appended, seqs: [2, 7], versions: [4, 12] } },
    { status: 'applied', reply: { ok: false, code: 'context_not_found' } },
    { status: 'not_applied', reason: 'no leader', leaderNode: null },
  ];
  for (const outcome of outcomes) assert.deepEqual(decodeOutcome(encodeOutcome(outcome)), outcome);
});
