/** Clients choose parts, metadata and usage. No value in any place of them makes a call or a read fail with 500. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { PROVIDERS } from '../../../src/providers/index.ts';
import { CURIOSITIES } from '../../providers/histories.ts';
import { RESULT_LAYOUTS } from '../../providers/result-layouts.ts';
import { json, say, serveModel } from '../../support/model/index.ts';
import { call, startCluster } from '../../support/processes.ts';
import { user } from './setup.ts';

/** The first cannot be converted to a string or a number. The last is a member of every object. */
const ODD = [{ toString: 1 }, [null, { toString: 1 }], null, -1, 'constructor'];
const APIS = [
  { path: 'chat/completions', member: 'messages' },
  { path: 'responses', member: 'input' },
  { path: 'v1/messages', member: 'messages' },
];
const BATCH = 200;
const FILE = { format: 'png', name: 'a', source: { bytes: 'AAAA' } };
const CITATION = { type: 'char_location', document_index: 0, document_title: 'a' };
const PLACE = { documentChar: { documentIndex: 0 } };
const PARTS: readonly object[] = [
  ...CURIOSITIES,
  ...Object.values(RESULT_LAYOUTS).flatMap((layout) => layout('look', 'seen')),
  { image: FILE },
  { video: FILE },
  { audio: FILE },
  { document: { ...FILE, source: { content: [{ text: 'a' }] } } },
  { searchResult: { source: 'a', title: 'a', content: [{ text: 'a' }] } },
  { citationsContent: { content: [{ text: 'a' }], citations: [{ title: 'a', location: PLACE }] } },
  { reasoningContent: { reasoningText: { text: 'a', signature: 'a' } } },
  { fileData: { fileUri: 'https://example.com/a', mimeType: 'image/png', displayName: 'a' } },
  { inlineData: { data: 'AAAA', mimeType: 'image/png' } },
  { part_kind: 'user-prompt', content: [{ kind: 'binary', media_type: 'image/png', data: 'AA' }] },
  { type: 'text', text: 'a', citations: [CITATION], chat_fields: { name: 'a', content: 'a' } },
  { type: 'hosted_tool_call', name: 'web_search_call', providerData: { id: 'a' } },
  { type: 'program', call_id: 'a' },
  { type: 'tool_search_call', call_id: 'a' },
];
const MESSAGE_METADATA = {
  fastpaca: { openai: { id: 'msg_1', status: 'completed' }, openai_agents: { id: 'a' } },
  fastpaca_window: { version: 1, budget_tokens: 100 },
  unfinished: true,
};
/** The members of a receipt that an ordinary answer lacks. */
const RARE_FACTS = {
  differs: { sent: 1, kept: 1 },
  held: { count: 1, key: 1, digest: 1, sums: 'AAAAAA==' },
  tooLongAt: 1,
  tooLongFor: 'gpt-4o',
  freshCount: 0,
  omitted: { model: 'gpt-4o', refused: [1], groups: [{ sums: [1], dueAt: 0 }], declined: 0 },
};

const model = await serveModel((seen) =>
  seen.path.endsWith('/models') ? json(seen, { data: [] }) : say(seen, 'The answer is here.'),
);
test.after(model.close);
const node = (await startCluster(1, { FASTPACA_UPSTREAM_URL: model.url })).node(0);
let contexts = 0;

/** Copies of a value, each with one of these values in one place. */
function oddCopies(value: unknown, odd: readonly unknown[] = ODD): object[] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([name, member]) =>
    [...odd, ...oddCopies(member, odd)].map((each) =>
      Array.isArray(value) ? value.with(Number(name), each) : { ...value, [name]: each },
    ),
  );
}

async function send(method: string, path: string, body?: object, headers = {}) {
  const answer = await call(`${node.url}/v1/${path}`, method, body, headers);
  if (answer.status < 500) return answer;
  const log = await readFile(node.logFile, 'utf8');
  return assert.fail(`${method} ${path}: ${answer.text}\n${log.slice(-2000)}`);
}

async function newContext(metadata = {}): Promise<string> {
  const id = `odd-${++contexts}`;
  await send('PUT', `contexts/${id}`, { metadata, policy: { strategy: 'manual' } });
  return id;
}

/** Appends those that the store takes, and returns their number. */
async function store(id: string, messages: readonly object[]): Promise<number> {
  const { status } = await send('POST', `contexts/${id}/messages`, { messages });
  if (status === 201) return messages.length;
  if (messages.length === 1) return 0;
  const half = messages.length >> 1;
  return (await store(id, messages.slice(0, half))) + (await store(id, messages.slice(half)));
}

