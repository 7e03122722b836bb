/** One whole node in this process: its settings, metrics and formats act where the manual says. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { TrailFile } from '../../src/access/audit-file.ts';
import { loadConfig } from '../../src/config/config.ts';
import { Node } from '../../src/node.ts';
import { createLogger } from '../../src/telemetry/log.ts';
import { freePort } from '../support/ports.ts';
import { call, until } from '../support/processes.ts';
import { newDirectory } from '../storage/stores.ts';

const KEY = 'the-key-of-the-operator';
const config = loadConfig({
  FASTPACA_HOST: '127.0.0.1',
  PORT: String(await freePort()),
  FASTPACA_RAFT_DATA_DIR: newDirectory(),
  FASTPACA_BALLAST_BYTES: '0',
  FASTPACA_API_KEY: KEY,
  FASTPACA_AUDIT: 'file',
  FASTPACA_ZONE: 'north',
  FASTPACA_MAX_MESSAGE_BYTES: '4096',
});
const log: string[] = [];
const logger = createLogger({ level: 'debug', node: null }, { write: (line) => log.push(line) });
const node = await Node.start(config, logger, { fatal: assert.ifError, restart: assert.fail });
after(() => node.close());
const [cluster, base, services] = [node['cluster'], node['base'], node['services']];

/** `line`: the method and the path. */
function send(line: string, body?: object, headers = {}) {
  const [method, path] = line.split(' ');
  const all = { authorization: `Bearer ${KEY}`, ...headers };
  return call(`http://127.0.0.1:${config.port}${path}`, method, body, all);
}
const said = (content: string, more = {}) => ({
  create: true,
  message: { role: 'user', content, ...more },
});
async function scrape(...names: string[]): Promise<number[]> {
  const { text } = await send('GET /metrics');
  return names.map((name) => Number(new RegExp(`^fastpaca_${name} (.+)`, 'm').exec(text)?.[1]));
}
await until('readiness', async () => (await send('GET /health/ready')).status === 200);

test('an append is counted once, and neither its text nor its key is logged', async () => {
  const names = ['commit_duration_ms_count', 'raft_proposals_total', 'fsync_duration_ms_count'];
  const before = await scrape(...names);
  const body = said('a secret', { token_count: 70 });
  for (let i = 0; i < 2; i++)
    await send('POST /v1/contexts/c/messages', body, { 'idempotency-key': 'k' });
  for (const [i, count] of (await scrape(...names)).entries())
    assert.ok(count > (before[i] ?? NaN), `${names[i]}`);
  assert.deepEqual(await scrape('messages_token_count_sum', 'append_duration_ms_count'), [70, 2]);
  assert.doesNotMatch(log.join(), new RegExp(`a secret|${KEY}`));
  await send('POST /v1/contexts/c/messages', { messages: [body.message, body.message] });
  const sources = ['single', 'batch'].map(
    (source) => `messages_append_total{role="user",source="${source}"}`,
  );
  assert.deepEqual(await scrape(...sources, 'messages_token_count_sum'), [1, 2, 210]);
});

test('each sampled metric has the number of its own source', async (t) => {
  const groups = ['groups', 'leaders', 'elections_total', 'term_changes_total'];
  assert.deepEqual(await scrape(...groups.map((name) => `raft_${name}`)), [257, 257, 257, 257]);
  assert.deepEqual(await scrape('tls_certificate_expires_seconds', 'keys_stale'), [0, 0]);
  const { host, sender, membership, links } = cluster;
  const status = { ...host.status(0), role: 'follower', commit: 9, applied: 7, lastIndex: 20 };
  t.mock.method(host, 'status', () => status);
  t.mock.method(links, 'up', () => ['a', 'b']);
  t.mock.method(base.storage, 'stats', () => ({ level0Files: 3, sizeBytes: 4, freeBytes: 5 }));
  t.mock.getter(services.authenticator, 'isStale', () => true);
  t.mock.getter(services.streams, 'evicted', () => 6);
  Object.assign(host.stats, { elections: 7, snapshotsInstalled: 8, bytesIn: 9, bytesOut: 10 });
  Object.assign(membership.comparison.stats, { comparisons: 11, mismatches: 12 });
  sender.sent = 13;
  t.mock.property(base, 'tls', { certificate: { validToDate: new Date(14_000) } } as never);
  const expected = {
    raft_groups: 257,
    raft_leaders: 0,
    raft_apply_lag_entries: 2 * 257,
    raft_term_changes_total: 257,
    cluster_members: 1,
    keys_stale: 1,
    peers_up: 2,
    storage_level0_files: 3,
    storage_bytes: 4,
    disk_free_bytes: 5,
    streams_evicted_total: 6,
    raft_elections_total: 7,
    raft_snapshots_installed_total: 8,
    peer_bytes_received_total: 9,
    peer_bytes_sent_total: 10,
    state_comparisons_total: 11,
    state_mismatches_total: 12,
    raft_snapshots_sent_total: 13,
    tls_certificate_expires_seconds: 14,
  };
  // Without a turn of the event loop, so that the node never acts on these numbers.
  const text = await base.metrics.registry.metrics();
  t.mock.restoreAll();
  for (const [name, value] of Object.entries(expected))
    assert.match(text, new RegExp(`^fastpaca_${name} ${value}$`, 'm'));
});

