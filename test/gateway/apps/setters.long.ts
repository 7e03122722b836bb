/** Chosen settings stay, and the others follow: by every route, on a node that 0.5.0 has filled. */
import assert from 'node:assert/strict';
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import type { ContextInfo } from '../../../sdk/src/index.ts';
import { TURN_FORMAT } from '../../../src/contexts/index.ts';
import { outputOf, run } from '../../cli/setup.ts';
import { newDirectory } from '../../storage/stores.ts';
import { startModel } from '../../support/model/index.ts';
import { call, ClusterProcesses, until } from '../../support/processes.ts';
import { RELEASES, releasedServer } from '../../support/released.ts';
import { user } from '../calls/setup.ts';

const model = await startModel();
const file = join(newDirectory(), 'apps.json');
writeFileSync(file, '{}');
const env = { FASTPACA_APPS_FILE: file, FASTPACA_UPSTREAM_URL: model.url };
const cluster = await ClusterProcesses.create(1, env);
after(() => cluster.stop());
const node = cluster.node(0);

async function send(line: string, body?: object, headers = {}) {
  const [method, path] = line.split(' ');
  const { status, text, json } = await call(`${node.url}/v1${path}`, method, body, headers);
  assert.ok(status < 300, text);
  return json;
}

const append = (id: string, create?: object) =>
  send(`POST /contexts/${id}/messages`, { create, message: user('Hello') });
const ask = (id: string, headers = {}) =>
  send(`POST /contexts/${id}/responses`, { model: 'gpt-4o', input: 'Hi' }, headers);
const infoOf = async (id: string) => (await send(`GET /contexts/${id}`)) as unknown as ContextInfo;
const cli = async (args: string[], input?: string) =>
  outputOf(await run(args, { FASTPACA_URL: node.url }, input));

/** Budget, limit, strategy and retention. A chosen one has a `!`. */
async function shown(id: string): Promise<string> {
  const { token_budget, policy, ttl_seconds, set_by } = await infoOf(id);
  const budget = set_by.token_budget === 'model' ? 'model' : token_budget;
  const values = [budget, Object(policy.config).limit, policy.strategy, ttl_seconds];
  const setters = [set_by.token_budget, set_by.limit, set_by.policy, set_by.ttl_seconds];
  return values.map((value, i) => `${value}${setters[i] === 'caller' ? '!' : ''}`).join(' ');
}

let saves = 0;

/** An added entry shows that the file is read. */
async function save(apps: object): Promise<void> {
  const name = `save-${++saves}`;
  writeFileSync(`${file}.new`, JSON.stringify({ ...apps, [name]: {} }));
  renameSync(`${file}.new`, file);
  await until('the file is read', async () =>
    JSON.stringify(await send('GET /apps')).includes(name),
  );
}

const OF_SHOP = { metadata: { app: 'shop' } };
const ORIGINALS = { token_budget: 8000, policy: { strategy: 'last_n', config: { limit: 400 } } };
const OLD = {
  'old-plain': {},
  'old-raised': {},
  'old-chosen': { token_budget: 8000 },
  'old-limit': { policy: { strategy: 'last_n', config: { limit: 50 } }, ttl_seconds: 900 },
};

await node.startReady({}, releasedServer(RELEASES[TURN_FORMAT]));
for (const [id, settings] of Object.entries(OLD)) await append(id, settings);
await send('PUT /contexts/old-raised', { token_budget: 128_000 });
await append('old-shop', OF_SHOP);
await ask('old-asked');
const { set_by: _none, ...oldPlain } = await infoOf('old-plain');
await node.restart('SIGTERM');

