/** A real node whose Postgres is recovered from a copy: its chats were cold then, changed, and are cold again. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { queryOnce } from '../../support/postgres/postgres.ts';
import { call, until } from '../../support/processes.ts';
import { execute } from '../../support/programs.ts';

const { cluster, postgres } = await startArchivedCluster(1, {
  FASTPACA_ARCHIVE_GRACE_MS: '0',
  FASTPACA_COLD_AFTER_MS: '1000',
});
const node = cluster.node(0);
const CHATS = ['erased', 'edited', 'withheld', 'filed'];

async function send(method: string, path: string, body?: object) {
  const answer = await call(`${node.url}/v1/contexts/${path}`, method, body);
  assert.ok(answer.status < 300, `${method} ${path}: ${answer.text}`);
  return answer;
}

const said = (content: unknown) => ({ role: 'user', content });
const say = (id: string, ...contents: unknown[]) =>
  send('POST', `${id}/messages`, { create: true, messages: contents.map(said) });
/** Without a zero byte, a file counts as text and stays in its message. */
const base64Of = (word: string) => Buffer.alloc(100_000, `${word}\0`).toString('base64');
const scanOf = (word: string) => [
  { type: 'image_url', image_url: { url: `data:image/png;base64,${base64Of(word)}` } },
];
const LARGE_TEXT = 'a very long text. '.repeat(100_000);
const logOf = async (id: string, query = '') => (await send('GET', `${id}/messages${query}`)).text;

const untilCold = () =>
  until('the cooling', async () => {
    // A listing by time brings the counts up to date.
    await call(`${node.url}/v1/contexts?order=updated_at`);
    const { text } = await call(`${node.url}/metrics`);
    return text.includes(`fastpaca_contexts_cold ${CHATS.length}\n`);
  });

await say('erased', scanOf('kept'), LARGE_TEXT);
await say('erased', [{ type: 'text', text: 'secret' }, ...scanOf('secret')]);
await say('edited', 'first', 'second');
await send('PUT', 'withheld', { policy: { strategy: 'last_n', config: { limit: 1 } } });
await say('withheld', 'old', 'regretted', 'newest');
await say('filed', 'first');
await untilCold();
assert.deepEqual(await postgres.query('SELECT FROM messages WHERE length(body) > 50000'), []);
await node.kill('SIGTERM');
await queryOnce(
  postgres.url.replace(/postgres$/, 'template1'),
  'CREATE DATABASE copy TEMPLATE postgres',
);
await node.startReady();

await send('DELETE', 'erased/messages/3?erase=true');
await send('PUT', 'edited/messages/1', { message: said('corrected') });
await send('DELETE', 'withheld/messages/2');
await say('filed', scanOf('later'));
await untilCold();
const DATABASE_URL = postgres.url.replace(/postgres$/, 'copy');
// The copy has the last message of this chat, and no image with its file.
const [row] = await postgres.query<{ json: string }>(
  `SELECT to_json(m)::text AS json FROM messages m WHERE context_id = 'filed' AND seq = 2`,
);
await queryOnce(
  DATABASE_URL,
  `INSERT INTO messages SELECT * FROM json_populate_record(null::messages, $json$${row?.json}$json$)`,
);
await node.restart('SIGTERM', { DATABASE_URL, FASTPACA_COLD_AFTER_MS: '0' });

const adopt = (...flags: string[]) =>
  execute('cli/fastpaca.js', ['archive', 'adopt', ...flags], {
    cwd: cluster.dir,
    env: { FASTPACA_URL: node.url },
  });

test('adopt names each kind of loss before it asks', async () => {
  const { code, out } = await adopt();
  assert.equal(code, 2);
  const table = out
    .split('\n')
    .slice(2, 7)
    .map((line) => line.split(/  +/).join('|'));
  assert.deepEqual(table, [
    'ID|LOST MESSAGES|WITHHELD|LOST FILES|LOST EDITS|OUTCOME',
    'edited|0|-|-|yes|adopt rebuilds it',
    'erased|0|-|-|-|adopt rebuilds it',
    'filed|0|-|1|-|adopt rebuilds it',
    'withheld|0|2|-|-|adopt rebuilds it',
  ]);
  assert.match(out, /No row will be deleted/);
  assert.doesNotMatch(out, /image/);
});

test('files and large texts outlast the erasure of another message, which stays erased', async () => {
  assert.equal((await adopt('--yes')).code, 0);
  const log = await logOf('erased', '?include=all');
  const found = [base64Of('kept'), LARGE_TEXT, 'secret', base64Of('secret')];
  assert.deepEqual(
    found.map((text) => log.includes(text)),
    [true, true, false, false],
  );
  const remains = `
    SELECT FROM messages WHERE position('secret' IN body) > 0 UNION ALL
    SELECT FROM fastpaca_images WHERE context_id = 'erased'`;
  assert.deepEqual(await queryOnce(DATABASE_URL, remains), []);
});

test('messages among which one was removed can be read, and reach no model', async () => {
  await send('PUT', 'withheld', { policy: { strategy: 'last_n', config: { limit: 10 } } });
  await say('withheld', 'more');
  assert.doesNotMatch((await send('GET', 'withheld/context')).text, /regretted/);
  assert.doesNotMatch(await logOf('withheld'), /regretted/);
  assert.match(await logOf('withheld', '?include=all'), /"old".*regretted.*newest/);
});
