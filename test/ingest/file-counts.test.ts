/** Counts of files in unknown places, of items and of documents, and what windows show of such files. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeCommand, decodeMessageRow, COMMAND_FORMAT } from '../../src/contexts/index.ts';
import { encodeMessageRow, type NewMessage } from '../../src/contexts/records/message.ts';
import { shrunkResults } from '../../src/contexts/window/shrink-results.ts';
import { makeCommand, unpackCommand } from '../../src/ingest/ingest.ts';
import { parseAppend } from '../../src/ingest/messages.ts';
import { renderFor, type Provider } from '../../src/providers/provider-formats.ts';
import { shownRow } from '../../src/providers/result-notes.ts';
import { partsOf } from '../../src/providers/stored-parts.ts';

const png = (bytes: number): string =>
  Buffer.from('89504e470d0a1a0a0000000d'.repeat(bytes / 12), 'hex').toString('base64');
const url = (bytes: number): string => `data:image/png;base64,${png(bytes)}`;

/** Four characters are a token. */
function stored(part: object): NewMessage {
  const body = Buffer.from(JSON.stringify({ message: { role: 'assistant', parts: [part] } }));
  const request = {
    kind: 'append',
    context: 'c',
    model: '',
    idempotencyKey: null,
    format: COMMAND_FORMAT,
  } as const;
  const limits = { messageBytesMax: 1 << 20, depthMax: 64 };
  const { command } = makeCommand(body, request, limits, (text) => Math.ceil(text.length / 4));
  const append = decodeCommand(unpackCommand(command) ?? assert.fail());
  return (append?.type === 'append' ? append.messages[0] : undefined) ?? assert.fail();
}

function elementOf(message: NewMessage, isLegacy = false) {
  const fields = { version: 1, stampMs: 0, links: [], windowTokens: 0, windowCount: 0 };
  const row = decodeMessageRow(encodeMessageRow(message, fields)) ?? assert.fail();
  return { source: 'message', seq: 1, position: 0, row, kept: null, isLegacy } as const;
}

const sent = (provider: Provider, part: object, isLegacy = false): string =>
  renderFor(provider, [elementOf(stored(part), isLegacy)]).messages.join();
const ui = (output: unknown, input = {}): object => ({
  type: 'tool-draw',
  toolCallId: 'a',
  state: 'output-available',
  input,
  output,
});

test('a file in an unknown place counts as a file, whatever its size', () => {
  for (const bytes of [3000, 30_000, 300_000, 1_200_000]) {
    for (const part of [
      { type: 'image_generation_call', id: 'ig_1', result: png(bytes) },
      { type: 'function_call_output', call_id: 'a', output: JSON.stringify({ at: url(bytes) }) },
      { part_kind: 'tool-return', tool_name: 'draw', tool_call_id: 'a', content: [png(bytes)] },
      { type: 'data-chart', data: { picture: url(bytes) } },
      ui({ pages: [{ scan: png(bytes) }] }),
    ]) {
      const { tokens } = stored(part);
      assert.ok(tokens >= 1000 && tokens < 1050, `${tokens}: ${JSON.stringify(part).slice(0, 60)}`);
    }
  }
});

test('each type of media counts 1000, and each type of text its text', () => {
  const media = `image image_url input_image file input_file document audio input_audio video
    input_video media image-data file-data computer_screenshot`;
  for (const type of media.split(/\s+/)) assert.equal(stored({ type }).tokens, 1000, type);
  for (const type of ['text', 'input_text', 'output_text', 'reasoning', 'thinking'])
    assert.equal(stored({ type, text: 'word' }).tokens, 1, type);
  for (const type of ['reasoning', 'compaction']) {
    const count = (chars: number) => stored({ type, encrypted_content: 'e'.repeat(chars) }).tokens;
    assert.equal(count(500) - count(0), 100, type);
  }
});

test('a nested medium is a file above 4000 characters, and base64 from 1500 on', () => {
  const nested = (chars: number) => stored(ui([{ type: 'video', at: ' '.repeat(chars - 24) }]));
  assert.deepEqual(
    [4000, 4001].map((chars) => nested(chars).tokens === nested(9000).tokens),
    [false, true],
  );
  const starts = `data:a/b;base64, iVBORw0KGgo /9j/ R0lGOD UklGR JVBERi SUQz T2dnUw UEsDB
    AAAAGGZ0eX`;
  for (const start of starts.split(/\s+/)) {
    const isFile = (chars: number) => stored(ui(start.padEnd(chars, 'A'))).tokens > 1000;
    assert.deepEqual([isFile(1499), isFile(1500)], [false, true], start);
  }
  for (const name of ['input', 'rawInput', 'args', 'arguments'])
    assert.ok(stored({ ...ui('done'), [name]: url(30_000) }).tokens > 10_000, name);
});

test('base64 that a model reads or wrote counts as text', () => {
  const encrypted = Buffer.alloc(30_000, 7).toString('base64');
  for (const part of [
    { type: 'text', text: url(30_000) },
    { type: 'tool_use', id: 'a', name: 'write', input: { html: url(30_000) } },
    ui('done', { html: url(30_000) }),
    {
      type: 'web_search_tool_result',
      tool_use_id: 'a',
      content: [{ encrypted_content: encrypted }],
    },
  ]) {
    assert.ok(stored(part).tokens > 10_000, JSON.stringify(part).slice(0, 60));
  }
});

