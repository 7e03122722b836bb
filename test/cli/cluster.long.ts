/** `fastpaca cluster` against real nodes: output, refusals and exit codes. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { promisify } from 'node:util';
import { newDirectory } from '../storage/stores.ts';
import { serve } from '../support/http-server.ts';
import { freePort } from '../support/ports.ts';
import { call, startCluster, type ClusterView, until } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import type { Ended } from '../support/programs.ts';

const KEY = 'the-key-of-clients';

const cli = (args: readonly string[], env: Record<string, string> = {}): Promise<Ended> => execute('cli/fastpaca.js', args, { cwd: directory, env });
const server = (args: readonly string[], env: Record<string, string> = {}): Promise<Ended> => execute('src/main.ts', args, { cwd: directory, env });

const directory = newDirectory();
const cluster = await startCluster(1, { FASTPACA_API_KEY: `${KEY},an-older-key-of-clients` });
const node = cluster.node(0);

const reached = { FASTPACA_URL: node.url, FASTPACA_API_KEY: `${KEY},an-older-key-of-clients` };

describe('fastpaca cluster', () => {
  test('status prints a table, or the answer of the node with --json', async () => {
    const shown = await cli(['cluster', 'status'], reached);
    assert.deepEqual([shown.code, shown.err], [0, '']);
    assert.match(shown.out, /^Cluster [0-9a-f-]{36}, coordinator \S+\n1 node, 257 groups, 0 without a leader, 0 moves under way\nAll 257 groups have a leader and 1 replica\.\n\nNODE {4}ADDRESS +ZONE +STATE {3}GROUPS {2}LEADERS +HOT +COLD +DATA +FREE +VERSION\nnode-1 {2}127\.0\.0\.1:\d+ {2}- +active {5}257 {6}257 +\d+ +0 +[\d.]+ \w+ +[\d.]+ \w+ +\d+\.\d+\.\d+\n\nnode-1 cannot be restarted without risk: no other node .*\n\nLatest events:\n/);
    const asJson = await cli(['cluster', 'status', '--json'], reached);
    assert.deepEqual(Object.keys(JSON.parse(asJson.out)), Object.keys((await call(`${node.url}/v1/cluster`, 'GET', undefined, { authorization: `Bearer ${KEY}` })).json));
  });

  test('options take precedence over variables', async () => {
    const wrong = { FASTPACA_URL: 'http://127.0.0.1:1', FASTPACA_API_KEY: 'nobody' };
    assert.equal((await cli(['cluster', 'status', '--url', node.url, '--api-key', KEY], wrong)).code, 0);
    // Without either, the port of the environment on this machine.
    assert.equal((await cli(['cluster', 'status', '--api-key', KEY], { PORT: String(node.port) })).code, 0);
  });

  test('a refusal prints the message of the node and exits with 1', async () => {
    const refused = await cli(['cluster', 'status'], { FASTPACA_URL: node.url });
    assert.deepEqual([refused.code, refused.out], [1, '']);
    assert.match(refused.err, /^fastpaca: unauthorized: .*--api-key/);
  });

  test('an unreachable node exits with 3', async () => {
    const ended = await cli(['cluster', 'status', '--url', `http://127.0.0.1:${await freePort()}`]);
    assert.deepEqual([ended.code, ended.out], [3, '']);
    assert.match(ended.err, /^fastpaca: http:\/\/127\.0\.0\.1:\d+ did not answer: .*ECONNREFUSED.*--url or FASTPACA_URL/);
    // TLS spoken to a port without it.
    assert.equal((await cli(['cluster', 'status', '--url', node.url.replace('http:', 'https:')])).code, 3);
  });

  test('a usage error exits with 2, without a call', async () => {
    const cases: [string[], RegExp][] = [
      [['nodes'], /unknown command 'nodes'/],
      [['cluster', 'stop'], /unknown command 'stop'/],
      [['cluster', 'status', 'node-1'], /too many arguments/],
      [['cluster', 'events', '--since', 'lunch'], /'lunch' is invalid\. Use a time such as 30m/],
      [['cluster', 'drain'], /missing required argument 'node'/],
      [['cluster', 'transfer', '3'], /missing required argument 'node'/],
      [['cluster', 'transfer', 'three', 'node-1'], /'three' is invalid for argument 'group'/],
      [['cluster', 'status', '--jsn'], /unknown option '--jsn'\n\(Did you mean --json\?\)/],
      [['cluster', 'status', '--url', 'node-1:4000'], /'node-1:4000' is no address of a node/],
      [['cluster', 'status', '--url', 'https://localhost:1', '--ca', 'absent.pem'], /cannot read the file of --ca: .*absent\.pem/],
    ];
    for (const [args, message] of cases) {
      const ended = await cli(args);
      assert.deepEqual([ended.code, ended.out], [2, ''], args.join(' '));
      assert.match(ended.err, message);
    }
    // Without a command, the list of commands.
    for (const args of [[], ['cluster']]) assert.match((await cli(args)).err, /^Usage: fastpaca/);
  });

  test('each generated secret is new, and valid for a node', async () => {
    const [first, second] = await Promise.all([cli(['cluster', 'secret']), cli(['cluster', 'secret', '--json'])]);
    assert.match(first.out, /^[0-9a-f]{64}\n$/);
    assert.match(String(JSON.parse(second.out).secret), /^[0-9a-f]{64}$/);
    assert.notEqual(first.out.trim(), JSON.parse(second.out).secret);
    assert.equal((await server(['--check'], { FASTPACA_CLUSTER_SECRET: first.out.trim() })).code, 0);
  });

  test('transfers of several groups at the same time all succeed', async () => {
    const answers = await Promise.all(Array.from({ length: 8 }, (_, group) => call(`${node.url}/v1/cluster/groups/${group}/transfer`, 'POST', { to: 'node-1' }, { authorization: `Bearer ${KEY}` })));
    assert.deepEqual(answers.map(({ status, text }) => (status === 202 ? 202 : text)), answers.map(() => 202));
  });

  test('transfer, drain, undrain and remove change a real cluster, and print refusals', async (t) => {
    const four = await startCluster(4, { FASTPACA_API_KEY: KEY }, t);
    const env = { FASTPACA_URL: four.node(0).url, FASTPACA_API_KEY: KEY };
    const seen = async (): Promise<ClusterView> => JSON.parse((await cli(['cluster', 'status', '--json'], env)).out);
    const nodeNamed = async (id: string): Promise<ClusterView['nodes'][number]> => (await seen()).nodes.find((known) => known.id === id) ?? assert.fail(id);

    const group = (await seen()).groups.find(({ leader, replicas }) => leader !== null && leader !== 'node-4' && replicas.includes('node-4')) ?? assert.fail('no such group');
    assert.deepEqual(await cli(['cluster', 'transfer', String(group.id), 'node-4'], env), { code: 0, out: `Group ${group.id} is being handed to node node-4.\n`, err: '' });
    const elsewhere = (await seen()).groups.find(({ replicas }) => !replicas.includes('node-4')) ?? assert.fail('no such group');
    const noHost = await cli(['cluster', 'transfer', String(elsewhere.id), 'node-4'], env);
    assert.deepEqual([noHost.code, noHost.out], [1, ''], noHost.err);
    assert.match((await cli(['cluster', 'drain', 'node-9'], env)).err, /^fastpaca: not_found: .*node-9/);

    const inUse = await cli(['cluster', 'remove', 'node-4'], env);
    assert.equal(inUse.code, 1);
    assert.match(inUse.err, /^fastpaca: conflict: .*[Dd]rain/);

    assert.match((await cli(['cluster', 'drain', 'node-4'], env)).out, /^Node node-4 is being drained/);
    assert.match((await cli(['cluster', 'status'], env)).out, /node-4 .* drain(ing|ed) /);
    assert.equal((await cli(['cluster', 'undrain', 'node-4', '--json'], env)).out, '{"node":"node-4","state":"active"}\n');
    await until('node-4 to be active again', async () => (await nodeNamed('node-4')).state === 'active');
    assert.equal((await cli(['cluster', 'drain', 'node-4', '--wait'], env)).out, 'Node node-4 is drained and can be removed.\n');
    assert.equal((await nodeNamed('node-4')).state, 'drained');
    assert.match((await cli(['cluster', 'events', '--since', '1h'], env)).out, /^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d {2}The drain of node-4 began\.$/m);

    assert.match((await cli(['cluster', 'remove', 'node-4'], env)).out, /^Node node-4 is no longer part of the cluster/);
    assert.equal((await seen()).nodes.find(({ id }) => id === 'node-4')?.state ?? 'removed', 'removed');
    const last = await cli(['cluster', 'drain', 'node-3'], env);
    assert.equal(last.code, 1);
    assert.match(last.err, /^fastpaca: would_lose_quorum: /);
  });

  test('status shows damaged replicas and waiting moves, and names a proxy that answers instead', async (t) => {
    let answer: { status: number; body: string } = { status: 200, body: '' };
    // Another server at the same place, and states that no healthy cluster shows.
    const nothing = JSON.stringify({ events: [], nodes: [], jobs: [], missing: [] });
    const api = await serve(t, ({ url }, response) => response.writeHead(answer.status, { 'content-type': 'application/json' }).end(url === '/v1/cluster' ? answer.body : nothing));
    const env = { FASTPACA_URL: api };
    answer = {
      status: 200,
      body: JSON.stringify({
        cluster_id: 'c',
        coordinator: null,
        nodes: [{ id: 'node-1', address: 'a:1', state: 'unreachable', reason: 'silent for 12 s', groups: 3, leaders: 0 }],
        groups: Array.from({ length: 12 }, (_, id) => ({ id, leader: null, replicas: ['node-1'], state: 'remote' })),
        moves: Array.from({ length: 22 }, (_, group) => ({ group, node: 'node-4', replica: 9, phase: 'joining', waits_for: null })),
        damaged: [{ node: 'node-1', group: 7, replica: 2, reason: 'a checksum' }],
        waiting: ['node-1 is dead and nobody can take its groups'],
      }),
    };
    const { out } = await cli(['cluster', 'status'], env);
    for (const part of [/12 groups, 12 without a leader, 22 moves/, /node-1: silent for 12 s/, /Without a leader: 0, 1, .*, 9 and 2 more/, /Damaged replicas:\nNODE {4}GROUP {2}REPLICA {2}REASON\nnode-1 {2}7 {6}2 {8}a checksum/, /19 {5}node-4 {2}9 {8}joining {2}-\nand 2 more/, /Waiting:\n {2}node-1 is dead/]) {
      assert.match(out, part);
    }
    answer = { status: 502, body: 'Bad Gateway' };
    const refused = await cli(['cluster', 'status'], env);
    assert.deepEqual([refused.code, refused.out], [3, '']);
    assert.match(refused.err, /answered 502 without the API's JSON/);
  });
});

test('npm ci prints no warning on an older Node', async () => {
  const root = join(import.meta.dirname, '../..');
  for (const file of ['package-lock.json', '.npmrc']) await cp(join(root, file), join(directory, file));
  const manifest = await readFile(join(root, 'package.json'), 'utf8');
  // Newer than any there is.
  await writeFile(join(directory, 'package.json'), manifest.replace(/"node": ".*>=\d+"/, '"node": ">=999"'));
  // `npm -s test` passes its log level on.
  const env = { PATH: process.env['PATH'] ?? '', HOME: process.env['HOME'] ?? '' };
  const { stdout, stderr } = await promisify(execFile)('npm', ['ci', '--dry-run', '--ignore-scripts'], { cwd: directory, env });
  assert.match(stdout, /add fastify/);
  assert.equal(stderr, '');
});
