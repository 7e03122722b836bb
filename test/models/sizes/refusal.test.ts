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
  ['the last status within an answer', 200, { code: 599 }, 'outage'],
  ['the first code above the statuses', 200, { code: 600 }, 'refused'],
  ...['server_error', 'service_unavailable', 'timeout'].map((type): (typeof MEANINGS)[number] =>
    [`"${type}" within an answer`, 200, { type }, 'outage']),
  ['a file in an outage', 503, 'Could not process image', 'outage'],
  ['a file above a rate', 429, 'Could not process image', 'outage'],
  ['a full cache', 500, 'failed to find free space in the KV cache', 'crowded'],
  ['a wrong signature', 400, 'Invalid `signature` in `thinking` block', 'staleThinking'],
  ['thinking of another chat', 400, 'It is bound to a different conversation', 'staleThinking'],
  ['a large payload', 400, 'Payload Too Large', '?/? of something else'],
  ['a large entity', 400, 'Entity Too Large', '?/? of something else'],
  ['a bound of the completion', 400, { message: 'max_completion_tokens must be less than the context window' }, 'unknownField max_tokens'],
  ...['Too many input tokens', 'Total tokens exceed max message tokens', 'Above max_seq_len', 'The conversation is too large', 'Context overflow'].map(
    (words): (typeof MEANINGS)[number] => [`"${words}"`, 400, words, '?/? of the model']),
  ...['ContextWindowExceededError', 'exceed_context_size_error', 'context_window_exceeded'].map(
    (code): (typeof MEANINGS)[number] => [`a failure with ${code}`, 500, { code }, '?/? of the model']),
  ["llama.cpp's members alone", 400, { type: 'exceed_context_size_error', n_prompt_tokens: 900, n_ctx: 800 }, '800/900 of the model'],
  ...['max_model_len 800', 'max size: 800', 'must be less than 800'].map(
    (words): (typeof MEANINGS)[number] => [`"${words}"`, 400, `Input is too long: ${words}`, '800/? of the model']),
  ['millions with commas', 400, 'context length is 1,048,576', '1048576/? of the model'],
  ['words just within 4,096 characters', 400, 'context size'.padStart(4096), '?/? of the model'],
  ['words beyond them', 400, 'context size'.padStart(4097), 'refused'],
  ['words beyond them in a later member', 400, { a: ' '.repeat(4090), b: 'context size' }, 'refused'],
  ['words eight levels deep', 400, [[[[[[[['context size']]]]]]]], '?/? of the model'],
  ['words nine levels deep', 400, [[[[[[[[['context size']]]]]]]]], 'refused'],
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
