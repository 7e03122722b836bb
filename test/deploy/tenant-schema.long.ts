/** Tenants in the archive, and deploy/postgres/fastpaca-tenant.sql: a real node, Postgres and psql. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import pg from 'pg';
import { SWITCH_VIEWS } from '../../archiver/facts/current-views.ts';
import { ANALYTICS_PAGE, QUESTIONS } from '../archiver/questions.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { ROOT } from '../support/programs.ts';
import { tool } from '../support/tools.ts';

const run = promisify(execFile);
const FILE = join(ROOT, 'deploy/postgres/fastpaca-tenant.sql');
const PAGE = readFileSync(join(ROOT, 'docs/archive.md'), 'utf8');
const KEY = 'key-of-the-operator';
const ID = 'bike-shop-1';
/** The second name begins with the first; `-` stands for no tenant. */
const TENANTS = ['acme', 'acme-2', '-'];
const MESSAGES = 12;
const COLUMNS = `SELECT relname, attname, atttypid, attcollation
  FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
  WHERE relnamespace = $1::regnamespace AND relkind IN ('r', 'v') AND relname NOT LIKE 'fastpaca%'
    AND attnum > 0 ORDER BY relname, attnum`;

function conversation(tenant: string): object[] {
  const text = { role: 'user', parts: [{ type: 'text', text: `words of ${tenant}` }] };
  return [
    { role: 'assistant', parts: [{ type: 'tool_call', id: 'c', name: `tool of ${tenant}` }] },
    { role: 'tool', parts: [{ type: 'tool_result', id: 'c', content: 'done' }] },
    ...Array.from({ length: MESSAGES - 2 }, () => text),
  ];
}

