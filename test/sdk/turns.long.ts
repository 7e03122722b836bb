/** Writes that answer with their window, and reads after a known version, on real nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createClient, type FastpacaError } from '../../sdk/src/index.ts';
import { call, ClusterProcesses, noise, startCluster } from '../support/processes.ts';
import { releasedServer, RELEASES } from '../support/released.ts';
import { user } from './cases.ts';

// Of four nodes, one leads a group, two follow and one has no replica.
const cluster = await startCluster(4);
const { url } = cluster.node(0);
const client = createClient({ baseUrl: url });
const everywhere = (id: string) =>
  cluster.nodes.map((node) => createClient({ baseUrl: node.url }).context(id, { budget: 60 }));

test('every node answers a write with the window that a read then returns', async () => {
  const options = [
    {},
    { for: 'openai' },
    { for: 'openai-responses' },
    { for: 'anthropic', budget_tokens: 9 },
  ] as const;
  for (const chat of everywhere('same')) {
    for (const window of options) {
      const read = () => client.request({ path: '/contexts/same/context', query: window });
      const appended = await chat.append(user('Where is my order?'), { window });
      assert.deepEqual(appended.window, await read());
      const draft = await chat.draft().open();
      assert.deepEqual(
        (await draft.finish([user('a'), user('b')], { window })).window,
        await read(),
      );
      assert.deepEqual((await chat.rewind(appended.seq, [], { window })).window, await read());
    }
  }
});

test('concurrent and repeated writes each get the window that ends with their message', async () => {
  const writes = everywhere('busy').flatMap((chat, node) =>
    [...'abcdefgh'].map(
      (letter) => () => chat.append(user(letter), { window: true, idempotency_key: letter + node }),
    ),
  );
  const first = await Promise.all(writes.map((write) => write()));
  for (const { seq, version, window } of first) {
    assert.deepEqual([window.messages.at(-1)?.seq, window.version], [seq, version]);
  }
  assert.deepEqual(await Promise.all(writes.map((write) => write())), first);
});

test('files come inline or as links', async () => {
  const chat = client.context('files');
  const data = Buffer.from(noise(1_000_000)).toString('base64');
  const message = {
    role: 'user',
    parts: [{ type: 'image', image: `data:image/png;base64,${data}` }],
  };
  for (const attachments of ['inline', 'links'] as const) {
    const { window } = await chat.append(message, { window: { attachments } });
    assert.equal(JSON.stringify(window).includes(data), attachments === 'inline');
  }
});

test('a wrong window is refused before anything is written', async () => {
  const wrong = [
    ['yes', 'window'],
    [{ for: 'gpt' }, 'window.for'],
    [{ at_version: 1 }, 'window.at_version'],
  ];
  for (const [window, path] of wrong) {
    const body = { message: user('Hi'), create: true, window };
    const { status, json } = await call(`${url}/v1/contexts/wrong/messages`, 'POST', body);
    assert.deepEqual([status, json['path']], [400, path]);
  }
  await assert.rejects(client.context('wrong').info(), { code: 'context_not_found' });
});

test('a window that is too large does not fail its write', async () => {
  const chat = client.context('large');
  const message = { role: 'user', content: 'x', metadata: { filler: 'x '.repeat(450_000) } };
  for (let i = 0; i < 10; i++) await chat.append(Array.from({ length: 8 }, () => message));
  const body = { message: user('Hi'), window: true };
  const { status, json } = await call(`${url}/v1/contexts/large/messages`, 'POST', body);
  assert.equal(status, 201);
  assert.partialDeepStrictEqual(json, { seq: 81, window_error: { error: 'payload_too_large' } });
  await assert.rejects(
    chat.append(user('Hi'), { window: true }),
    ({ details, outcome }: FastpacaError) => {
      assert.partialDeepStrictEqual(details, { written: { seq: 82 } });
      return outcome === 'unknown';
    },
  );
});

test('after_version returns the write on every node, and refuses a version that does not exist', async () => {
  const writer = client.context('known');
  for (const chat of everywhere('known')) {
    for (let i = 0; i < 10; i++) {
      const { version } = await writer.append(user('Hi'));
      assert.equal((await chat.window({ after_version: version })).version, version);
    }
    await assert.rejects(chat.getTail({ after_version: 99 }), { code: 'conflict' });
  }
  await assert.rejects(client.context('none').window({ after_version: 0 }), {
    code: 'context_not_found',
  });
});

test('a replica that has the version needs no other node', async () => {
  const { version } = await client.context('alone').append(user('Hi'));
  const leader = (await fetch(`${url}/v1/contexts/alone`, { method: 'HEAD' })).headers.get(
    'fastpaca-leader',
  );
  const left = cluster.nodes.find(({ name }) => name === leader);
  await Promise.all(
    cluster.nodes.filter((node) => node !== left).map((node) => node.kill('SIGKILL')),
  );
  for (const path of ['', '/context', '/tail', '/messages/1']) {
    assert.equal(
      (await call(`${left?.url}/v1/contexts/alone${path}?after_version=${version}`)).status,
      200,
    );
  }
});

test('the client says that a released node is too old for its call', async (t) => {
  const old = await ClusterProcesses.create(1);
  t.after(() => old.stop());
  old.node(0).start({}, releasedServer(RELEASES[1]));
  await old.ready();
  const sdk = createClient({ baseUrl: old.node(0).url });
  const chat = sdk.context('old');
  for (const call of [
    () => chat.append(user('Hi'), { window: true }),
    () => chat.window({ turns: true }),
    () => chat.usage({ version: 1, input_tokens: 9, step: 1 }),
    () => sdk.access(),
  ]) {
    await assert.rejects(call, /older than this client: upgrade the nodes first/);
  }
});
