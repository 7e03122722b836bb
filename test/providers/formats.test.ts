/** Rules that only one provider's request has. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { renderFor, type Provider } from '../../src/providers/provider-formats.ts';
import { created, message, text, type Part } from '../support/contexts-fixture.ts';

type Stored = readonly [role: string, ...parts: Part[]];

const ASKED: Stored = ['user', text('hi')];
const CALLED: Stored = ['assistant', { type: 'tool_use', id: 'c1', name: 'find', input: {} }];
const returned = (fields: object): Stored => [
  'user',
  { type: 'tool_result', tool_use_id: 'c1', ...fields },
];
const PDF = Buffer.from('%PDF-1.7 a document').toString('base64');
const file = (mediaType: string, data: string): Part => ({ type: 'file', mediaType, data });

function sent(provider: Provider, ...stored: Stored[]) {
  const rows = created(
    {},
    stored.map(([role, ...parts]) => message(role, parts)),
  );
  return renderFor(provider, rows.window().elements).messages.map((json) => JSON.parse(json));
}

test('OpenAI gets audio by its format, a name for each PDF, and the detail of an image', () => {
  const data = 'AAAAAAAA';
  const audio = (format: string) => ({ type: 'input_audio', input_audio: { data, format } });
  const image = { type: 'image_url', image_url: { url: 'https://a.example/a.png', detail: 'low' } };
  const pdf = { filename: 'document.pdf', file_data: `data:application/pdf;base64,${PDF}` };
  const sounds = ['mpeg', 'mp3', 'wav', 'x-wav'].map((type) => file(`audio/${type}`, data));
  assert.deepEqual(
    sent('openai', ['user', ...sounds, file('application/pdf', PDF), image])[0].content,
    [...['mp3', 'mp3', 'wav', 'wav'].map(audio), { type: 'file', file: pdf }, image],
  );
});

test('Gemini gets a result as output or error, and as text if it has a $ref', () => {
  const rows: [object, object][] = [
    [{ output: { a: 1 } }, { output: { a: 1 } }],
    [{ output: { $ref: 'a' } }, { output: '{"$ref":"a"}' }],
    [{ output: { a: 1 }, is_error: true }, { error: { a: 1 } }],
  ];
  for (const [fields, response] of rows) {
    const { parts } = sent('gemini', ASKED, CALLED, returned(fields))[2];
    assert.deepEqual(parts, [{ functionResponse: { name: 'find', response } }]);
  }
});

test("Gemini gets an image's type from its address, and only addresses with https", () => {
  const typeOf = (url: string): unknown =>
    sent('gemini', ['user', { type: 'image_url', image_url: { url } }])[0].parts[0].fileData
      ?.mimeType;
  const urls = [
    'https://a.example/a.PNG?x',
    'https://a.example/a',
    'https://a.example/a.gif',
    'http://a.example/a.png',
  ];
  assert.deepEqual(urls.map(typeOf), ['image/png', 'image/jpeg', undefined, undefined]);
});

test('Bedrock gets the status of a failure, and no document in a message with results', () => {
  const failed = returned({ content: 'no', is_error: true });
  const messages = sent('bedrock', ASKED, CALLED, failed, ['user', file('application/pdf', PDF)]);
  assert.equal(messages[2].content[0].toolResult.status, 'error');
  assert.deepEqual(
    messages.slice(2).map(({ role, content }) => [role, ...content.flatMap(Object.keys)].join(' ')),
    ['user toolResult', 'assistant text', 'user document text'],
  );
});

test("Anthropic gets a signed summary as a block only if it is the request's first and only one", () => {
  const signed: Part = { type: 'compaction', content: 'So far', signature: 's' };
  const unsigned: Part = { type: 'compaction', content: 'So far' };
  const types = (...stored: Stored[]): string[] =>
    sent('anthropic', ...stored).flatMap(({ content }) => content.map(({ type }: Part) => type));
  assert.deepEqual(types(['user', signed, signed, unsigned]), ['compaction', 'text', 'text']);
  assert.deepEqual(types(ASKED, ['assistant', signed]), ['text', 'text']);
  assert.deepEqual(types(ASKED, ['assistant', unsigned]), ['text', 'compaction']);
});
