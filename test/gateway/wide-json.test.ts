/** Wide JSON goes to the model and back as bytes, or is refused before anything is stored. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import {
  BODY_VALUES_MAX,
  LIST_LENGTH_MAX,
  LIST_VALUES_MAX,
} from '../../src/ingest/value-counter.ts';
import { PARSED_VALUES_MAX, WIDE_VALUES } from '../../src/ingest/value-counter.ts';
import type { Seen } from '../support/model/index.ts';
import { startGateway, user } from './calls/setup.ts';

const { model, url, get, stored } = await startGateway();
const zeros = (count: number) => `[${'0,'.repeat(count - 1)}0]`;
/** A key that JSON.stringify would spell otherwise shows that the bytes have stayed. */
const WIDE = String.raw`{"\u00fc":${zeros(WIDE_VALUES + 1)}}`;
const QUESTION = JSON.stringify(user('Q'));
const TOOLS = `"tools":[{"type":"function","description":"https://a.example","parameters":${WIDE}}]`;

async function post(path: string, body: string) {
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(`${url}/v1${path}`, { method: 'POST', headers, body });
  return { status: response.status, text: await response.text() };
}

/** Returns the number of wide texts that the product has parsed since. */
function watchParsing(t: TestContext): () => number {
  const { parse } = JSON;
  let count = 0;
  t.mock.method(JSON, 'parse', (...given: Parameters<typeof parse>) => {
    const isWide = String(given[0]).includes(zeros(100));
    if (isWide && new Error('caller').stack?.includes('/src/')) count++;
    return parse(...given);
  });
  return () => count;
}

for (const [place, path, members] of [
  [
    'tools',
    '/apps/a/chat/completions',
    TOOLS.replace(WIDE, `[${WIDE},${zeros(PARSED_VALUES_MAX)}]`),
  ],
  ['a format', '/contexts/format/chat/completions', `"response_format":${WIDE}`],
  ['metadata', '/contexts/labels/chat/completions', `"metadata":{"arm":"b","rest":${WIDE}}`],
  ['a call that is passed on', '/chat/completions', `"input":${WIDE}`],
] as const) {
  test(`wide JSON in ${place} reaches the model unparsed`, async (t) => {
    const parsed = watchParsing(t);
    const body = `{"model":"gpt-4o",${members},"messages":[${QUESTION}]}`;
    assert.equal((await post(path, body)).status, 200);
    assert.ok(model.seen.at(-1)?.text === body);
    assert.equal(parsed(), 0);
  });
}

test('a record has wide parameters, without their credentials', async () => {
  const members = `"extra":{"api_key":"s3cr3t","rows":${WIDE}}`;
  await post('/contexts/record/chat/completions', `{${members},"messages":[${QUESTION}]}`);
  const [call] = (await get('record/calls'))['calls'] as { difference: { parameters: object } }[];
  const extra = { api_key: '[redacted]', rows: JSON.parse(WIDE) };
  assert.deepEqual(call?.difference.parameters, { extra });
});

test('wide arguments of a call are not parsed as values', async (t) => {
  const called = { name: 'f', arguments: WIDE };
  const call = { role: 'assistant', tool_calls: [{ id: 'c', type: 'function', function: called }] };
  const messages = [user('Q'), call, { role: 'tool', tool_call_id: 'c', content: 'R' }];
  const parse = t.mock.method(JSON, 'parse');
  const answer = await post('/contexts/arguments/chat/completions', JSON.stringify({ messages }));
  assert.equal(answer.status, 200);
  const window = await fetch(`${url}/v1/contexts/arguments/context?for=anthropic`);
  assert.ok((await window.text()).includes(`"input":${WIDE}`));
  assert.ok(parse.mock.calls.every(({ arguments: [text] }) => text !== WIDE));
});

test('a long text is written as JSON once, for the log', async (t) => {
  const text = `{"rows":"${'a \\"b\\" '.repeat(10_000)}"}`;
  const called = { name: 'f', arguments: text };
  const call = { role: 'assistant', tool_calls: [{ id: 'c', type: 'function', function: called }] };
  const messages = [user('Q'), call, { role: 'tool', tool_call_id: 'c', content: text }];
  const body = JSON.stringify({ messages });
  const stringify = t.mock.method(JSON, 'stringify');
  assert.equal((await post('/apps/long/chat/completions', body)).status, 200);
  const written = stringify.mock.calls.filter(({ result }) => String(result).length > text.length);
  assert.equal(written.length, 1);
});

