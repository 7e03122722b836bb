/** `calls.author` in a real Postgres: the person who made the call, or NULL, and never another. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { user } from '../../gateway/calls/setup.ts';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { delta, json, say, startModel } from '../../support/model/index.ts';
import { queryOnce } from '../../support/postgres/postgres.ts';
import { call, until } from '../../support/processes.ts';
import { ROOT } from '../../support/programs.ts';
import { tool } from '../../support/tools.ts';
import { ANALYTICS_PAGE } from '../questions.ts';
import { untilRows } from '../traffic.ts';

const model = await startModel();
const { cluster, postgres } = await startArchivedCluster(1, { FASTPACA_UPSTREAM_URL: model.url });
const contexts = `${cluster.node(0).url}/v1/contexts`;
const assistant = (content: string) => ({ role: 'assistant', content });
const named = (person: string) => (person === '' ? {} : { 'fastpaca-user': person });

/** A context of its own. The person '' is a backend that names nobody. */
function roomOf(id: string) {
  let reports = 0;
  const post = async (path: string, body: object, person: string) => {
    const answer = await call(`${contexts}/${id}/${path}`, 'POST', body, named(person));
    assert.ok(answer.status < 300, answer.text);
    return Number(answer.json['version']);
  };
  return {
    chat(person: string, messages: object[], { stream = false, headers = {} } = {}) {
      const body = { model: 'gpt-4o', messages, stream, ...(person && { user: person }) };
      return call(`${contexts}/${id}/chat/completions`, 'POST', body, headers);
    },
    ask: (person: string) => post('messages', { create: {}, message: user('Q') }, person),
    answer: (person: string) => post('messages', { message: assistant('A') }, person),
    report(person: string, version?: number) {
      const usage = { id: `call-${++reports}`, model: 'gpt-4o', input_tokens: 10, version };
      return post('usage', usage, person);
    },
    async hasAuthors(...authors: (string | null)[]) {
      const sql = `SELECT author FROM calls WHERE context_id = '${id}' ORDER BY at, call_id`;
      const rows = authors.map((author) => [author]);
      await until('the flush', async () => {
        const { json: info } = await call(`${contexts}/${id}`);
        return info['archived_seq'] === info['last_seq'];
      });
      await untilRows(postgres, sql, rows);
    },
  };
}

test("the manual's query sums a room by person, until an erasure removes the name", async () => {
  const room = roomOf('general');
  for (const [i, person] of ['ada', 'eve', 'eve', ''].entries())
    await room.chat(person, [user(`Q${i}`)]);
  await room.hasAuthors('ada', 'eve', 'eve', null);
  const sql = /### Calls by person.*?```sql\n(.*?)```/s.exec(ANALYTICS_PAGE)?.[1] ?? assert.fail();
  const sums = (await postgres.query(sql)).map(({ author, calls }) => `${author} ${calls}`);
  assert.deepEqual(sums, ['ada 1', 'eve 2', 'null 1']);
  const erasure = `${contexts}?purge=true&user=eve`;
  await until('the erasure', async () => (await call(erasure, 'DELETE')).status === 204);
  await room.hasAuthors('ada', null, null, null);
});

test('a call keeps its author while others append, with or without the whole window', async () => {
  const room = roomOf('busy');
  const interrupted = () =>
    model.next.push(async (seen) => {
      await room.ask('cyd');
      say(seen, 'A');
    });
  interrupted();
  await room.chat('ada', [user('Q1')]);
  interrupted();
  await room.chat('bob', [user('Q2')]);
  await room.hasAuthors('ada', 'bob');
});

test("a regeneration is its caller's", async () => {
  const room = roomOf('again');
  const history = [user('Q1'), assistant('A1'), user('Q2')];
  model.next.push((seen) => say(seen, 'A1'));
  await room.chat('bob', [user('Q1')]);
  for (const person of ['ada', 'bob', '', 'cyd']) await room.chat(person, history);
  // Cyd has written nothing.
  await room.hasAuthors('bob', 'ada', 'bob', null, null);
});

test('titles, failed calls and broken answers have their authors', async () => {
  const room = roomOf('failing');
  await room.chat('ada', [user('Q1')]);
  await room.chat('ada', [user('A title?')], { headers: { 'fastpaca-task': 'title' } });
  model.next.push((seen) => json(seen, { error: { message: 'Bad.' } }, 400));
  await room.chat('bob', [user('Q2')]);
  model.next.push((seen) => {
    delta(seen, { role: 'assistant', content: 'Half' });
    seen.out.end();
  });
  await room.chat('cyd', [user('Q3')], { stream: true });
  await room.chat('ada', [user('Q4')]);
  await room.hasAuthors('ada', 'ada', 'bob', 'cyd', 'ada');
});

test('a reported call has the person of its report, whenever that comes', async () => {
  const room = roomOf('reports');
  const version = await room.ask('ada');
  await room.ask('bob');
  await room.report('bob');
  await room.answer('');
  await room.report('ada', version);
  await room.report('');
  await room.hasAuthors('bob', 'ada', null);
});

test("a tenant's role gets the column, and only a query that uses it reads messages", async () => {
  const script = join(ROOT, 'deploy/postgres/fastpaca-tenant.sql');
  const variables = ['--set', 'tenant=-', '--set', 'schema=own'];
  execFileSync(tool('psql'), [postgres.url, '--no-psqlrc', ...variables, '--file', script]);
  await postgres.query(
    'CREATE ROLE reader LOGIN; GRANT USAGE ON SCHEMA own TO reader; GRANT SELECT ON own.calls TO reader',
  );
  const sql = `SELECT author FROM own.calls WHERE context_id = 'busy' ORDER BY at`;
  const rows = await queryOnce(postgres.url.replace('postgres@', 'reader@'), sql);
  assert.deepEqual(rows, [{ author: 'ada' }, { author: 'bob' }]);
  for (const view of ['calls', 'own.calls']) {
    const planOf = async (column: string) =>
      JSON.stringify(await postgres.query(`EXPLAIN SELECT ${column} FROM ${view} GROUP BY 1`));
    assert.match(await planOf('author'), /messages/);
    assert.doesNotMatch(await planOf('user_id'), /messages/);
  }
});
