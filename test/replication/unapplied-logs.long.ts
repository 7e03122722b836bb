/** Data directories of releases that were killed with commands in their logs still to apply. */
import assert from 'node:assert/strict';
import { cp } from 'node:fs/promises';
import { test, type TestContext } from 'node:test';
import { groupOf } from '../../src/base/context-id.ts';
import { OfflineStore } from '../../src/storage/index.ts';
import { json, startModel } from '../support/model/index.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';
import { releasedServer, RELEASES } from '../support/released.ts';

const heapOf = (megabytes: number) => ({ NODE_OPTIONS: `--max-old-space-size=${megabytes}` });
/** A node that does not answer for so long is applying the command. */
const SILENCE_MS = 1500;

const user = (content: string) => ({ role: 'user', content });
const times = <T>(length: number, make: (index: number) => T): T[] =>
  Array.from({ length }, (_, index) => make(index));

async function newNode(t: TestContext, env: Record<string, string>): Promise<NodeProcess> {
  const cluster = await ClusterProcesses.create(1, env);
  t.after(() => cluster.stop());
  return cluster.node(0);
}

/** The body of a 2xx answer. */
async function send(node: NodeProcess, request: string, body?: unknown, headers = {}) {
  const [method, path] = request.split(' ');
  const { status, text } = await call(`${node.url}/v1${path}`, method, body, headers);
  assert.ok(status < 300, `${request}: ${status} ${text}`);
  return JSON.parse(text || '{}');
}

/** The format of the commands that a stopped node has yet to apply to a context's group; else 0. */
async function unappliedFormats({ dir }: NodeProcess, contexts: readonly string[]) {
  const store = await OfflineStore.open(dir);
  assert.ok(store instanceof OfflineStore);
  const { sound } = await store.survey();
  await store.close();
  return contexts.map((id) => sound.find(({ group }) => group === groupOf(id))?.commandFormat);
}

/** Kills 0.5.0 while it applies a request to the context `c`, and starts today's program. */
async function upgradeDuring(t: TestContext, node: NodeProcess, request: () => Promise<unknown>) {
  let isAnswered = false;
  const sent = request().then(
    () => (isAnswered = true),
    () => undefined,
  );
  await until('the release to fall silent', () => {
    assert.ok(!isAnswered, 'the release has applied the request');
    const signal = AbortSignal.timeout(SILENCE_MS);
    return fetch(`${node.url}/health/live`, { signal }).then(
      () => false,
      () => true,
    );
  });
  await node.kill('SIGKILL');
  await sent;
  assert.deepEqual(await unappliedFormats(node, ['c']), [11]);

  const began = performance.now();
  await node.startReady();
  await send(node, 'GET /contexts/c');
  const seconds = ((performance.now() - began) / 1000).toFixed(1);
  t.diagnostic(`the node answered ${seconds} s after its start`);
}

for (const [steps, calls] of [
  [160, 5],
  [1, 900],
] as const) {
  test(`a log of 0.5.0 that ends with an upsert of ${steps} × ${calls} changed results`, async (t) => {
    const node = await newNode(t, heapOf(256));
    await node.startReady({}, releasedServer(RELEASES[11]));
    const stepOf = (step: number, content: string) => {
      const ids = times(calls, (i) => `call-${step}-${i}`);
      const read = { name: 'read_file', arguments: '{}' };
      const tool_calls = ids.map((id) => ({ id, type: 'function', function: read }));
      const results = ids.map((id) => ({ id, role: 'tool', tool_call_id: id, content }));
      return [{ id: `step-${step}`, role: 'assistant', content: null, tool_calls }, ...results];
    };
    const save = (output: string) => {
      const history = times(steps, (step) => stepOf(step, output)).flat();
      const messages = [{ id: 'task', ...user('Fix the build.') }, ...history];
      const create = { token_budget: 128_000 };
      return send(node, 'POST /contexts/c/messages', { create, upsert: true, messages });
    };
    await save('The content of a file. '.repeat(13));

    await upgradeDuring(t, node, () => save('[cleared]'));

    const { messages } = await send(node, 'GET /contexts/c/messages?limit=1000');
    const texts: string[] = messages.map((each: object) => JSON.stringify(each));
    assert.equal(texts.length, 1 + steps + steps * calls);
    assert.equal(texts.filter((text) => text.includes('[cleared]')).length, steps * calls);
    const { version } = await send(node, 'GET /contexts/c');
    assert.equal(version, texts.length + steps * calls);
  });
}

