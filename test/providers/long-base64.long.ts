/**
 * V8 stops optimising regular expressions in a process that has compiled many. A pattern such as
 * /^[a-z]+$/ then overflows its stack on a few million characters.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { pieceAnswer } from '../../src/reads/summary-piece.ts';
import { append, created, message, policy, user } from '../support/contexts-fixture.ts';
import { stored } from './simulation/store.ts';

setFlagsFromString('--no-regexp-optimization');
const data = `iVBORw0KGgoAAAANSUhEUgAAAAEAAAAB${'A'.repeat(6_000_000)}`;
const image = { type: 'image', source: { type: 'base64', media_type: 'image/png', data } };

test('a node that has run for long renders a large image that its message holds itself', () => {
  const chat = stored([], { tokenBudget: 1_000_000, policy: policy({ strategy: 'manual' }) });
  chat.append({ role: 'user', parts: [image] });
  for (const provider of ['openai', 'anthropic'] as const)
    assert.ok(chat.text({ provider }).includes(data), provider);
});

test('it leaves such an image out of the piece for a summary', () => {
  const rows = created({ tokenBudget: 1000, policy: policy({ strategy: 'manual' }) });
  rows.run(append([message('user', [image]), user(2000), user(2000), user()]));
  const target = {
    rows,
    context: 'c',
    header: rows.head,
    config: rows.config('c') ?? assert.fail(),
  };
  const piece = String(pieceAnswer(target, { tokens: null, keepRatio: 0, shorten: true }));
  assert.match(piece, /"image"/);
  assert.ok(piece.length < 100_000);
});