for (const isStreamed of [false, true]) {
  for (const [base, store] of [
    [`/contexts/echo-${isStreamed}`, true],
    ['', false],
  ] as const) {
    test(`a response repeats wide members unparsed: stream ${isStreamed}, store ${store}`, async (t) => {
      const echo = `"text":{"format":${WIDE}},"tool_choice":${WIDE}`;
      const output =
        '[{"type":"message","role":"assistant","content":[{"type":"output_text","text":"A"}]}]';
      const response = `{"id":"r",${echo},"status":"completed","output":${output}}`;
      const event = `data: {"type":"response.completed","response":${response}}\n\n`;
      model.next.push(({ out }: Seen) => {
        out.writeHead(200, {
          'content-type': isStreamed ? 'text/event-stream' : 'application/json',
        });
        out.end(isStreamed ? event : response);
      });
      const parsed = watchParsing(t);
      const body = `{"stream":${isStreamed},"store":${store},${echo},"input":"Q"}`;
      const answer = await post(`${base}/responses`, body);
      assert.ok(answer.text.includes(echo), answer.text.slice(0, 200));
      assert.equal(parsed(), 0);
      if (!store) return;
      assert.deepEqual(await stored(`echo-${isStreamed}`), ['Q', 'A']);
      assert.doesNotMatch(
        JSON.stringify(await get(`echo-${isStreamed}/messages`)),
        /fastpaca-echo/,
      );
    });
  }
}

const message = (values: number) => `{"role":"user","content":${zeros(values)}}`;
const chat = (members: string) => `{${members}"messages":[${QUESTION}]}`;
const CHAT = '/contexts/refused/chat/completions';

for (const [what, path, limit, body] of [
  ['a message', CHAT, '500,000', () => `{"messages":[${message(PARSED_VALUES_MAX)}]}`],
  [
    'all messages',
    CHAT,
    '1,000,000',
    () => `{"messages":[${Array(4).fill(message(LIST_VALUES_MAX / 4))}]}`,
  ],
  ['a list', CHAT, '100,000', () => `{"messages":${zeros(LIST_LENGTH_MAX + 1)}}`],
  ['system', CHAT, '500,000', () => chat(`"system":${zeros(PARSED_VALUES_MAX)},`)],
  [
    'members',
    CHAT,
    '50,000',
    () => chat(Array.from({ length: 50_000 }, (_, i) => `"${i}":0,`).join('')),
  ],
  ['items', '/conversations', '500,000', () => `{"items":[${message(PARSED_VALUES_MAX)}]}`],
  [
    'an append',
    '/contexts/refused/messages',
    '4,000,000',
    () => `{"create":true,"message":${message(BODY_VALUES_MAX)}}`,
  ],
] as const) {
  test(`too many values are refused unparsed: ${what}`, async (t) => {
    const [parsed, calls] = [watchParsing(t), model.seen.length];
    const { status, text } = await post(path, body());
    assert.equal(status, 413);
    assert.match(text, new RegExp(`more than ${limit} `));
    assert.deepEqual([parsed(), model.seen.length], [0, calls]);
    assert.equal((await get('refused'))['error'], 'context_not_found');
  });
}

test('messages beyond the limit are passed on if they are not stored', async () => {
  const body = `{"messages":[${message(PARSED_VALUES_MAX)}]}`;
  assert.equal((await post('/chat/completions', body)).status, 200);
  assert.ok(model.seen.at(-1)?.text === body);
});

test('a large request is as strict as a small one', async () => {
  for (const [rest, expected] of [
    [',"tools":1}', /given twice/],
    [',"a":tru}', /not valid JSON/],
    ['} {', /not valid JSON/],
    [',"a":[', /not valid JSON/],
    [`,"a":${'['.repeat(512)}${']'.repeat(512)}}`, /deeper than 512/],
  ] as const)
    assert.match((await post('/chat/completions', `{${TOOLS}${rest}`)).text, expected);
});
