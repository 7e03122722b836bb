import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readRefusal, withoutQuotes } from '../../../src/models/refusal.ts';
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

// prettier-ignore
const MEANINGS: [name: string, status: number, body: unknown, meaning: string][] = [
  ['a timeout', 408, 'The prompt is too long.', 'outage'],
  ['no status', 0, 'The prompt is too long.', 'outage'],
  ['a missing permission', 403, 'No.', 'refused'],
  ['a failure that states a size', 500, 'prompt is too long: 900 tokens > 800', '800/900 of the model'],
  ['a failure with vague words', 500, 'The prompt is too long.', 'outage'],
  ['a bound of bytes in words', 400, 'request_too_large', '?/? of something else'],
  ['a status within an answer', 200, { code: 503 }, 'outage'],
  ["a refusal's status within an answer", 200, { code: 400, type: 'api_error' }, 'refused'],
  ['a code that is no status', 200, { code: 1261 }, 'refused'],
  ['a rate in the type', 200, { type: 'rate_limit_error', message: 'context limit' }, 'outage'],
  ['a quota within an answer', 200, { code: 'insufficient_quota' }, 'outage'],
  ['full slots', 500, 'failed to find a memory slot for batch', 'crowded'],
  ['a size of nothing', 400, 'context length is 0', '?/? of the model'],
  ['a length that is not the limit', 400, 'prompt length 900 exceeds the limit of 800', '800/? of the model'],
  ['a value that Pydantic prints', 400, "bad [input_value='context length is 800']", 'refused'],
  ...['body', 'request', 'messages', 'failed_generation'].map((name): (typeof MEANINGS)[number] =>
    [`a quote in "${name}"`, 400, { [name]: 'context length is 800' }, 'refused']),
];

for (const [name, status, body, meaning] of MEANINGS)
  test(`the meaning of ${name}`, () => assert.equal(meaningOf(status, body), meaning));

test('words that the request has too give no size, and only a code then blames the model', () => {
  const message = 'context length is\n800, requested 900';
  for (const [code, isOfModel] of [
    ['bad', false],
    ['context_length_exceeded', true],
  ] as const) {
    const refusal = readRefusal(400, JSON.stringify({ message, code }));
    assert.ok(refusal.kind === 'tooLong');
    assert.partialDeepStrictEqual(withoutQuotes(refusal, '[]', '{}'), {
      limit: 800,
      sent: 900,
      isOfModel: true,
    });
    assert.partialDeepStrictEqual(withoutQuotes(refusal, '[]', JSON.stringify(message)), {
      limit: null,
      sent: null,
      isOfModel,
    });
  }
});
