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
    { text: 7 },
    { image: 'a' },
    { text: 'a', image: { format: 'png', source: { bytes: 'AAAA' } } },
    {},
  ]) {
    assert.throws(() => ingest(part), { code: 'invalid_request' });
  }
});

test("Gemini's answer without parts is an empty message", () => {
  for (const message of [{ role: 'model' }, { parts: null, role: 'model' }]) {
    const body = Buffer.from(JSON.stringify({ message }));
    assert.deepEqual(
      parseAppend(body, { messageBytesMax: 1024, depthMax: 64 }).messages[0]?.parts,
      [],
    );
  }
});

test('a misspelt member of a part is refused by name', () => {
  const parts = {
    txt: { txt: 'a' },
    typ: { typ: 'text', text: 'a' },
    thougt: { text: 'a', thougt: true },
  };
  for (const [name, part] of Object.entries(parts))
    assert.throws(() => ingest(part), {
      code: 'invalid_request',
      message: new RegExp(`"${name}"`),
    });
});

test('other parts of Gemini and Bedrock are text, reasoning or files, and count as such', () => {
  const image = { image: { format: 'png', source: { bytes: 'AAAA' } } };
  const inline = { inlineData: { mimeType: 'image/png', data: 'AAAA' } };
  const cases: readonly (readonly [part: object, kind: string, tokens: number])[] = [
    [{ text: 'Hello', thoughtSignature: 'c2ln' }, 'text', 5],
    [{ text: 'Hm', thought: true }, 'reasoning', 2],
    [{ reasoningContent: { reasoningText: { text: 'Hm', signature: 's' } } }, 'reasoning', 2],
    [inline, 'file', FILE_TOKENS],
    [{ fileData: { fileUri: 'gs://a/b' } }, 'file', FILE_TOKENS],
    [image, 'image', FILE_TOKENS],
    [{ document: { name: 'a', source: { text: 'Hello' } } }, 'document', 5],
    [{ functionCall: { name: 'f' }, thoughtSignature: 'c2ln' }, 'functionCall', 29],
    [{ toolResult: { toolUseId: 'a', content: [image] } }, 'toolResult', FILE_TOKENS + 49],
    [{ functionResponse: { name: 'f', parts: [inline] } }, 'functionResponse', FILE_TOKENS + 48],
  ];
  for (const [part, kind, tokens] of cases) {
    const { parts, partsText } = ingest(part);
    assert.deepEqual([parts[0]?.kind, parts[0]?.tokens], [kind, tokens]);
    assert.equal(Buffer.from(partsText).toString(), JSON.stringify([part]));
  }
});

test("a dump of Python's google-genai is stored as the API writes it", () => {
  const { partsText, parts } = ingest(
    { function_call: null, text: 'Größe', thought: null, thought_signature: null },
    { function_call: { id: null, name: 'f', args: { user_id: null } }, thought_signature: 'c2ln' },
    {
      function_response: {
        name: 'f',
        response: { a_b: 1 },
        parts: [{ inline_data: { mime_type: 'image/png', data: 'AAAA' } }],
      },
    },
  );
  assert.deepEqual(JSON.parse(Buffer.from(partsText).toString()), [
    { text: 'Größe' },
    { functionCall: { name: 'f', args: { user_id: null } }, thoughtSignature: 'c2ln' },
    {
      functionResponse: {
        name: 'f',
        response: { a_b: 1 },
        parts: [{ inlineData: { mimeType: 'image/png', data: 'AAAA' } }],
      },
    },
  ]);
  assert.deepEqual(
    parts.map(({ role }) => role),
    [PartRole.none, PartRole.call, PartRole.result],
  );
});

test("the AI SDK's note of the start of Claude's answer counts nothing", () => {
  const note = (kind: string) => ({ type: 'custom', kind, providerMetadata: { a: { id: 'msg' } } });
  assert.equal(ingest(note('anthropic.message_start')).tokens, 0);
  assert.ok(ingest(note('openai.compaction')).tokens > 0);
});
