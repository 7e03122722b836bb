/** The lines that a real node writes, and its chain across restarts. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { call, until } from '../support/processes.ts';
import { execute, SERVER } from '../support/programs.ts';
import { StreamClient, streamUrl } from '../support/stream-client.ts';
import { bearer, GuardedCluster, keyOf, OPERATOR, said } from './setup.ts';
import { newDirectory } from '../storage/stores.ts';

const OLD_KEY = 'the-old-key-of-the-operator';
const cluster = await GuardedCluster.start(
  1,
  { app: { tenant: 'acme', rights: ['read', 'write'] } },
  {
    env: {
      FASTPACA_API_KEY: `${OPERATOR},${OLD_KEY}`,
      FASTPACA_AUDIT: '{folder}/audit.jsonl',
      FASTPACA_DISK_SOFT_FREE_BYTES: '0',
      FASTPACA_DISK_HARD_FREE_BYTES: '0',
    },
  },
);
after(() => cluster.stop());

const node = cluster.processes.node(0);
const path = join(cluster.folder, 'audit.jsonl');
const app = cluster.as(keyOf('app'));
const ACME = { 'fastpaca-tenant': 'acme' };
const fill = (id: string) =>
  app('POST', `/contexts/${id}/messages`, { messages: [said('private'), said('b')], create: true });
const cli = (key: string, ...args: string[]) => {
  const env = { FASTPACA_URL: node.url, FASTPACA_API_KEY: key };
  return execute('cli/fastpaca.js', args, { cwd: cluster.folder, env });
};

async function linesOf(calls: () => Promise<unknown>) {
  const start = fs.statSync(path).size;
  await calls();
  const text = fs.readFileSync(path).subarray(start).toString();
  assert.doesNotMatch(text, /private|the-key|the-old-key/);
  return text.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line)]));
}

async function restart(signal: NodeJS.Signals, env = {}, meanwhile = () => {}): Promise<void> {
  await node.kill(signal);
  meanwhile();
  await node.startReady(env);
}

async function read(): Promise<void> {
  await app('GET', '/contexts/c/tail');
  await cluster.as(OPERATOR)('GET', '/contexts/c/context', undefined, ACME);
}

await fill('c');

test('fastpaca export leaves a line for each conversation, with any key', async () => {
  for (const [key, who] of [
    [OPERATOR, 'FASTPACA_API_KEY'],
    [keyOf('app'), 'app'],
  ] as const) {
    const lines = await linesOf(async () => {
      assert.match((await cli(key, 'export', '--all', '--tenant', 'acme')).out, /private/);
    });
    const exports = lines.filter(({ details }) => details?.export);
    assert.deepEqual(
      exports.map((line) => [line.who, line.tenant, line.context]),
      [[who, 'acme', 'c']],
    );
  }
});

test('a stream has its line when it opens', async () => {
  const headers = bearer(keyOf('app'));
  const open: { close(): unknown }[] = [];
  const lines = await linesOf(async () => {
    open.push(await StreamClient.open(streamUrl(node.url, 'c'), headers));
    const { body } = await fetch(`${node.url}/v1/contexts/c/stream`, {
      headers: { ...headers, accept: 'text/event-stream' },
    });
    open.push({ close: () => body?.cancel() });
    // Both streams have opened once a later call is answered.
    await app('GET', '/access');
  });
  for (const stream of open) await stream.close();
  assert.deepEqual(
    lines.map(({ who, what, context, status }) => [who, what, context, status]),
    [101, 200].map((status) => ['app', 'streamContext', 'c', status]),
  );
});

test('details tell a call that destroys from a harmless one, without text', async () => {
  const large = said('private '.repeat(40_000));
  const policy = { strategy: 'last_n', config: { limit: 1, pin: false, target_ratio: 0.5 } };
  const settings = { ttl_seconds: 900, token_budget: 500, trigger_ratio: 0.9, policy };
  const cases: [method: string, path: string, body: unknown, details: object][] = [
    ['POST', '/rewind', { to_seq: 2 }, { to_seq: 2 }],
    ['POST', '/rewind?erase=true', { to_seq: 0 }, { erase: 'true', to_seq: 0 }],
    ['POST', '/rewind', { messages: [large], to_seq: 1 }, { messages: 1, to_seq: 1, seq: 3 }],
    ['POST', '/rewind', ' { "\\u0074o_seq" : 0 }', { to_seq: 0 }],
    ['POST', '/compact', { replacement: [] }, { replacement: 0 }],
    [
      'POST',
      '/compact',
      { replacement: [said('private')], keep_from_seq: 2 },
      { replacement: 1, keep_from_seq: 2 },
    ],
    [
      'POST',
      '/messages',
      { message: said('private', { id: 'm' }), upsert: true, window: true },
      { upsert: true, window: true, seq: 3 },
    ],
    [
      'POST',
      '/messages',
      { message: said('private'), create: { ttl_seconds: 900, metadata: { a: 'private' } } },
      { create: { ttl_seconds: 900, metadata: true }, seq: 3 },
    ],
    ['PUT', '/messages/1', { message: said('private') }, { message: '1' }],
    ['DELETE', '/messages/1?erase=true', undefined, { message: '1', erase: 'true' }],
    ['PUT', '', { ...settings, model: 'private' }, { ...settings, model: true }],
    ['PATCH', '/metadata', { metadata: { limit: 'private' } }, { metadata: true }],
    ['POST', '/fork', { id: 'copy', at_seq: 1 }, { at_seq: 1, to: 'copy' }],
  ];
  for (const [i, [method, rest, body, details]] of cases.entries()) {
    await fill(`d${i}`);
    const lines = await linesOf(() => app(method, `/contexts/d${i}${rest}`, body));
    assert.deepEqual(
      lines.map((line) => [line.outcome, line.details]),
      [['ok', details]],
      `${method} ${rest}`,
    );
  }
  for (const body of [
    { to_seq: 'private', policy: { strategy: 'private' } },
    '{"to_seq":private',
  ]) {
    const [line] = await linesOf(() => app('POST', '/contexts/c/rewind', body));
    assert.equal(line.status, 400);
  }
});

test('the keys of a rotation differ in key_id, which their tokens share', async () => {
  const ids = [];
  for (const key of [OPERATOR, OLD_KEY]) {
    const lines = await linesOf(async () => {
      const token = await cluster.token(key, { contexts: ['k'], rights: ['write'] });
      await cluster.as(token)('PUT', '/contexts/k', {});
    });
    const id = (await cluster.as(key)('GET', '/access')).headers.get('fastpaca-key-id') ?? '';
    assert.deepEqual(
      lines.map((line) => [line.via, line.key_id]),
      ['key', 'token'].map((via) => [via, id]),
    );
    assert.ok(!hash('sha256', key).includes(id));
    ids.push(id);
  }
  assert.notEqual(ids[0], ids[1]);
});

test('FASTPACA_AUDIT_READS adds all reads or none, and the chain outlasts kills', async () => {
  const whats = async () => (await linesOf(read)).map(({ what }) => what);
  assert.deepEqual(await whats(), ['getWindow']);
  await restart('SIGKILL', { FASTPACA_AUDIT_READS: 'all' });
  assert.deepEqual(await whats(), ['getTail', 'getWindow']);
  await restart('SIGKILL', { FASTPACA_AUDIT_READS: 'off' }, () => fs.renameSync(path, `${path}.1`));
  assert.deepEqual(await whats(), []);
  assert.equal((await linesOf(() => cli(keyOf('app'), 'export', 'c'))).length, 1);
  const { code, out } = await cli('', 'audit', 'verify', path, `${path}.1`);
  assert.equal(code, 0, out);
  assert.match(out, /^node-1: \d+ lines verified, n=1 to/);
});

test('on standard output the chain goes on after a kill', async () => {
  for (const id of ['s1', 's2']) {
    await restart('SIGKILL', { FASTPACA_AUDIT: 'stdout' });
    await fill(id);
    await until('the line', async () => (await node.log()).includes(`"context":"${id}"`));
  }
  const { code, out } = await cli('', 'audit', 'verify', node.logFile, `${path}.1`, path);
  assert.equal(code, 0, out);
  assert.match(out, /skipped \d+ other lines\nnode-1: \d+ lines verified, n=1 to/);
});

test('a call whose line cannot be written succeeds, and is counted', async () => {
  await restart('SIGKILL', { FASTPACA_LOG_LEVEL: 'error' }, () => fs.rmSync(node.logFile));
  fs.rmSync(path);
  fs.mkdirSync(path);
  assert.equal((await fill('lost')).status, 201);
  assert.match((await call(`${node.url}/metrics`)).text, /^fastpaca_audit_lost_total 1$/m);
  fs.rmdirSync(path);
  await fill('found');
  assert.partialDeepStrictEqual(JSON.parse(fs.readFileSync(path, 'utf8')), { lost: 1 });
  const levels = async () => (await node.log()).match(/"level":"\w+"/g);
  await until('the error', async () => (await levels()) !== null);
  assert.deepEqual(await levels(), ['"level":"error"']);
});

test('--check refuses the paths that stop a start, and creates nothing', async () => {
  const cwd = newDirectory();
  fs.writeFileSync(join(cwd, 'plain'), '');
  fs.symlinkSync('absent/audit.jsonl', join(cwd, 'link.jsonl'));
  const check = (path: string) => {
    const env = { FASTPACA_AUDIT: path, FASTPACA_RAFT_DATA_DIR: 'new/data' };
    return execute(SERVER, ['--check'], { cwd, env });
  };
  for (const path of ['absent/a.jsonl', cwd, 'plain/a.jsonl', 'link.jsonl', 'new/data', 'logs/']) {
    const { code, err } = await check(path);
    assert.equal(code, 1, path);
    assert.match(err, /FASTPACA_AUDIT cannot be written: /);
  }
  for (const path of ['file', 'stdout', 'a.jsonl', './plain', 'new/a.jsonl']) {
    assert.equal((await check(path)).code, 0, path);
  }
  assert.deepEqual(fs.readdirSync(cwd).sort(), ['link.jsonl', 'plain']);
});
