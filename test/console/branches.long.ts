/** A branch in the console, the archive, exports and backups: hot, trimmed, cold and erased. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { restoreCommand } from '../../src/admin/index.ts';
import { say, startModel } from '../support/model/index.ts';
import { PostgresServer, queryOnce } from '../support/postgres/postgres.ts';
import { call, until } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import { ConsoleBrowser, KEY } from './setup.ts';

const model = await startModel();
const postgres = await PostgresServer.start();
const browser = await ConsoleBrowser.start(1, {
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_ARCHIVER_ENABLED: 'true',
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_TAIL_KEEP: '1',
  FASTPACA_COLD_AFTER_MS: '1000',
  DATABASE_URL: postgres.url,
});
after(() => browser.stop().then(() => postgres.remove()));
const { cluster } = browser;
const { url, env } = cluster.node(0);
const OPENING = [
  'Which birds live at the lake behind the old mill, and what do they eat?',
  'Many.',
];

async function send(method: string, path: string, body?: object, more = {}) {
  const headers = { authorization: `Bearer ${KEY}`, ...more };
  const answer = await call(`${url}/v1/${path}`, method, body, headers);
  assert.ok(answer.status < 300, answer.text);
  return answer;
}

async function ask(texts: readonly string[], answer: string): Promise<void> {
  model.next.push((seen) => say(seen, answer));
  const messages = texts.map((content, i) => ({ role: i % 2 ? 'assistant' : 'user', content }));
  // Without a session, an edit of the second question could be a stranger's chat.
  const session = { 'fastpaca-session': 'walk' };
  await send('POST', 'apps/lake/chat/completions', { model: 'gpt-4o', messages }, session);
}

async function fastpaca(line: string): Promise<void> {
  const options = { cwd: cluster.dir, env: { FASTPACA_URL: url, FASTPACA_API_KEY: KEY } };
  const { code, err } = await execute('cli/fastpaca.js', line.split(' '), options);
  assert.equal(code, 0, err);
}

const read = async (path: string): Promise<string> => (await send('GET', path)).text;

async function branchesInSql(database = postgres.url): Promise<string> {
  const query = 'SELECT seq FROM transcripts WHERE is_branch ORDER BY seq';
  return (await queryOnce<{ seq: string }>(database, query)).map(({ seq }) => seq).join();
}

/** Each reader of branches has the word so often. */
async function assertFound(word: string, count: number): Promise<void> {
  const countIn = async (path: string) => (await read(path)).split(word).length - 1;
  for (const path of [
    `recall?q=${word}&context=${id}`,
    `recall/read?id=${id}&context=${id}`,
    `contexts/${id}/find?q=${word}`,
    `contexts/${id}/messages?include=branches`,
  ]) {
    assert.equal(await countIn(path), count, path);
  }
  await until('the index', async () => (await countIn(`search?q=${word}&prefix=${id}`)) === count);
}

await ask(OPENING.slice(0, 1), 'Many.');
await ask([...OPENING, 'And the heron?'], 'Fish.');
const [{ id }] = (await send('GET', 'contexts')).json['contexts'] as [{ id: string }];

test('the console shows an exchange that becomes a branch', async () => {
  await browser.inOneView(`#/conversations/${encodeURIComponent(id)}`, KEY, async (page) => {
    await page.getByText('Fish.').waitFor();
    await ask([...OPENING, 'And the swan?'], 'Weeds.');
    await page.locator('.message.branch').getByText('And the heron?').waitFor();
    await page.locator('.message:not(.branch)').getByText('Weeds.').waitFor();
  });
  await assertFound('heron', 1);
  assert.doesNotMatch(await read(`contexts/${id}/messages`), /heron/);
});

test('a branch that returns is found once', async () => {
  await ask([...OPENING, 'And the heron?', 'Fish.', 'Is the white one tame?'], 'No.');
  await until('the flush', async () => (await branchesInSql()) === '5,6');
  await assertFound('heron', 1);
});

test('a branch is found when it is trimmed and cold, and in a restored archive', async () => {
  await send('PUT', `contexts/${id}`, { policy: { strategy: 'last_n', config: { limit: 2 } } });
  await send('POST', `contexts/${id}/messages`, { message: { role: 'user', content: 'Bye.' } });
  const trimmedSeq = async () => (await send('GET', `contexts/${id}`)).json['trimmed_seq'];
  await until('the trim', async () => Number(await trimmedSeq()) >= 6);
  await until('the cooling', async () => (await read('cluster')).includes('"cold":1'));
  await assertFound('swan', 1);
  await fastpaca('backup saved');
  await postgres.query('CREATE DATABASE restored');
  const DATABASE_URL = postgres.url.replace(/postgres$/, 'restored');
  const target = { ...env, DATABASE_URL, FASTPACA_RAFT_DATA_DIR: join(cluster.dir, 'restored') };
  assert.equal((await restoreCommand(join(cluster.dir, 'saved'), target)).err, '');
  assert.equal(await branchesInSql(DATABASE_URL), '5,6');
});

test('the import of an export keeps the branches apart from the line', async () => {
  await fastpaca('export --all --output all.jsonl');
  await fastpaca('import all.jsonl --prefix new-');
  const birdsIn = async (context: string) =>
    (await read(`contexts/${context}/messages`)).match(/mill|heron|swan|Weeds|tame/g);
  assert.deepEqual(await birdsIn(`new-${id}`), ['mill', 'heron', 'tame']);
  assert.deepEqual(await birdsIn(`new-${id}~branches`), ['swan', 'Weeds']);
});

test('an erased message leaves its branch at once', async () => {
  await send('DELETE', `contexts/${id}/messages/5?erase=true`);
  await assertFound('swan', 0);
  assert.equal(await branchesInSql(), '6');
});
