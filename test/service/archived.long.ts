/** Calls on messages that only a real Postgres has: search, find, large texts, refills. */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { test } from 'node:test';
import { createClient, type Context } from '../../sdk/src/index.ts';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { call, until } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import { ROUNDS } from '../support/seed.ts';
import { assertApi, assertCommandLine, assertSql, replay } from './bill/bill-replay.ts';
import { assertLarge, DATED, LARGE, TIMES, timesOf } from './stored-samples.ts';

// Of four nodes, one has no replica of a context.
const { cluster, postgres } = await startArchivedCluster(4, {
  FASTPACA_REQUEST_TIMEOUT_MS: '60000',
  FASTPACA_TAIL_KEEP: '50',
});

/** Its trimmed part is longer than one read of a search. */
const COUNT = 320;
const urlOf = (id: string, node = 0): string => `${cluster.node(node).url}/v1/contexts/${id}`;
const user = (content: string, tokens = 10) => ({ role: 'user', content, token_count: tokens });
const range = (from: number, to: number) =>
  Array.from({ length: to - from + 1 }, (_, i) => from + i);

/** Stores `first` and more, `count` messages in all. All but 50 are then only in the archive. */
async function trimmed(id: string, first: readonly object[] = [], count = COUNT): Promise<void> {
  const more = range(first.length + 1, count).map((seq) => ({
    ...user(`Message ${seq}`, 100),
    role: seq % 2 ? 'user' : 'assistant',
  }));
  await call(`${urlOf(id)}/messages`, 'POST', { messages: [...first, ...more], create: true });
  await until('the trim', async () => (await call(urlOf(id))).json['trimmed_seq'] === count - 50);
}

async function seqsAfterRaise(id: string): Promise<number[]> {
  const policy = { strategy: 'last_n', config: { limit: 5000 } };
  await call(urlOf(id), 'PUT', { token_budget: 200_000, policy });
  const body = { message: { role: 'user', content: 'Go on.' }, window: true };
  const { status, text } = await call(`${urlOf(id, 1)}/messages`, 'POST', body);
  assert.equal(status, 201, text);
  return JSON.parse(text).window.messages.map(({ seq }: { seq: number }) => seq);
}

test('the archive, its views, its search and cold reads have the given times', async () => {
  await trimmed('dated', DATED);
  const search = async (query: string) =>
    JSON.parse((await call(`${cluster.node(0).url}/v1/search?q=brakes${query}`)).text);
  await until('the index', async () => (await search('')).results?.length === TIMES.length);
  let cursor = '';
  for (const time of TIMES.toSorted().toReversed()) {
    const page = await search(`&limit=1${cursor}`);
    assert.deepEqual([page.results.length, page.results[0].inserted_at], [1, time]);
    cursor = `&cursor=${page.next_cursor}`;
  }
  assert.deepEqual(
    await postgres.query('SELECT inserted_at FROM current_messages ORDER BY seq LIMIT 4'),
    TIMES.map((time) => ({ inserted_at: new Date(time) })),
  );
  assert.deepEqual((await timesOf(cluster.node(1), 'dated')).slice(0, 4), TIMES);
});

test('a large text survives the trimming of its message, and a fork from the archive', async () => {
  await trimmed('large', [LARGE]);
  for (const node of cluster.nodes) await assertLarge(node, 'large');
  assert.equal((await call(`${urlOf('large')}/fork`, 'POST', { id: 'fork' })).status, 201);
  const { text } = await call(`${urlOf('fork')}/messages/1`);
  assert.ok(text.includes(JSON.stringify(LARGE.parts)));
});

