/** `fastpaca changes` and the client's `changes()`, against a real node. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { test } from 'node:test';
import { createClient, type Change } from '../../sdk/src/index.ts';
import { PATIENT, until } from '../support/processes.ts';
import { commandOf } from '../support/programs.ts';
import { outputOf, run, startNode } from './setup.ts';

type Frame = Partial<Change> & { readonly type: string; readonly cursor?: string };

const KEY = 'the-key-of-clients';
const { node, env, cli, output } = await startNode(KEY);
const client = createClient({ baseUrl: node.url, apiKey: KEY });

const write = (id: string, metadata = {}) =>
  client.context(id, { metadata }).append({ role: 'user', content: 'Hi' });
/** Of whole lines. */
const framesOf = (out: string): Frame[] =>
  out
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line) as Frame);
const idsOf = (frames: readonly Frame[]): string[] =>
  frames.flatMap(({ id }) => id ?? []).toSorted();

test('a script continues with the cursor of its last line, and filters hold', async () => {
  const mine = { app: 'shop', user_id: 'ada', plan: 'pro' };
  const filters = '--prefix s- --app shop --user ada -m plan=pro'.split(' ');
  const read = async (cursor = '') =>
    framesOf(await output('changes', '--json', '--cursor', cursor, ...filters));
  await Promise.all([
    write('s-1', mine),
    write('s-2', mine),
    write('other', mine),
    ...Object.keys(mine).map((field) => write(`s-${field}`, { ...mine, [field]: 'other' })),
  ]);
  const first = await read('0');
  assert.deepEqual(idsOf(first), ['s-1', 's-2']);
  const { version } = await write('s-2');
  const second = await read(first.at(-1)?.cursor);
  assert.deepEqual(second.slice(0, -1), [
    { type: 'changed', id: 's-2', version, last_seq: 2, status: 'active' },
  ]);
  const unfiltered = await cli('changes', '--cursor', second.at(-1)?.cursor ?? '');
  assert.equal(unfiltered.code, 1);
  assert.match(unfiltered.err, /with the same filters/);
});

test('people get a line for each change, and no id controls their terminal', async () => {
  const id = 't-\u202eright';
  await write(id);
  const now = await cli('changes', '--prefix', 't-');
  assert.equal(outputOf(now), '');
  await client.deleteContext(id);
  const cursor = /--cursor (\S+)\n$/.exec(now.err)?.[1] ?? assert.fail(now.err);
  const out = await output('changes', '--prefix', 't-', '--cursor', cursor);
  assert.match(out, /^deleted {2}t-right {2}version \d+\n$/);
});

test('an empty cursor is refused, and a key of several patterns follows them all', async () => {
  assert.equal((await cli('changes', '--cursor', '')).code, 2);
  for (const id of ['a/1', 'b/1', 'b/10']) await write(id);
  const { token } = await client.createToken({ contexts: ['a/*', 'b/1'] });
  const limited = { ...env, FASTPACA_API_KEY: token };
  const all = await run(['changes', '--cursor', '0', '--json'], limited);
  assert.deepEqual(idsOf(framesOf(outputOf(all))), ['a/1', 'b/1']);
  const chosen = await run(['changes', '--cursor', '0', '--prefix', 'a'], limited);
  assert.match(outputOf(chosen), /^changed {2}a\/1 {2}version \d+\n$/);
});

test('the client and --follow miss nothing when the node is killed and restarted', async (t) => {
  await write('k-old');
  const [program, ...first] = commandOf('cli/fastpaca.js');
  const args = [...first, 'changes', '--follow', '--json', '--prefix', 'k-'];
  const follower = spawn(program, args, { env, stdio: ['ignore', 'pipe', 'ignore'] });
  t.after(() => follower.kill());
  let out = '';
  follower.stdout.on('data', (chunk) => (out += String(chunk)));
  await using feed = client.changes({
    prefix: 'k-',
    signal: AbortSignal.timeout(PATIENT.timeoutMs),
  });
  assert.deepEqual((await feed.next()).value?.changes, []);
  await until('the first cursor', () => framesOf(out).length > 0);

  await write('k-before');
  await node.restart('SIGKILL');
  // The client reconnects only when it is read, so this change is in the gap.
  await write('k-after');

  const ids = new Set<string>();
  for await (const batch of feed) {
    assert.equal(batch.reset, false);
    for (const { id } of batch.changes) ids.add(id);
    if (ids.has('k-after') && !batch.has_more) break;
  }
  assert.deepEqual(ids, new Set(['k-before', 'k-after']));
  await until('both changes', () => new Set(idsOf(framesOf(out))).size >= 2);
  assert.deepEqual(new Set(idsOf(framesOf(out))), ids);
});
