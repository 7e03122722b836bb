import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readRefusal } from '../../src/models/refusal.ts';
import { ABOVE_OTHER_BOUNDS, OTHERS, TOO_LONG } from './refusals.ts';

function meaningOf(status: number, body: unknown): string {
  const refusal = readRefusal(status, typeof body === 'string' ? body : JSON.stringify(body));
  if (refusal.kind === 'unknownField') return `unknownField ${refusal.field}`;
  if (refusal.kind !== 'tooLong') return refusal.kind;
  const size = `${refusal.limit ?? '?'}/${refusal.sent ?? '?'}`;
  return `${size} ${refusal.isOfModel ? 'of the model' : 'of something else'}`;
}

for (const [name, rows, suffix] of [
  ["a refusal as too long gives the model's size", TOO_LONG, ' of the model'],
  ["another bound is not the model's size", ABOVE_OTHER_BOUNDS, ' of something else'],
  ['other errors give no size', OTHERS, ''],
] as const) {
  test(name, () => {
    assert.deepEqual(
      rows.map(([server, status, body]) => `${server}: ${meaningOf(status, body)}`),
      rows.map(([server, , , meaning]) => `${server}: ${meaning}${suffix}`),
    );
  });
}

test('a body that nests deeply is read as any other', () => {
  assert.equal(meaningOf(400, `${'['.repeat(100_000)}${']'.repeat(100_000)}`), 'refused');
});
