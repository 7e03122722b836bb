/** `cluster status` and `doctor` against a node that reports slow disks and lagging nodes. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test, type TestContext } from 'node:test';
import { run } from './setup.ts';

const NAMES = ['n1', 'n2', 'n3'];
const DISK = { state: 'ok', used_bytes: 0, free_bytes: 1e10 };
const SLOW = { disk: { ...DISK, state: 'slow' } };
const SOUND = { state: 'active', reason: null, groups: 1, leaders: 0, version: '1', disk: DISK };
const ALL_WELL = /^All 1 groups have a leader/m;
const DISK_REMEDY = /Look for other users of the disk/;

/** Runs both commands. `changes`: how each node differs from a sound one. */
async function reportsOf(
  t: TestContext,
  changes: Record<string, object>,
  exposure = 'credentials',
) {
  const answers: Record<string, object> = {
    '/v1/access': { rights: ['admin'], prefixes: [], operator: true, tenant: null },
    '/v1/cluster': {
      cluster_id: 'c',
      exposure,
      nodes: NAMES.map((id) => ({ id, address: 'host', ...SOUND, lag: null, ...changes[id] })),
      groups: [{ id: 0, leader: 'n1', replicas: NAMES }],
      moves: [],
      damaged: [],
      waiting: [],
    },
    '/v1/cluster/events': { events: [], nodes: [] },
    '/v1/cluster/jobs': { jobs: [], missing: [] },
  };
  const server = createServer(({ url }, response) => {
    const answer = answers[url ?? ''];
    response.writeHead(answer === undefined ? 404 : 200, { 'content-type': 'application/json' });
    response.end(JSON.stringify(answer ?? { error: 'not_found', message: 'No.' }));
  }).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const env = { FASTPACA_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
  const status = await run(['cluster', 'status'], env);
  assert.equal(status.code, 0, status.err);
  return { status: status.out, doctor: await run(['doctor'], env) };
}

test('a node that lags by its disk is named once, and fails the doctor', async (t) => {
  const lag = { state: 'lagging', cause: 'disk' };
  const { status, doctor } = await reportsOf(t, { n3: { ...SLOW, lag } });
  assert.match(status, /^n3 lags because its disk is slow\./m);
  assert.match(status, /^n3 .* active, lagging /m);
  assert.doesNotMatch(status, ALL_WELL);
  assert.equal(doctor.code, 1);
  assert.deepEqual(doctor.out.match(/\bn\d/g), ['n3']);
  assert.match(doctor.out, DISK_REMEDY);
});

for (const [cause, words] of [
  ['link', 'a slow or missing link'],
  ['cpu', 'a busy processor'],
]) {
  test(`a node that lags by ${words} is named, and passes the doctor`, async (t) => {
    const { status, doctor } = await reportsOf(t, { n2: { lag: { state: 'lagging', cause } } });
    const sentence = new RegExp(`^n2 lags because of ${words}, not because of its disk\\.`, 'm');
    assert.match(status, sentence);
    assert.doesNotMatch(status, ALL_WELL);
    assert.match(doctor.out, sentence);
    assert.equal(doctor.code, 0);
  });
}

test('equally slow disks share a sentence, and fail the doctor', async (t) => {
  const { status, doctor } = await reportsOf(t, { n1: SLOW, n2: SLOW, n3: SLOW });
  for (const text of [status, doctor.out]) {
    assert.match(text, /^The disks of n1, n2, and n3 are slow\./m);
    assert.match(text, DISK_REMEDY);
    assert.doesNotMatch(text, /lags|lagging/);
  }
  assert.equal(doctor.code, 1);
});

test('a recovering node explains its missing leaders, and is no problem', async (t) => {
  const lag = { state: 'recovering', cause: 'disk' };
  const { status, doctor } = await reportsOf(t, { n3: { lag } });
  assert.match(status, ALL_WELL);
  assert.match(status, /^n3 no longer lags\. Its leaders return/m);
  assert.equal(doctor.code, 0);
});

test('a node of 0.4.0 reports no lag, but its slow disk fails the doctor', async (t) => {
  const old = { lag: undefined };
  const { status, doctor } = await reportsOf(t, { n1: old, n2: old, n3: { ...old, ...SLOW } });
  assert.match(status, /^The disk of n3 is slow\./m);
  assert.equal(doctor.code, 1);
});

test('the doctor names an open node, and says how to close it', async (t) => {
  const { doctor } = await reportsOf(t, {}, 'open');
  assert.match(doctor.err, /Anyone who reaches this node.*FASTPACA_OPEN.*FASTPACA_API_KEY/);
  assert.equal(doctor.code, 0);
});