async function readAll(id: string): Promise<void> {
  const windows = PROVIDERS.flatMap((name) => [`for=${name}&cache=5m`, `for=${name}&explain=true`]);
  const paths = [
    ...[...windows, 'for=openai&dialect=mistral'].map((query) => `contexts/${id}/context?${query}`),
    `contexts/${id}/find?q=absent`,
    `contexts?prefix=${id}&include=preview`,
    `conversations/${id}/items?limit=100&order=asc`,
    `conversations/${id}/items?limit=100`,
    `recall?context=${id}&q=look`,
    `recall/read?context=${id}&id=${id}&budget_tokens=100000`,
    `search/recent?prefix=${id}&q=absent`,
  ];
  for (const path of paths) {
    const { status, text } = await send('GET', path);
    assert.equal(status, 200, `${path}: ${text}`);
  }
}

function ask(base: string, api: (typeof APIS)[number], messages: object[], headers = {}) {
  const body = { model: 'gpt-4o', user: 'ann', stream: true, [api.member]: messages };
  return send('POST', `${base}/${api.path}`, body, headers);
}

async function readAndAsk(messages: readonly object[]): Promise<void> {
  let stored = 0;
  for (let from = 0; from < messages.length; from += BATCH) {
    const id = await newContext();
    stored += await store(id, messages.slice(from, from + BATCH));
    await readAll(id);
    for (const api of APIS) {
      const { status, text } = await ask(`contexts/${id}`, api, [user(api.path)]);
      assert.equal(status, 200, text);
    }
  }
  assert.ok(stored > messages.length / 2, `only ${stored} of ${messages.length} were stored`);
}

for (const role of ['user', 'assistant']) {
  test(`odd values in the parts of the ${role}`, () => {
    const copies = PARTS.flatMap((part) => oddCopies(part));
    // Appends refuse these, and each refusal costs requests.
    const parts = copies.filter((part) => !('type' in part) || typeof part.type === 'string');
    return readAndAsk(parts.map((part) => ({ role, parts: [part] })));
  });
}

test('odd values in the metadata and the spelling of messages', () => {
  const part = { type: 'text', text: 'a' };
  const block = { ...part, citations: [CITATION], caller: { tool_id: 'a' } };
  const message = { role: 'assistant', content: [block], tool_calls: [{ id: 'a' }] };
  const items = ['program', 'tool_search_call'].map((type) => ({ type, id: 'a', call_id: 'a' }));
  const spellings = ['openai', 'openai-responses', 'anthropic'].flatMap((api) =>
    [message, ...items].map((each) => ({ for: api, message: each, parts: 1, isAnswer: true })),
  );
  const all = [MESSAGE_METADATA, ...spellings.map((each) => ({ fastpaca_spelling: each }))];
  const copies = all.flatMap((each) => oddCopies(each));
  return readAndAsk(
    copies.flatMap((metadata) => [user('a'), { role: 'assistant', parts: [part], metadata }]),
  );
});

for (const api of APIS) {
  test(`odd values in an answer that is repeated and continued (${api.path})`, async () => {
    const base = `contexts/${await newContext()}`;
    const key = { 'idempotency-key': 'first' };
    await ask(base, api, [user('First')], key);
    const { json: stored } = await send('GET', `${base}/messages/2`);
    const { parts, metadata } = (stored['message'] ?? stored) as {
      parts: object[];
      metadata: { fastpaca_answer: object };
    };
    const fastpaca_answer = { ...metadata.fastpaca_answer, ...RARE_FACTS };
    const answer = { parts, metadata: { ...metadata, fastpaca_answer } };
    for (const copy of oddCopies(answer, [{ toString: 1 }, null])) {
      await send('PUT', `${base}/messages/2`, { message: { role: 'assistant', ...copy } });
      await ask(base, api, [user('First')], key);
      await ask(base, api, [user('Second')]);
      assert.equal((await send('POST', `${base}/rewind`, { to_seq: 2 })).status, 200);
    }
  });
}

test('odd values in the metadata of a context and in a usage', async () => {
  const labels = { user_id: 'ann', app: 'a', session_id: 'a', root_context: 'a', continues: 'a' };
  for (const metadata of oddCopies(labels)) {
    const id = await newContext(metadata);
    for (const api of APIS) {
      await ask(`contexts/${id}`, api, [user(api.path)]);
      await ask('apps/a', api, [user(api.path)], { 'fastpaca-context': id });
    }
  }
  const id = await newContext();
  const counts = { input_tokens: 9, output_tokens: 1, total_tokens: 10, input_token_details: {} };
  const raw = { cache_read_input_tokens: 1, cache_creation_input_tokens: 1 };
  for (const usage of oddCopies({ ...counts, raw })) {
    await send('POST', `contexts/${id}/usage`, { model: 'gpt-4o', usage });
  }
  for (const path of [`contexts/${id}/costs`, 'contexts?include=preview&limit=100', 'apps']) {
    await send('GET', path);
  }
  await send('GET', 'search/recent?in=metadata&q=absent');
  for (const name of Object.keys(labels)) await send('GET', `costs?by=metadata.${name}`);
});
