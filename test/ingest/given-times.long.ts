/** `inserted_at` that clients give, on a new single node. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { call, ClusterProcesses } from '../support/processes.ts';

const OLD = '1969-07-20T20:17:40.123Z';
const FUTURE = '9999-12-31T23:59:59.999Z';
const START = Date.now();

let cluster: ClusterProcesses;
before(async () => {
  cluster = await ClusterProcesses.start(1);
});
after(() => cluster.stop());

const url = (path: string): string => `${cluster.node(0).url}/v1/contexts/${path}`;
const at = (time: unknown, more = {}): object => ({
  role: 'user',
  content: 'hi',
  inserted_at: time,
  ...more,
});

/** 'now' for a time of the server's clock. */
function shown(time: unknown): unknown {
  const ms = Date.parse(String(time));
  return ms >= START && ms <= Date.now() ? 'now' : time;
}

async function write(path: string, body: object, method = 'POST'): Promise<void> {
  const { status, text } = await call(url(path), method, body);
  assert.ok(status < 300, text);
}

async function times(path: string): Promise<unknown[]> {
  const { json } = await call(url(path));
  return (json['messages'] as { inserted_at: string }[]).map((message) =>
    shown(message.inserted_at),
  );
}

test('a node stores given times as soon as it is ready, in the order of the request', async () => {
  const spellings = [
    [FUTURE, FUTURE],
    [OLD, OLD],
    ['2024-03-01T09:30:00+01:00', '2024-03-01T08:30:00.000Z'],
    ['2024-02-29 09:30:00.123456-05', '2024-02-29T14:30:00.123Z'],
    ['2024-03-01T09:30:00.5+0530', '2024-03-01T04:00:00.500Z'],
    ['2016-12-31t23:59:60z', '2016-12-31T23:59:59.999Z'],
  ];
  await write('order/messages', { create: true, messages: spellings.map(([given]) => at(given)) });
  assert.deepEqual(
    await times('order/messages'),
    spellings.map(([, stored]) => stored),
  );
});

test('other values, and the times of messages that were read, are ignored', async () => {
  const values = [
    null,
    5,
    'x',
    '2024-03-01T09:30:00',
    '2023-02-29T00:00:00Z',
    '0000-01-01T00:00:00Z',
  ];
  const messages = [
    ...values.map((value) => at(value)),
    at(OLD, { seq: 1 }),
    at(OLD, { version: 1 }),
  ];
  await write('ignored/messages', { create: true, messages });
  assert.deepEqual(
    await times('ignored/messages'),
    messages.map(() => 'now'),
  );
});

test('given times move neither the clock of a context nor its idempotency keys', async () => {
  const keyed = (time: string) =>
    call(
      url('clock/messages'),
      'POST',
      { create: true, message: at(time) },
      { 'idempotency-key': time },
    );
  await keyed(OLD);
  await keyed(FUTURE);
  assert.equal((await keyed(OLD)).headers.get('idempotent-replayed'), 'true');
  const { json } = await call(url('clock'));
  assert.deepEqual([json['created_at'], json['updated_at']].map(shown), ['now', 'now']);
  await write('clock/messages', { message: at(undefined) });
  assert.deepEqual(await times('clock/messages'), [OLD, FUTURE, 'now']);
});

test('edits and forks keep a given time, and a replacement has its own', async () => {
  await write('kept/messages', { create: true, messages: [at(OLD, { id: 'a' }), at(FUTURE)] });
  await write('kept/messages', { upsert: true, message: at(FUTURE, { id: 'a', content: 'new' }) });
  await write('kept/messages/2', { message: at(OLD, { content: 'new' }) }, 'PUT');
  await write('kept/fork', { id: 'copy' });
  assert.deepEqual(await times('copy/context'), [OLD, FUTURE]);
  await write('kept/compact', { replacement: [at(OLD)] });
  assert.deepEqual(await times('kept/context'), ['now']);
});
