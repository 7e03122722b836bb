/** Parts without a `type` in appends. pydantic-parts.json is from ModelMessagesTypeAdapter.dump_json of pydantic-ai 2.82. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PartRole, FILE_TOKENS } from '../../src/contexts/index.ts';
import { estimate } from '../../src/ingest/tokenizer/estimate.ts';
import { parseAppend } from '../../src/ingest/messages.ts';
import PARTS from './pydantic-parts.json' with { type: 'json' };

/** Counts one token for each character. */
function ingest(...parts: readonly object[]) {
  const body = Buffer.from(JSON.stringify({ message: { role: 'user', parts } }));
  const { messages } = parseAppend(body, { messageBytesMax: 1 << 20, depthMax: 64 });
  return estimate(messages, (text) => text.length)[0] ?? assert.fail();
}

test('parts of Pydantic AI are stored unchanged, under their part_kind', () => {
  const sent = Object.values(PARTS);
  const { partsText, parts } = ingest(...sent);
  assert.equal(Buffer.from(partsText).toString(), JSON.stringify(sent));
  assert.deepEqual(
    parts.map(({ kind }) => kind),
    sent.map((part) => part.part_kind),
  );
});

test('only calls and results of Pydantic AI are paired, though other parts have a call id', () => {
  const named = (role: PartRole): string[] =>
    Object.entries(PARTS)
      .filter(([, part]) => ingest(part).parts[0]?.role === role)
      .map(([name]) => name);
  assert.deepEqual(named(PartRole.call), ['call', 'builtinCall']);
  assert.deepEqual(named(PartRole.result), [
    'result',
    'resultWithFile',
    'failed',
    'retry',
    'builtinResult',
  ]);
});

test('parts of Pydantic AI count what a model reads', () => {
  const cases: readonly (readonly [part: object, text: string, files: number])[] = [
    [PARTS.text, 'It rains.', 0],
    [PARTS.anthropicThinking, 'I look.', 0],
    [PARTS.list, 'Look at the gannet closely', 3],
    [PARTS.call, 'weather c1 {"city":"Oslo"}', 0],
    [PARTS.resultWithFile, 'weather c1 Map', 1],
    [PARTS.file, '', 1],
    [PARTS.baseline, '', 0],
  ];
  for (const [part, text, files] of cases)
    assert.equal(ingest(part).tokens, text.length + files * FILE_TOKENS, text);
});

test('calls and results of Gemini and Bedrock are known by their member', () => {
  const { parts } = ingest(
    { functionCall: { name: 'f', args: {} }, thoughtSignature: 's' },
    { functionCall: null, functionResponse: { name: 'f', response: {} } },
    { toolUse: { toolUseId: 'a', name: 'f', input: {} } },
    { toolResult: { toolUseId: 'a', content: [] } },
  );
  assert.deepEqual(
    parts.map(({ kind, role, callId }) => [kind, role, callId]),
    [
      ['functionCall', PartRole.call, 'f'],
      ['functionResponse', PartRole.result, 'f'],
      ['toolUse', PartRole.call, 'a'],
      ['toolResult', PartRole.result, 'a'],
    ],
  );
});

test('other parts still need a type', () => {
  for (const part of [
    { part_kind: 5 },
    { part_kind: 'x'.repeat(129) },
    { type: null, part_kind: 'text' },
    { toolUse: [] },
    { text: 'a' },
  ]) {
    assert.throws(() => ingest(part), { code: 'invalid_request' });
  }
});