test('the values that 0.5.0 has stored tell what was chosen', async () => {
  assert.equal(await shown('old-raised'), '128000! 400 last_n null');
  const expected = {
    'old-plain': '8000 400 last_n null',
    'old-raised': '128000! 10000 last_n null',
    'old-chosen': '8000! 10000 last_n null',
    'old-limit': '8000 50! last_n! 900!',
    'old-asked': 'model 10000 last_n null',
  };
  for (const [id, settings] of Object.entries(expected)) {
    await append(id);
    assert.equal(await shown(id), settings, id);
  }
  assert.equal((await infoOf('old-plain')).config_revision, 0);
});

test('a raised budget keeps more than 400 messages', async () => {
  await append('raised', {});
  await send('PUT /contexts/raised', { token_budget: 128_000 });
  const messages = Array.from({ length: 420 }, (_, i) => user(`Line ${i}`));
  await send('POST /contexts/raised/messages', { messages });
  assert.equal(Object(await send('GET /contexts/raised/context')).messages.length, 421);
});

test('a budget of 8000 in a header still cuts when later calls leave it out', async () => {
  const messages: object[] = [user('Fix the build.')];
  for (let i = 0; i < 12; i++) {
    const headers = i === 0 ? { 'fastpaca-budget': '8000' } : {};
    const body = { model: 'gpt-4o', messages };
    const answer = await send('POST /contexts/agent/chat/completions', body, headers);
    messages.push(Object(answer).choices[0].message, user(`Step ${i}:${' word'.repeat(1500)}`));
  }
  assert.ok(Object(model.seen.at(-1)?.body['messages']).length < 15);
  assert.equal(await shown('agent'), '8000! 10000 last_n null');
});

test('an entry reaches existing conversations with their next write, except for choices', async () => {
  await append('created', { ...OF_SHOP, ...ORIGINALS });
  await send('PUT /contexts/put', { ...OF_SHOP, ttl_seconds: null, token_budget: 8000 });
  for (const id of ['plain', 'header', 'asked']) await send(`PUT /contexts/${id}`, OF_SHOP);
  await ask('header', { 'fastpaca-budget': '8000', 'fastpaca-policy': 'last_n' });
  await ask('asked');
  await send('POST /contexts/created/fork', { id: 'fork' });
  const afterAppends = async () => {
    const all: string[] = [];
    for (const id of ['plain', 'old-shop', 'asked', 'put', 'header', 'created', 'fork']) {
      await append(id);
      all.push(await shown(id));
    }
    return all;
  };
  const originals = ['8000! 400! last_n! null', '8000! 400! last_n! null'];

  const policy = { strategy: 'skip_parts' };
  await save({ shop: { scope: 'all', token_budget: 3000, policy, ttl_seconds: 900 } });
  assert.deepEqual(await afterAppends(), [
    ...Array(3).fill('3000 10000 skip_parts null'),
    '8000! 10000 skip_parts null!',
    '8000! 10000 last_n! null',
    ...originals,
  ]);
  await ask('asked');
  const { config_revision } = await infoOf('plain');
  await append('plain');
  assert.equal((await infoOf('plain')).config_revision, config_revision);
  assert.equal(await shown('asked'), '3000 10000 skip_parts 900');

  await save({});
  assert.deepEqual(await afterAppends(), [
    '8000 400 last_n null',
    '8000 400 last_n null',
    'model 10000 last_n null',
    '8000! 10000 last_n null!',
    '8000! 10000 last_n! null',
    ...originals,
  ]);
});

test("at an application's URL, its budget replaces a choice, and leaves with the entry", async () => {
  await save({ bot: { token_budget: 3000 } });
  const conversation = String((await send('POST /apps/bot/conversations', {}))['id']);
  const afterCall = async (headers = {}) => {
    await send('POST /apps/bot/responses', { model: 'gpt-4o', input: 'Hi', conversation }, headers);
    return shown(conversation);
  };
  assert.equal(await afterCall({ 'fastpaca-budget': '3000' }), '3000! 10000 last_n null');
  assert.equal(await afterCall(), '3000 10000 last_n null');
  await save({});
  assert.equal(await afterCall(), 'model 10000 last_n null');
});