test('an audit line that cannot be written is counted', async (t) => {
  t.mock.method(TrailFile.prototype, 'write', () => assert.fail('no space'), { times: 1 });
  await send('DELETE /v1/contexts/c');
  assert.deepEqual(await scrape('audit_lost_total'), [1]);
});

test('the cluster knows the zone and the formats of the node', async () => {
  const { nodes, formats } = JSON.parse((await send('GET /v1/cluster')).text);
  assert.deepEqual([nodes[0].zone, formats], ['north', { disk: 1, wire: 1, command: 13 }]);
  assert.match((await send('GET /v1/cluster/events')).text, /"safe":false.*no other node serves/);
});

test('a backup is an event and a metric, and failures never displace the last finished one', async () => {
  const report = (body: object) => send('POST /v1/cluster/backups', body);
  const times = () => scrape('backup_finished_seconds', 'backup_failed_seconds');
  for (const body of [
    {},
    { state: 'done' },
    { state: 'finished', reason: 'x' },
    { state: 'failed', reason: 'x'.repeat(201) },
  ])
    assert.equal((await report(body)).status, 400);
  assert.deepEqual(await times(), [0, 0]);
  const finished = await report({ state: 'finished' });
  await Promise.all(Array.from({ length: 30 }, () => report({ state: 'failed' })));
  const failed = await report({ state: 'failed', reason: 'no space' });
  assert.deepEqual(
    await times(),
    [finished, failed].map(({ json }) => Date.parse(String(json['at'])) / 1000),
  );
  const { events } = JSON.parse((await send('GET /v1/cluster/events')).text);
  assert.deepEqual(
    [events.length, events[0].text, events[29].kind],
    [30, 'A backup failed: no space', 'backup'],
  );
});

test('on a low disk, appends and settings are refused and deletes continue', async (t) => {
  const context = '/v1/contexts/low';
  await send(`POST ${context}/messages`, said('one'));
  await send(`POST ${context}/drafts`, { id: 'd' });
  t.mock.getter(base.storage, 'spaceState', () => 'soft');
  for (const [line, status, body] of [
    [`POST ${context}/messages`, 503, said('two')],
    [`PUT ${context}`, 503, { token_budget: 5000 }],
    [`PATCH ${context}/metadata`, 503, { metadata: { a: 1 } }],
    [`DELETE ${context}/drafts/d`, 204],
    [`DELETE ${context}/messages/1`, 200],
    [`DELETE ${context}?purge=true&keep_id=true`, 202],
    [`DELETE ${context}`, 204],
    [`DELETE ${context}?purge=true`, 202],
  ] as const) {
    const { status: found, json } = await send(line, body);
    assert.deepEqual([found, json['error']], [status, body && 'read_only'], line);
  }
});

test('a fork keeps the index of its change, by which the feed finds it after a restart', async () => {
  await until('readiness', async () => (await send('GET /health/ready')).status === 200);
  await send('POST /v1/contexts/forked/messages', said('Hello'));
  assert.equal((await send('POST /v1/contexts/forked/fork', { id: 'its-fork' })).status, 201);
  const header = cluster.machine.rowsOf('its-fork').header('its-fork');
  assert.ok((header?.changeIndex ?? 0) > 0);
});

test('a stopping node is not ready, and hands over its leaderships', async (t) => {
  const { mock } = t.mock.method(cluster.membership.transfers, 'handOver', () => 0);
  await node.close();
  assert.deepEqual([cluster.health.ready().status, mock.callCount() > 0], ['draining', true]);
});
