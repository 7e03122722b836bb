/** A caller without the right `write` replaces its own refusals and choices, and nothing else. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { delta, encodeMessage, json, say, send, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { assistant } from '../apps/setup.ts';
import { startGateway, textsOf, user } from './setup.ts';

const KEY = 'a-key-of-thirty-two-characters-or-more';
const ROOT = { authorization: `Bearer ${KEY}` };
const { model, url } = await startGateway({ env: { FASTPACA_API_KEY: KEY } });
const [OWN, OTHER] = [await tokenFor('*'), await tokenFor('shared*')];

const CHAT = ['chat/completions', 'messages'] as const;
const RESPONSES = ['responses', 'input'] as const;
const CLAUDE = ['v1/messages', 'messages'] as const;
type Way = typeof CHAT | typeof RESPONSES | typeof CLAUDE;

async function tokenFor(pattern: string) {
  const grant = { rights: ['read', 'append', 'generate'], contexts: [pattern] };
  const { json: minted } = await call(`${url}/v1/tokens`, 'POST', grant, ROOT);
  return { authorization: `Bearer ${minted['token']}` };
}

const saying = (text: string) => (seen: Seen) => say(seen, text);
const refuseAfter = (text: string) => (seen: Seen) =>
  send(seen, encodeMessage([{ type: 'text', text }], { id: text, stopReason: 'refusal' }));
const filter = (seen: Seen) =>
  json(seen, { choices: [{ message: assistant('Well'), finish_reason: 'content_filter' }] });
const breakOff = (seen: Seen) => {
  delta(seen, assistant('Well'));
  seen.out.end();
};
const filterAfterReasoning = (seen: Seen) =>
  json(seen, {
    output: [
      { type: 'reasoning', id: 'rs_1', summary: [], encrypted_content: 'Hm' },
      { type: 'message', ...assistant('Well') },
    ],
    incomplete_details: { reason: 'content_filter' },
  });

function chat(id: string, [path, member]: Way, headers: object = OWN) {
  const base = `${url}/v1/contexts/${id}`;
  return {
    async ask(messages: object[], answer: (seen: Seen) => void, more = {}) {
      model.next.splice(0, Infinity, answer);
      const body = { model: 'gpt-4o', max_tokens: 9, [member]: messages, ...more };
      return call(`${base}/${path}`, 'POST', body, { ...headers });
    },
    got: () => model.seen.at(-1)?.body[member],
    async log() {
      const { json: page } = await call(`${base}/messages`, 'GET', undefined, ROOT);
      const messages = page['messages'] as { parts: { text?: string }[]; metadata?: object }[];
      return { messages, texts: messages.map(({ parts }) => parts[0]?.text).join() };
    },
    rest: (to: string, body: object, as: object) => call(`${base}/${to}`, 'POST', body, { ...as }),
  };
}

const IMAGE = `data:image/png;base64,${Buffer.alloc(90_000).toString('base64')}`;
const PICTURE = {
  role: 'user',
  content: [
    { type: 'text', text: 'Q2' },
    { type: 'image_url', image_url: { url: IMAGE } },
  ],
};

for (const [name, way, question, refuse, stream] of [
  ['Chat Completions', CHAT, user('Q2'), filter, false],
  ['a question with a picture', CHAT, PICTURE, filter, false],
  ['Responses', RESPONSES, user('Q2'), filterAfterReasoning, false],
  ['Messages', CLAUDE, user('Q2'), refuseAfter('Well'), false],
  ['a stream', CLAUDE, user('Q2'), refuseAfter('Well'), true],
  ['a broken stream', CHAT, user('Q2'), breakOff, true],
] as const) {
  test(`a repeat after a refusal or a failure has its question once: ${name}`, async () => {
    const history = [user('Q1'), assistant('A1')];
    const whole = { ...OWN, 'fastpaca-history': 'whole' };
    for (const [kind, before, headers] of [
      ['new', [], OWN],
      ['history', history, OWN],
      ['whole', history, whole],
    ] as const) {
      const { ask, got, log } = chat(`${kind}-${name.replaceAll(' ', '')}`, way, headers);
      await ask([user('Q1')], saying('A1'));
      await ask([...before, question], refuse, { stream });
      const first = got();
      const answer = await ask([...before, question], saying('A2'), { stream, model: 'gpt-4.1' });
      assert.deepEqual([answer.status, answer.headers.get('fastpaca-cut')], [200, null], kind);
      assert.deepEqual(got(), first, kind);
      assert.equal((await log()).texts, 'Q1,A1,Q2,A2', kind);
    }
  });
}

test('a keyed retry replaces its broken answer', async () => {
  const { ask, log } = chat('keyed', CHAT, { ...OWN, 'idempotency-key': 'k' });
  await ask([user('Q')], breakOff, { stream: true });
  await ask([user('Q')], saying('A'), { stream: true });
  assert.equal((await log()).texts, 'Q,A');
});

test('a broken answer stays if the program goes on from it', async () => {
  const { ask, log } = chat('continued', CHAT);
  await ask([user('Q')], breakOff, { stream: true });
  await ask([user('More')], breakOff, { stream: true });
  await ask([user('More'), assistant('Well'), user('More')], saying('A'));
  assert.equal((await log()).texts, 'Q,Well,More,Well,More,A');
});

test('a repeat after a previous response replaces its refusal', async () => {
  const { ask, log } = chat('previous', RESPONSES);
  const more = { previous_response_id: (await ask([user('Q1')], saying('A1'))).json['id'] };
  await ask([user('Q2')], filterAfterReasoning, more);
  await ask([user('Q2')], saying('A2'), more);
  assert.equal((await log()).texts, 'Q1,A1,Q2,A2');
});

test('each fallback continues the words of those before it', async () => {
  const { ask, got, log } = chat('chain', CLAUDE);
  await ask([user('Q')], refuseAfter('a'));
  await ask([user('Q'), assistant('a')], refuseAfter('b'), { model: 'second' });
  await ask([user('Q'), assistant('ab')], refuseAfter('c'), { model: 'third' });
  await ask([user('Q'), assistant('abc')], saying('d'), { model: 'fourth' });
  assert.deepEqual(textsOf(got()), ['Q', 'abc']);
  assert.equal((await log()).texts, 'Q,abc,d');
});

test('a program goes on with its second choice, but cannot regenerate a plain answer', async () => {
  const { ask, log } = chat('choice', CHAT);
  const choices = ['A', 'B'].map((text) => ({ message: assistant(text) }));
  await ask([user('Q')], (seen) => json(seen, { choices }), { n: 2 });
  const history = [user('Q'), assistant('B'), user('R')];
  await ask(history, saying('End'));
  assert.equal((await ask(history, saying('Again'))).status, 403);
  assert.equal((await log()).texts, 'Q,B,R,End');
});

test("another caller's refusal stays", async () => {
  for (const [i, headers] of [OTHER, ROOT].entries()) {
    const history = [user('Q1'), assistant('A1'), user('Q2')];
    await chat(`shared${i}`, CHAT, headers).ask(history, filter);
    const { ask, log } = chat(`shared${i}`, CHAT);
    assert.equal((await ask(history, saying('A2'))).status, 403);
    await ask([user('Q2')], saying('A2'));
    assert.equal((await log()).texts, 'Q1,A1,Q2,Well,Q2,A2');
  }
});

test("others' messages beside a refusal stay, whatever its receipt counts", async () => {
  const { ask, log, rest } = chat('beside', CHAT);
  await ask([user('Q')], filter);
  const { metadata } = (await log()).messages[1] ?? assert.fail();
  const said = (text: string) => ({ role: 'assistant', parts: [{ type: 'text', text }] });
  await rest('messages', { message: said('Note') }, ROOT);
  const receipt = { count: 3, head: { finish_reason: 'content_filter' } };
  const copy = { ...said('Copy'), metadata: { ...metadata, fastpaca_answer: receipt } };
  await rest('messages', { message: copy }, OWN);
  await ask([user('Q')], saying('A'));
  assert.equal((await log()).texts, 'Q,Well,Note,Copy,Q,A');
});

test('a compaction outlasts the refusal before it', async () => {
  const { ask, got, log, rest } = chat('compacted', CHAT);
  await ask([user('Q1'), assistant('A1'), user('Q2')], filter);
  const replacement = [{ role: 'user', parts: [{ type: 'text', text: 'Summary' }] }];
  const { status, text } = await rest('compact', { replacement, keep_from_seq: 3 }, ROOT);
  assert.equal(status, 200, text);
  await ask([user('Q2')], saying('A2'));
  assert.deepEqual(textsOf(got()), ['Summary', 'Q2']);
  assert.equal((await log()).texts, 'Q1,A1,Q2,A2');
});