test("a conversation that its application exempts from the retention of * takes the application's later one", async () => {
  const common = { '*': { scope: 'all', ttl_seconds: 3600 } };
  for (const body of [{}, { items: [user('Hello')] }]) {
    await save({ ...common, shop: { ttl_seconds: null } });
    const conversation = String((await send('POST /apps/shop/conversations', body))['id']);
    await send(`PUT /contexts/${conversation}`, { metadata: { title: 'T' } });
    assert.equal(await shown(conversation), '8000 400 last_n null');
    await save({ ...common, shop: { ttl_seconds: 7200 } });
    await send('POST /apps/shop/responses', { model: 'gpt-4o', input: 'Hi', conversation });
    assert.equal((await infoOf(conversation)).ttl_seconds, 7200);
  }
  await save({});
});

test('a chat that moves to another application leaves the settings of the former one', async () => {
  await save({ trial: { scope: 'all', ttl_seconds: 600, token_budget: 3000 } });
  const paid = { metadata: { app: 'paid' } };
  await append('moved', { metadata: { app: 'trial' } });
  await send('POST /contexts/moved/fork', { id: 'moved-fork', ...paid });
  assert.equal(await shown('moved'), '3000 10000 last_n 600');
  await send('PATCH /contexts/moved/metadata', paid);
  for (const id of ['moved', 'moved-fork']) {
    await append(id);
    assert.equal(await shown(id), '8000 400 last_n null', id);
    await ask(id);
    assert.equal(await shown(id), 'model 10000 last_n null', id);
  }
  await save({});
});

test("a header adds recall to an entry's policy for one call", async () => {
  await save({ shop: { scope: 'all', policy: { strategy: 'skip_parts' } } });
  const recall = async () => Object((await infoOf('recalled')).policy.config).recall_tokens;
  await append('recalled', OF_SHOP);
  for (const nextWrite of [append, ask]) {
    await ask('recalled', { 'fastpaca-recall': '200' });
    assert.equal(await recall(), 200);
    await nextWrite('recalled');
    assert.equal(await recall(), undefined);
  }
  await save({});
});

const KINDS = ['plain', 'old-limit', 'asked', 'put', 'header', 'created'];

test('an export and an import keep every setting and its setter', async () => {
  await cli(['import', '-', '--prefix', 'copy-'], await cli(['export', ...KINDS]));
  for (const id of KINDS) {
    const { token_budget, policy, ttl_seconds, set_by } = await infoOf(id);
    const expected = { token_budget, policy, ttl_seconds, set_by };
    assert.partialDeepStrictEqual(await infoOf(`copy-${id}`), expected, id);
  }
  await ask('copy-asked');
  assert.equal((await infoOf('copy-asked')).model_fit?.is_budget_set, false);
});

test("an import chooses its options and a file's settings, but not the defaults in an export of 0.5.0", async () => {
  const lineOf = (fields: object) => JSON.stringify({ ...fields, messages: [user('Hello')] });
  await cli(['import', '-'], lineOf({ ...oldPlain, id: 'exported' }));
  await cli(['import', '-'], lineOf({ ...ORIGINALS, id: 'written' }));
  await cli(['import', '-', '--budget', '8000'], lineOf({ ...oldPlain, id: 'with-option' }));
  assert.deepEqual(await Promise.all(['exported', 'written', 'with-option'].map(shown)), [
    '8000 400 last_n null',
    '8000! 400! last_n! null',
    '8000! 10000 last_n null',
  ]);
});

test('a backup and a restore keep the choices', async () => {
  const folder = join(newDirectory(), 'backup');
  const before = await shown('created');
  await cli(['backup', folder]);
  await send('DELETE /contexts/created?purge=true');
  await cli(['restore', folder, '--context', 'created', '--url', node.url]);
  await append('created');
  assert.deepEqual([await shown('created'), before], Array(2).fill('8000! 400! last_n! null'));
});