test('what counts as a file is not sent as text', () => {
  const generated = { type: 'image_generation_call', id: 'ig_1', result: png(30_000) };
  for (const provider of ['openai', 'anthropic', 'ai-sdk', 'openai-responses'] as const) {
    const text = sent(provider, ui({ title: 'Sales', chart: url(30_000) }, { logo: png(1500) }));
    assert.ok(text.length < 3000 && text.includes(png(1500)), provider);
    assert.match(text, /Sales.*file not shown/);
    assert.ok(sent(provider, ui({ chart: url(30_000) }), true).includes(url(30_000)), provider);
  }
  assert.ok(sent('openai', generated).length < 3000);
  assert.ok(sent('openai-responses', generated).includes(png(30_000)));
});

test('items count neither ids nor status nor empty lists', () => {
  const call = { type: 'function_call', name: 'find', arguments: '{"id":7}' };
  const ids = { id: `fc_${'0'.repeat(50)}`, status: 'completed' };
  const output = { type: 'function_call_result', output: { id: 7, status: 'open', rows: [] } };
  for (const [counted, more] of [
    [call, { ...ids, call_id: 'call_0123456789' }],
    [output, { callId: 'call_0123456789', providerData: ids }],
    [{ type: 'reasoning' }, { ...ids, summary: [] }],
  ] as const) {
    const tokens = Math.ceil(JSON.stringify(counted).length / 4);
    assert.equal(stored({ ...counted, ...more }).tokens, tokens, counted.type);
  }
});

test('a message inside a part counts as its content', () => {
  const text = { type: 'output_text', text: 'Bring it to our shop.', annotations: [] };
  const refusal = { type: 'refusal', refusal: 'No.' };
  const item = { type: 'message', id: 'msg_1', role: 'assistant', status: 'completed' };
  assert.equal(stored({ ...item, content: [text] }).tokens, stored(text).tokens);
  assert.equal(stored({ ...item, content: text.text }).tokens, stored(text).tokens);
  const both = stored({ ...item, content: [text, refusal] }).tokens;
  assert.equal(both, stored(text).tokens + stored(refusal).tokens);
});

test('a document of plain text counts its text, also inside a result', () => {
  const document = { type: 'document', source: { type: 'text', data: 'word '.repeat(9000) } };
  assert.ok(stored(document).tokens > 10_000);
  assert.ok(stored({ type: 'tool_result', tool_use_id: 'a', content: [document] }).tokens > 10_000);
});

test('a message with the count of a large text can be sent back as it was read', () => {
  const message = {
    role: 'user',
    content: 'Hi',
    token_count: 11_000_000,
    inserted_at: '2026-01-05T09:30:00.000Z',
  };
  const limits = { messageBytesMax: 1 << 20, depthMax: 64 };
  const { messages } = parseAppend(Buffer.from(JSON.stringify({ message })), limits);
  assert.equal(messages[0]?.tokenCount, -1);
});

const PAGE = `HEAD ${'word '.repeat(5000)} TAIL`;
const SCREENSHOTS: Record<string, readonly [file: object, result: (file: object) => object]> = {
  anthropic: [
    { type: 'image', source: { type: 'base64', media_type: 'image/png', data: png(6000) } },
    (file) => ({
      type: 'tool_result',
      tool_use_id: 'a',
      content: [{ type: 'text', text: PAGE }, file],
    }),
  ],
  responses: [
    { type: 'input_image', image_url: url(6000) },
    (file) => ({
      type: 'function_call_output',
      call_id: 'a',
      output: [file, { type: 'input_text', text: PAGE }],
    }),
  ],
  agents: [
    { type: 'input_image', image: url(6000) },
    (file) => ({
      type: 'function_call_result',
      callId: 'a',
      output: [{ type: 'input_text', text: PAGE }, file],
    }),
  ],
  model: [
    { type: 'image-data', mediaType: 'image/png', data: png(6000) },
    (file) => ({
      type: 'tool-result',
      toolCallId: 'a',
      output: { type: 'content', value: [{ type: 'text', text: PAGE }, file] },
    }),
  ],
  pydantic: [
    { kind: 'binary', media_type: 'image/png', data: png(6000) },
    (file) => ({
      part_kind: 'tool-return',
      tool_name: 'look',
      tool_call_id: 'a',
      content: [PAGE, file],
    }),
  ],
};

for (const [name, [file, result]] of Object.entries(SCREENSHOTS)) {
  test(`a shortened result keeps its screenshot if there is space: ${name}`, () => {
    const message = stored(result(file));
    const shown = (tokensMax: number, { isLegacy = false, isMasked = false } = {}): string => {
      const shrunk = shrunkResults(message, tokensMax, () => isMasked);
      const row = shownRow({ ...elementOf(message, isLegacy), shrunk });
      assert.equal(partsOf(row).length, 1);
      return Buffer.from(row.bytes.subarray(row.partsStart, row.partsEnd)).toString();
    };
    const short = shown(4000);
    const [, text = ''] = /"(HEAD .*characters not shown.* TAIL)"/.exec(short) ?? [];
    assert.equal(short.replace(text, PAGE), JSON.stringify([result(file)]));
    assert.ok(text.length > 11_000 && text.length < 12_100, `${text.length} characters`);
    for (const without of [shown(1000), shown(4000, { isLegacy: true })]) {
      assert.ok(without.includes('[file not shown]') && !without.includes(png(6000)));
    }
    assert.ok(!shown(4000, { isMasked: true }).includes(png(6000)));
  });
}