test('every node finds new and trimmed messages, in bounded requests', async () => {
  const chatAt = (i: number) =>
    createClient({ baseUrl: cluster.node(i).url }).context('c', { budget: 50 });
  const seqsOf = async (chat: Context) => (await chat.find('needle')).map(({ seq }) => seq);
  const chat = chatAt(0);
  await chat.append(Array(5).fill(user('needle')));
  for (let i = 0; i < 6; i++) await chat.append(Array(100).fill(user('straw '.repeat(5000))));
  await until('the trim', async () => (await chat.info()).trimmed_seq > 545);
  await chat.remove(2);
  await chat.remove(3, { erase: true });
  await chat.replace(4, user('other'));

  const { json } = await call(`${urlOf('c')}/find?q=needle`);
  assert.deepEqual([json['messages'], typeof json['next_to_seq']], [[], 'number']);
  for (const i of cluster.nodes.keys()) {
    const { seq } = await chat.append(user(`new ${i}`));
    assert.equal((await chatAt(i).find(`new ${i}`, { limit: 1 }))[0]?.seq, seq);
    assert.deepEqual(await seqsOf(chatAt(i)), [5, 1]);
  }
  await call(`${urlOf('c')}?purge=true&keep_id=true`, 'DELETE');
  const { seq } = await chat.append(user('needle'));
  for (const i of cluster.nodes.keys()) assert.deepEqual(await seqsOf(chatAt(i)), [seq]);
});

test('archived messages return with the next append, on every node', async () => {
  await trimmed('a', [], 1000);
  const before = (await call(`${urlOf('a')}/context`)).text;
  assert.deepEqual(await seqsAfterRaise('a'), range(1, 1001));
  for (const node of cluster.nodes.keys()) {
    assert.match((await call(`${urlOf('a', node)}/context?for=openai`)).text, /"Message 1"/);
    assert.equal((await call(`${urlOf('a', node)}/context?at_version=1000`)).text, before);
  }
});

test('the ledger of a replay equals the API on every node, the command line and SQL', async () => {
  const urls = cluster.nodes.map(({ url }) => url);
  const ledger = await replay(urls, 24 * ROUNDS);
  await assertApi(urls, ledger, 7);
  await assertCommandLine(cluster.node(1).url, ledger);
  await assertSql(postgres.url, ledger);
});

test('the archive has a call of unknown size, and then the report that replaces it', async () => {
  const report = async (fields: object, expected: object) => {
    const answer = await call(`${urlOf('named')}/usage`, 'POST', { id: 'msg_1', ...fields });
    assert.equal(answer.status, 200, answer.text);
    await until('the call', async () => {
      const rows = await postgres.query(`SELECT call_id, model, provider, service_tier, unmeasured,
        cache_write_1h_tokens::int AS hour FROM model_call_messages WHERE context_id = 'named'`);
      return isDeepStrictEqual(rows, [
        { call_id: 'msg_1', model: null, provider: 'aws', ...expected },
      ]);
    });
  };
  await call(urlOf('named'), 'PUT', {});
  await report({ provider: 'bedrock' }, { service_tier: null, unmeasured: true, hour: null });
  await call(urlOf('named'), 'PUT', { model: 'gpt-4o' });
  const counts = { input_tokens: 9, cache_write_1h_tokens: 4, service_tier: 'flex' };
  await report(counts, { service_tier: 'flex', unmeasured: false, hour: 4 });
});

test('late calls of trimmed messages reach the archive, and a purge takes them', async () => {
  const archived = (count: number) =>
    until('the calls', async () => {
      const calls = await postgres.query(`SELECT FROM model_calls WHERE context_id = 'late'`);
      return calls.length === count;
    });
  const report = async (version: number) => {
    const answer = await call(`${urlOf('late')}/usage`, 'POST', { version, input_tokens: 99 });
    assert.equal(answer.status, 200, answer.text);
  };
  await trimmed('late');
  await report(COUNT - 1);
  await archived(1);
  await report(3);
  await archived(2);
  assert.deepEqual(
    await postgres.query(`SELECT question->0->>'text' AS asked, answer->0->>'text' AS answered
      FROM model_call_messages WHERE context_id = 'late' ORDER BY version`),
    [3, COUNT - 1].map((seq) => ({ asked: `Message ${seq}`, answered: `Message ${seq + 1}` })),
  );
  await call(`${urlOf('late')}?purge=true&keep_id=true`, 'DELETE');
  await report(COUNT + 1);
  await archived(1);
  await call(`${urlOf('late')}?purge=true`, 'DELETE');
  await archived(0);
});