test('a log of 0.5.0 that ends with a rewind over 75 MB, on a heap of 128 MB', async (t) => {
  const node = await newNode(t, heapOf(128));
  await node.startReady({}, releasedServer(RELEASES[11]));
  const create = { metadata: { user_id: 'ada' } };
  await send(node, 'POST /contexts/c/messages', { create, message: user('Show the sales.') });
  const table = times(8000, (id) => ({
    id,
    price: id * 1.5,
    count: id % 7,
    sku: `A${id}`,
    sold: true,
  }));
  const rows = JSON.stringify(table);
  const answers = Math.ceil(75e6 / rows.length);
  for (let page = 0; page < answers; page++) {
    const fields = `"type":"tool-sql","toolCallId":"c${page}","state":"output-available","input":{}`;
    const part = `{${fields},"output":{"page":${page},"rows":${rows}}}`;
    const message = `{"role":"assistant","token_count":100,"parts":[${part}]}`;
    await send(node, 'POST /contexts/c/messages', `{"message":${message}}`);
  }

  const rewind = { to_seq: 0, messages: [user('Show the returns.')] };
  await upgradeDuring(t, node, () => send(node, 'POST /contexts/c/rewind', rewind));

  const { messages } = await send(node, 'GET /contexts/c/context');
  const shown = messages.map(({ seq, parts }: Record<string, unknown>) => ({ seq, parts }));
  const parts = [{ type: 'text', text: 'Show the returns.' }];
  assert.deepEqual(shown, [{ seq: answers + 2, parts }]);
});

/** `value` without the fields that `known` lacks, at any depth. */
function withFieldsOf(known: unknown, value: unknown): unknown {
  if (Array.isArray(known) && Array.isArray(value))
    return value.map((each, index) => withFieldsOf(known[index], each));
  if (typeof known !== 'object' || typeof value !== 'object' || !known || !value) return value;
  const fields = Object.entries(known).map(([name, each]) => [
    name,
    withFieldsOf(each, Reflect.get(value, name)),
  ]);
  return Object.fromEntries(fields);
}

test('a log of 0.3.0 with model calls replays to the answers of 0.3.0', async (t) => {
  const model = await startModel();
  const env = { FASTPACA_UPSTREAM_URL: model.url };
  const release = releasedServer(RELEASES[9]);
  const [node, witness] = [await newNode(t, env), await newNode(t, env)];
  await node.startReady({}, release);
  const ask = (id: string, content: string) => {
    const url = `${node.url}/v1/chat/completions`;
    const body = { model: 'gpt-4o', messages: [user(content)] };
    return call(url, 'POST', body, { 'fastpaca-context': id, 'fastpaca-user': 'ada' });
  };
  const contexts = times(6, (i) => `chat-${i}`);
  for (const id of contexts) await send(node, `PUT /contexts/${id}`, { token_budget: 200 });
  // The question of a failed call is taken back.
  model.next.push((seen) => json(seen, { error: { message: 'Bad request' } }, 400));
  assert.equal((await ask('chat-0', 'Fail.')).status, 400);
  const chats = contexts.map(async (id, i) => {
    for (let turn = 0; turn < 8; turn++) {
      const { status, text } = await ask(id, `Question ${turn}. ${'More words. '.repeat(15)}`);
      assert.equal(status, 200, text);
    }
    await send(node, `PUT /contexts/${id}/messages/15`, { message: user('Edited.') });
    await send(node, `DELETE /contexts/${id}/messages/${4 + i}`);
    await send(node, `POST /contexts/${id}/rewind`, { to_seq: 14, messages: [user('Again.')] });
  });
  await Promise.all(chats);
  const post = { message: user('Hello, Ada.') };
  await send(node, 'POST /contexts/chat-1/messages', post, { 'fastpaca-user': 'bob' });
  const last = await Promise.all(contexts.map((id) => ask(id, 'The last question.')));
  await node.kill('SIGKILL');
  assert.ok(last.every(({ status }) => status === 200));
  assert.ok((await unappliedFormats(node, contexts)).includes(9));

  await cp(node.dir, witness.dir, { recursive: true });
  await Promise.all([witness.startReady({}, release), node.startReady()]);
  const reads = [
    '',
    '/messages?include=all',
    '/context',
    '/context?at_version=9',
    '/costs?include=failed',
  ];
  const paths = contexts.flatMap((id) => reads.map((read) => `/contexts/${id}${read}`));
  for (const path of [...paths, '/contexts?user=ada', '/contexts?user=bob']) {
    const expected = await send(witness, `GET ${path}`);
    assert.deepEqual(withFieldsOf(expected, await send(node, `GET ${path}`)), expected, path);
  }
});
