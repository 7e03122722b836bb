/** The facts that a real node archives: calls, copies and tools, and what changes them later. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { call, until } from '../../support/processes.ts';
import { ANALYTICS_PAGE } from '../questions.ts';
import { Agent, assertCallsAgree, startAgentModel, untilRows } from '../traffic.ts';

const { cluster, postgres } = await startArchivedCluster(1, {
  FASTPACA_UPSTREAM_URL: await startAgentModel(),
});
const { url } = cluster.node(0);

async function send(method: string, path: string, body?: object): Promise<void> {
  const { status, text } = await call(`${url}/v1/contexts/${path}`, method, body);
  assert.ok(status < 300, text);
}
const append = (id: string, ...messages: object[]) =>
  send('POST', `${id}/messages`, { create: true, messages });
const calling = (...names: string[]) => ({
  role: 'assistant',
  parts: names.map((name) => ({ type: 'tool_call', id: name, name })),
});
const answering = (id: string, output = 'Done') => ({
  role: 'tool',
  parts: [{ type: 'tool_result', id, output }],
});
const QUESTION = { role: 'user', content: 'Hi' };
const toolsAre = (id: string, ...rows: unknown[][]) =>
  untilRows(
    postgres,
    `SELECT name, result_seq::int, is_error FROM tool_calls WHERE context_id = '${id}' ORDER BY seq, ordinal`,
    rows,
  );
const copiesAre = (id: string, copies: boolean[]) =>
  untilRows(
    postgres,
    `SELECT array_agg(is_copy ORDER BY seq) FROM messages WHERE context_id = '${id}'`,
    [[copies]],
  );

test('SQL and the API agree after side requests, failures and retries', async () => {
  const agent = new Agent(url, 'ann');
  for (const result of ['Done', '{"error":"too late"}', 'Done']) {
    await agent.refund(result);
    await agent.together();
  }
  await agent.mishaps();
  await assertCallsAgree(postgres, url);
  const failed = `SELECT error_status, error_code, usd::int FROM calls WHERE refused GROUP BY 1, 2, 3`;
  await untilRows(postgres, failed, [[429, 'rate_limit_exceeded', 0]]);
  await untilRows(postgres, 'SELECT calls::int, answered::int, errors::int FROM tool_call_stats', [
    [3, 3, 1],
  ]);
  await untilRows(postgres, `SELECT sum(messages)::int FROM usage_daily WHERE role = 'tool'`, [
    [3],
  ]);
});

test('a transcript has each message once, also of a long chat that goes on from a side request', async () => {
  const agent = new Agent(url, 'bob');
  for (let turn = 0; turn < 9; turn++) await agent.refund();
  const exchanges = await agent.together();
  await assertCallsAgree(postgres, url);
  const [beside] = await postgres.query(
    `SELECT text FROM transcripts WHERE user_id = 'bob' AND seq = 1 AND role = 'user'`,
  );
  agent.messages.push(
    ...(exchanges.find(([first]) => first?.content === beside?.['text']) ?? assert.fail()),
  );
  await agent.refund();
  await untilRows(
    postgres,
    `SELECT text FROM transcripts WHERE session_id = 'of bob' AND NOT is_copy AND NOT is_branch ORDER BY at, seq`,
    agent.messages.map(({ content }) => [content]),
  );
});

test('a tool call beside another request of a long chat counts once, with its result', async () => {
  const agent = new Agent(url, 'cyd');
  for (let turn = 0; turn < 9; turn++) await agent.refund();
  await agent.beside(() => agent.callTool());
  await agent.goOn();
  await agent.beside(() => agent.refund('Error: too late'));
  await agent.refund();
  await untilRows(
    postgres,
    `SELECT count(*)::int AS calls, count(result_seq)::int AS answered, sum(is_error::int)::int
    FROM tool_calls JOIN context_labels USING (context_id) WHERE user_id = 'cyd'`,
    [[12, 12, 1]],
  );
});

test('a fork counts only what it adds or changes', async () => {
  await append('source', QUESTION, QUESTION, calling('a'), answering('a'), calling('b'));
  await send('DELETE', 'source/messages/1');
  await send('POST', 'source/fork', { id: 'fork' });
  await copiesAre('fork', [true, true, true, true]);
  await toolsAre('fork');
  await append('fork', answering('b'));
  await send('PUT', 'fork/messages/1', { message: { role: 'user', content: 'Hello' } });
  await send('PATCH', 'fork/messages/2/metadata', { metadata: { vote: 'up' } });
  await untilRows(postgres, `SELECT seq::int FROM messages WHERE metadata ? 'vote'`, [[2]]);
  await copiesAre('fork', [false, true, true, true, false]);
  await toolsAre('fork', ['b', 5, false]);
});

test('edits, removals and erasures keep the tools true', async () => {
  await append('edited', calling('a'), answering('a'));
  await toolsAre('edited', ['a', 2, false]);
  await send('PUT', 'edited/messages/2', { message: answering('a', 'Error: no') });
  await toolsAre('edited', ['a', 2, true]);
  await send('PUT', 'edited/messages/1', { message: calling('b', 'a') });
  await toolsAre('edited', ['b', null, null], ['a', 2, true]);
  await send('DELETE', 'edited/messages/2');
  await toolsAre('edited', ['b', null, null], ['a', null, null]);
  await append('edited', answering('a'));
  await toolsAre('edited', ['b', null, null], ['a', 3, false]);
  await send('DELETE', 'edited/messages/1?erase=true');
  await untilRows(
    postgres,
    `SELECT FROM fastpaca_tools WHERE context_id = 'edited' AND seq = 1`,
    [],
  );
});

test('a result answers its call although a compaction has repeated that', async () => {
  await append('compacted', QUESTION, calling('a'));
  await send('POST', 'compacted/compact', { replacement: [QUESTION, calling('a')] });
  await append('compacted', answering('a'));
  await toolsAre('compacted', ['a', 3, false]);
});

test('labels follow the metadata, also where jsonb refuses it, and go with a purge', async () => {
  const users = `SELECT user_id FROM calls WHERE context_id = 'labelled'`;
  const report = () =>
    send('POST', 'labelled/usage', { usage: { input_tokens: 9, output_tokens: 1 } });
  const purge = (query: string) =>
    until(
      'the purge',
      async () => (await call(`${url}/v1/contexts/labelled?${query}`, 'DELETE')).status === 204,
    );
  await send('PUT', 'labelled', { metadata: { user_id: 17 } });
  await append('labelled', calling('a\0'));
  await report();
  await untilRows(postgres, users, [['17']]);
  await toolsAre('labelled', ['a\ufffd', null, null]);
  await send('PUT', 'labelled', { metadata: { user_id: 'eve', title: 'half an emoji \ud83d' } });
  await untilRows(postgres, users, [['eve']]);
  await purge('purge=true&keep_id=true');
  assert.deepEqual(await postgres.query(users), []);
  await append('labelled', calling('a'));
  await report();
  await untilRows(postgres, users, [['eve']]);
  await purge('purge=true');
  for (const table of ['fastpaca_labels', 'fastpaca_calls', 'fastpaca_tools'])
    assert.deepEqual(
      await postgres.query(`SELECT FROM ${table} WHERE context_id = 'labelled'`),
      [],
    );
});

test('statistics have no user, session, tool or id of a call', async () => {
  await postgres.query('ANALYZE');
  const sampled = `SELECT tablename, attname FROM pg_stats
    WHERE schemaname = 'public' AND attname IN ('user_id', 'session_id', 'name', 'call_id')`;
  assert.deepEqual(await postgres.query(sampled), []);
});

test('the words of a long message are stored compressed', async () => {
  await append('long', { role: 'user', content: ANALYTICS_PAGE });
  const method = `SELECT pg_column_compression(words) FROM message_words WHERE context_id = 'long'`;
  await untilRows(postgres, method, [['lz4']]);
});