test("a call's question is no tool result, and may be saved after the call", async () => {
  const returned = {
    part_kind: 'tool-return',
    tool_call_id: 'b',
    tool_name: 'find',
    content: 'Here',
  };
  const messages = [
    { role: 'human', content: 'Where is it?' },
    { role: 'assistant', content: [{ type: 'tool_use', id: 'a', name: 'find', input: {} }] },
    { role: 'user', content: [{ type: 'tool_result', tool_use_id: 'a', content: 'Here' }] },
    { role: 'assistant', content: 'Here.' },
    { role: 'user', content: 'And now?' },
    {
      role: 'assistant',
      parts: [{ part_kind: 'tool-call', tool_call_id: 'b', tool_name: 'find' }],
    },
    { role: 'user', parts: [returned] },
    { role: 'checkpoint', content: 'No answer' },
  ];
  await call(`${urlOf('loop')}/messages`, 'POST', { messages, create: {} });
  for (const version of [0, 3, 4, 7])
    await call(`${urlOf('loop')}/usage`, 'POST', { version, input_tokens: 99 });
  const joined = () =>
    postgres.query<{ seqs: string }>(`SELECT concat(question_seq, '-', answer_seq) AS seqs
      FROM model_call_messages WHERE context_id = 'loop' ORDER BY version`);
  await until('the calls', async () => (await joined()).length === 4);
  assert.deepEqual(
    (await joined()).map(({ seqs }) => seqs),
    ['1-2', '1-4', '5-6', '5-'],
  );
});

test("fastpaca costs prints a table, and CSV in which users' text stays text", async () => {
  const names = ['=1+1', ' @a', '007', '17', 'a,"b"\n;=c', '3/4'];
  for (const [i, name] of names.entries()) {
    await call(urlOf(`csv${i}`), 'PUT', { model: i ? 'gpt-4o' : 'ours', metadata: { name } });
    await call(`${urlOf(`csv${i}`)}/usage`, 'POST', { version: 0, input_tokens: 1000 * (i + 1) });
  }
  const costs = async (...more: string[]) => {
    const args = ['costs', '--url', cluster.node(0).url, '--prefix', 'csv', '--since', '1d'];
    return (
      await execute('cli/fastpaca.js', [...args, '--by', 'metadata.name', ...more], {
        cwd: '.',
        env: {},
      })
    ).out;
  };
  assert.deepEqual((await costs('--csv')).split('\n').slice(1), [
    `"'3/4",1,6000,0,0,0,0.015,0.015,0,0`,
    '"a,""b""',
    ';=c",1,5000,0,0,0,0.0125,0.0125,0,0',
    '"17",1,4000,0,0,0,0.01,0.01,0,0',
    `"'007",1,3000,0,0,0,0.0075,0.0075,0,0`,
    `"' @a",1,2000,0,0,0,0.005,0.005,0,0`,
    `"'=1+1",1,1000,0,0,0,,0,1,0`,
    '',
  ]);
  assert.match(
    await costs('-n', '3'),
    /^17 .* 0\.0100\nTotal +6 +21,000 .* ≥ 0\.0500\n\n.*more rows/m,
  );
});