test('tenants with equal ids in one archive', async (t) => {
  const postgres = await PostgresServer.start();
  t.after(() => postgres.remove());
  const cluster = await ClusterProcesses.start(1, {
    FASTPACA_API_KEY: KEY,
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
    FASTPACA_ARCHIVE_GRACE_MS: '200',
    FASTPACA_TAIL_KEEP: '2',
  });
  t.after(() => cluster.stop());

  const api = (tenant: string, path: string, method = 'GET', body?: object) =>
    call(`${cluster.node(0).url}/v1${path}`, method, body, {
      authorization: `Bearer ${KEY}`,
      ...(tenant === '-' ? {} : { 'fastpaca-tenant': tenant }),
    });
  const psql = (...args: string[]) => run(tool('psql'), [postgres.url, '--no-psqlrc', ...args]);
  const create = (tenant: string, schema: string) =>
    psql('--set', `tenant=${tenant}`, '--set', `schema=${schema}`, '--file', FILE);
  const column = async (sql: string): Promise<unknown[]> =>
    (await postgres.query(sql)).flatMap((row) => Object.values(row));
  const asAnalyst = async (sql: string): Promise<{ rows: unknown[]; notices: string[] }> => {
    const client = new pg.Client(postgres.url.replace('postgres@', 'acme_analyst@'));
    const notices: string[] = [];
    client.on('notice', ({ message = '' }) => notices.push(message));
    await client.connect();
    const result = await client.query({ text: sql, rowMode: 'array' }).finally(() => client.end());
    return { rows: [result].flat().flatMap(({ rows }) => rows.flat()), notices };
  };
  const assertReadable = async (tenant: string): Promise<void> => {
    const { json, text } = await api(tenant, `/contexts/${ID}/messages`);
    const messages = (json['messages'] ?? assert.fail(text)) as { role: string; parts: object[] }[];
    assert.deepEqual(
      messages.map(({ role, parts }) => ({ role, parts })),
      conversation(tenant),
    );
  };

  await t.test('each reads its own messages after they were trimmed', async () => {
    for (const tenant of TENANTS) {
      const metadata = { session_id: 's-42' };
      await api(tenant, `/contexts/${ID}`, 'PUT', { policy: { strategy: 'manual' }, metadata });
      await api(tenant, `/contexts/${ID}/messages`, 'POST', { messages: conversation(tenant) });
      const report = { model: `model of ${tenant}`, usage: { input_tokens: 90, output_tokens: 9 } };
      await api(tenant, `/contexts/${ID}/usage`, 'POST', report);
      const replacement = [{ role: 'user', content: 'summary' }];
      const compacted = await api(tenant, `/contexts/${ID}/compact`, 'POST', { replacement });
      assert.equal(compacted.status, 200, compacted.text);
    }
    for (const tenant of TENANTS) {
      await until(`the messages of ${tenant} to be trimmed`, async () => {
        return (await api(tenant, `/contexts/${ID}`)).json['trimmed_seq'] === MESSAGES - 2;
      });
      await assertReadable(tenant);
    }
    assert.match(
      (await call(`${cluster.node(0).url}/metrics`)).text,
      /^fastpaca_archive_trimmed_total [1-9]/m,
    );
    await until('words and compactions to be archived', async () => {
      const sql = `SELECT count(DISTINCT context_id)::int
        FROM message_words JOIN compactions USING (context_id)`;
      return (await column(sql))[0] === TENANTS.length;
    });
  });

  await t.test('the documented commands give a role all documented queries', async () => {
    const [, commands = ''] = /```sh\n(psql .*?)```/s.exec(PAGE) ?? [];
    const env = { PATH: process.env['PATH'], DATABASE_URL: postgres.url };
    const { stderr } = await run('sh', ['-ec', commands], { cwd: dirname(FILE), env });
    assert.equal(stderr, '');
    assert.deepEqual(
      await postgres.query(COLUMNS, ['acme']),
      await postgres.query(COLUMNS, ['public']),
    );
    const { rows } = await asAnalyst(QUESTIONS.map(({ sql }) => sql).join('\n'));
    assert.ok(rows.includes('words of acme'), 'the transcript');
    assert.ok(rows.includes('model of acme'), 'the dollars');
    assert.doesNotMatch(JSON.stringify(rows), /of acme-2|of -|\\u001f/);
  });

  await t.test('every table and view has the rows of one tenant', async () => {
    await create('acme-2', 'Other "one"');
    await create('-', 'plain');
    const schemas = { acme: 'acme', 'acme-2': '"Other ""one"""', '-': 'plain' };
    const names = await column(`SELECT viewname FROM pg_views WHERE schemaname = 'acme'`);
    for (const [tenant, schema] of Object.entries(schemas)) {
      const stats = await column(`SELECT name, calls::int FROM ${schema}.tool_call_stats`);
      assert.deepEqual(stats, [`tool of ${tenant}`, 1]);
      for (const name of names) {
        const [own, all] =
          await column(`SELECT (SELECT count(*)::int FROM ${schema}.${name}) AS own,
          (SELECT count(*)::int FROM public.${name}) AS shared`);
        assert.equal(Number(own) * TENANTS.length, all, `${schema}.${name}`);
      }
    }
  });

  await t.test('the views join by context_key, which keeps the tenants apart', async () => {
    const [, documented] = /```sql\n([^`]*context_key[^`]*)```/.exec(ANALYTICS_PAGE) ?? [];
    assert.deepEqual(await column(documented ?? assert.fail()), []);
    const views = 'transcripts calls usage_daily conversations tool_parts model_call_messages';
    const pairs = (schema: string, view: string) => `SELECT DISTINCT c.name, coalesce(l.tenant, '-')
      FROM ${schema}.tool_calls c JOIN ${schema}.${view} USING (context_key)
      JOIN ${schema}.context_labels l USING (context_key) ORDER BY 1`;
    const expected = TENANTS.toSorted().flatMap((tenant) => [`tool of ${tenant}`, tenant]);
    for (const view of views.split(' ')) {
      assert.deepEqual(await column(pairs('public', view)), expected, view);
      assert.deepEqual(await column(pairs('acme', view)), ['tool of acme', 'acme'], view);
    }
    for (const [schema, tenants] of [
      ['public', TENANTS.length],
      ['acme', 1],
    ] as const) {
      const sql = `SELECT count(*)::int FROM ${schema}.transcripts t
        JOIN ${schema}.messages m ON (m.context_id, m.seq) = (t.context_key, t.seq)`;
      assert.deepEqual(await column(sql), [tenants * MESSAGES]);
    }
  });

  await t.test('the role reaches no other row, also not through a function', async () => {
    for (const name of ['public.messages', 'public.tool_call_stats', 'plain.messages']) {
      await assert.rejects(asAnalyst(`SELECT FROM ${name}`), /permission denied/);
    }
    await assert.rejects(asAnalyst('DELETE FROM messages'), /permission denied/);
    const { notices } = await asAnalyst(`SET enable_indexscan = off; SET enable_bitmapscan = off;
      CREATE FUNCTION pg_temp.show(parts jsonb) RETURNS boolean LANGUAGE plpgsql COST 0.0001
        AS $$ BEGIN RAISE NOTICE '%', parts; RETURN true; END $$;
      SELECT FROM messages WHERE pg_temp.show(parts)`);
    assert.equal(notices.length, MESSAGES);
  });

  await t.test('a query reads a range of an index', async () => {
    const { rows } = await asAnalyst('SET enable_seqscan = off; EXPLAIN SELECT body FROM messages');
    assert.match(rows.join('\n'), /Index Cond: \(\(context_id >= .* AND \(context_id < /);
  });

  await t.test('migrations pass, and another run adds their columns and keeps grants', async () => {
    await postgres.query(`ALTER TABLE messages ADD COLUMN later text; ${SWITCH_VIEWS};
      CREATE OR REPLACE VIEW current_messages AS
        SELECT * FROM messages WHERE replaced_at_version IS NULL`);
    await create('acme', 'acme');
    const { rows } = await asAnalyst('SELECT DISTINCT context_id, later FROM current_messages');
    assert.deepEqual(rows, [ID, null]);
  });

  await t.test('mistakes are named, and change nothing', async () => {
    await assert.rejects(psql('--file', FILE), /"" is not the name of a tenant/);
    await assert.rejects(create("a'b", 'new'), /"a'b" is not the name of a tenant/);
    await assert.rejects(create('acme', 'n'.repeat(64)), /is not the name of a schema/);
    await assert.rejects(create('acme-2', 'acme'), /"acme" is in use/);
    await assert.rejects(create('acme', 'public'), /"public" is in use/);
    await assert.rejects(create('acme', 'postgres'), /would hide the archive/);
    const elsewhere = ['--command', 'SET search_path = acme', '--file', FILE];
    await assert.rejects(psql('--set=tenant=a', '--set=schema=new', ...elsewhere), /no archive/);
    await postgres.query(
      'ALTER VIEW tool_calls RENAME TO later; CREATE VIEW tool_calls AS TABLE later',
    );
    await assert.rejects(create('acme', 'new'), /tool_call_stats reads a table or view/);
    assert.deepEqual(await column(`SELECT to_regnamespace('new')`), [null]);
  });

  await t.test('the erasure of one tenant leaves the others', async () => {
    await until(
      'the erasure',
      async () => (await api('-', '/tenants/acme', 'DELETE')).status === 204,
    );
    for (const name of [
      'messages',
      'message_words',
      'compactions',
      'conversations',
      'calls',
      'context_labels',
      'tool_parts',
    ]) {
      assert.deepEqual((await asAnalyst(`SELECT 1 FROM ${name}`)).rows, [], name);
    }
    const { rows } = await asAnalyst('SELECT id, status, metadata FROM contexts');
    assert.deepEqual(rows, [ID, 'purged', null]);
    const left = await column(`SELECT split_part(context_id, chr(31), 2) AS tenant, count(*)::int
      FROM messages GROUP BY 1 ORDER BY 1`);
    assert.deepEqual(left, ['', MESSAGES, 'acme-2', MESSAGES]);
    for (const tenant of ['acme-2', '-']) await assertReadable(tenant);
  });
});
