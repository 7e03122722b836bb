/** The search for the part of a summary that a filter refuses. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SummaryAttempts } from '../../../src/models/summaries/summary-attempts.ts';
import type { Piece } from '../../../src/reads/index.ts';

const REFUSAL = { kind: 'refusal', error: new Error('refused'), isPaid: false } as const;
const TIMEOUT = { ...REFUSAL, kind: 'breakdown' } as const;
const PIECE = {
  range: { incarnation: 0 },
  summary: 'Bad. Good. Fine.',
  transcript: 'user: Hi',
  tokens: 10,
  messages: [{ seq: 1 }],
} as unknown as Piece;

/** The next call has the first part of the summary alone. */
function screening(): SummaryAttempts {
  const attempts = SummaryAttempts.at(PIECE, undefined);
  attempts.noteFailure(PIECE, REFUSAL);
  attempts.noteFailure(PIECE, REFUSAL);
  attempts.notePassedTest(PIECE);
  attempts.noteFailure(PIECE, REFUSAL);
  return attempts;
}

test('a timeout while the parts are screened costs no innocent part', () => {
  const attempts = screening();
  attempts.noteFailure(PIECE, TIMEOUT);
  while (attempts.isTesting) {
    if (attempts.shown(PIECE).summary.includes('Bad')) attempts.noteFailure(PIECE, REFUSAL);
    else attempts.notePassedTest(PIECE);
  }
  assert.equal(attempts.shown(PIECE).summary, 'Good. Fine.');
});

test('a part that times out five times is passed over', () => {
  const attempts = screening();
  for (let count = 0; count < 5; count++) {
    assert.equal(attempts.shown(PIECE).summary, 'Bad. ');
    assert.ok(attempts.noteFailure(PIECE, TIMEOUT), 'the next call waits');
  }
  assert.equal(attempts.shown(PIECE).summary, 'Good. ');
});