test('every node recalls what was cut, summarised or archived, and nothing that was removed', async () => {
  const said = ['archived', 'removed', 'erased', 'replaced'].map((how) => user(`Gate ${how}`));
  await trimmed('r-1', said);
  const client = createClient({ baseUrl: cluster.node(0).url });
  const [old, chat] = [client.context('r-1'), client.context('r-2')];
  await old.remove(2);
  await old.remove(3, { erase: true });
  await old.replace(4, user('Door'));
  await chat.append(user('Gate summarised'));
  await chat.compact([user('A summary')]);
  await chat.fork('r-3');
  await chat.append([user('Gate rewound'), user('Fine')]);
  await chat.rewind(1);
  await client.context('r-4').append(user('Gate purged'));
  await client.deleteContext('r-4', { purge: true });
  for (const [i, { url }] of cluster.nodes.entries()) {
    await chat.append(user(`Gate ${i}`));
    const answer = await createClient({ baseUrl: url }).recall('gates', { prefix: 'r-' });
    const texts = answer.passages.flatMap(({ messages }) => messages.map(({ text }) => text));
    const gates = [...range(0, i), 'archived', 'summarised', 'summarised'].map(
      (how) => `Gate ${how}`,
    );
    assert.deepEqual(texts.filter((text) => text.startsWith('Gate')).toSorted(), gates);
    assert.deepEqual(answer.searched, { contexts: 3, complete: true });
    const read = await call(`${url}/v1/recall/read?id=r-1&prefix=r-&budget_tokens=200`);
    assert.match(read.text, /"Gate archived"\},\{"seq":4,[^}]+"Door"/);
  }
  await client.deleteContext('r-2');
  await assert.rejects(client.recall('gate', { context: 'r-2' }), { code: 'context_tombstoned' });
});

test('no node recalls from its cache what was changed since', async () => {
  const client = createClient({ baseUrl: cluster.node(0).url });
  const changes: [(chat: Context) => Promise<unknown>, string][] = [
    [(chat) => chat.append(user('Gate 4')), '1234'],
    [(chat) => chat.replace(2, user('Gate 9')), '139'],
    [(chat) => chat.remove(1, { erase: true }), '23'],
    [(chat) => client.deleteContext(chat.id, { purge: true, keep_id: true }), ''],
  ];
  for (const [i, [change, left]] of changes.entries()) {
    const chat = client.context(`cached-${i}`);
    const assertGates = async (gates: string): Promise<void> => {
      for (const { url } of cluster.nodes) {
        const { text } = await call(`${url}/v1/recall?q=gate&context=${chat.id}`);
        assert.equal((text.match(/(?<=Gate )\d/g) ?? []).toSorted().join(''), gates, text);
        assert.match(text, /"complete":true/);
      }
    };
    await chat.append([1, 2, 3].map((gate) => user(`Gate ${gate}`)));
    await assertGates('123');
    await change(chat);
    await assertGates(left);
  }
});

test('a window recalls archived messages on every node, and does without them while the archive is down', async () => {
  const fact = user('My dog is called Rex.');
  const policy = { strategy: 'last_n', config: { recall_tokens: 500 } };
  const ask = async (id: string, node: number) => {
    const body = { message: user('What is my dog called?'), window: true };
    const { status, text } = await call(`${urlOf(id, node)}/messages`, 'POST', body);
    assert.equal(status, 201, text);
    const { recalled, messages } = JSON.parse(text).window;
    return [recalled.complete, JSON.stringify(messages).includes('Rex')];
  };
  for (const id of ['recalls', 'recalls-less']) {
    await call(urlOf(id), 'PUT', { trigger_ratio: 0.6, policy });
    await trimmed(id, [fact]);
  }
  for (const node of cluster.nodes.keys())
    assert.deepEqual(await ask('recalls', node), [true, true]);
  await postgres.stop('fast');
  assert.deepEqual(await ask('recalls-less', 0), [false, false]);
  await postgres.run();
  await until('the archive', async () =>
    isDeepStrictEqual(await ask('recalls-less', 0), [true, true]),
  );
});

// The last test: it stops Postgres.
test('without the archive the append succeeds, with what hot storage has', async () => {
  await trimmed('b');
  await postgres.stop('fast');
  assert.deepEqual(await seqsAfterRaise('b'), range(COUNT - 49, COUNT + 1));
  const { json } = await call(`${cluster.node(0).url}/v1/recall?q=message&context=b`);
  assert.equal(json['error'], 'archive_unavailable');
});
