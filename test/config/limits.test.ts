/** The numbers of the queues in docs/reference/limits.md, with work that never ends. */
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { connectionPlaces } from '../../src/http/connection-places.ts';
import { LargeAnswers, limitBodies } from '../../src/http/hooks/memory-limits.ts';
import { Ingest } from '../../src/ingest/index.ts';
import type { ClientName } from '../../src/base/fair-queue.ts';
import { ServiceThread } from '../../src/base/threads.ts';
import { Listing } from '../../src/catalog/index.ts';
import { LongReads } from '../../src/reads/index.ts';
import { Search } from '../../src/search/index.ts';
import { TooLong } from '../../src/replication/index.ts';
import { startApp } from '../support/http-double.ts';

const [KiB, MiB] = [1024, 1024 * 1024];
const never = () => new Promise<never>(() => {});
const QUERY = { text: 'a', prefix: '', cursor: null, order: 'id', terms: [] } as never;
const LIMITS = { waitMs: 100, clientOf: ({ id }: { id: string }) => id };

type Call = (client: ClientName) => unknown;

function listings(): Call {
  const router = { hosts: () => true, readsHere: () => true, barrier: never };
  const listing = new Listing({ router, network: { handle() {} }, timeoutMs: 100 } as never);
  return (client) => listing.page(QUERY, 'linearizable', client);
}

function searches(search = new Search({ find: never })): Call {
  return (client) => search.page(QUERY, client);
}

function longReads(reads = new LongReads()): Call {
  const rows = { config() {}, header() {} } as never;
  return (client) => reads.read(rows, { client, deadline: performance.now() + 100 } as never);
}

function appends(bytes: number, body = Buffer.alloc(bytes)): Call {
  const ingest = new Ingest({ defaultModel: 'gpt-4o', limits: {} as never });
  return (client) => ingest.command(body, { model: '' } as never, client);
}

function bodies(bytes: number, bodyBytesMax: number): Call {
  let hook = (..._: unknown[]): unknown => assert.fail('no hook');
  const addHook = (name: string, added: () => void) => {
    if (name === 'onRequest') hook = promisify(added);
  };
  limitBodies({ addHook, decorateRequest() {} } as never, { ...LIMITS, bodyBytesMax });
  const request = { headers: { 'content-length': bytes }, routeOptions: {}, raw: { socket: {} } };
  return (client) => hook({ ...request, id: client() }, { raw: new EventEmitter(), header() {} });
}

function answers(length: number, raw: object = { once() {} }): Call {
  const held = new LargeAnswers(LIMITS);
  const make = async () => ({ body: { length } as Buffer });
  return (client) =>
    held.hold({ id: client(), raw: { socket: {} } } as never, { raw } as never, make);
}

/** Running and waiting calls together; of bodies and answers, those that get capacity in time. */
const ADMITTED: [start: () => Call, ofOneClient: number, ofAll: number][] = [
  [() => listings(), 1 + 64, 16 + 128],
  [() => searches(), 1 + 16, 2 + 64],
  [() => searches(new Search({ find: never }, 2)), 1 + 16, 1 + 64],
  [() => longReads(), 1 + 256, 1 + 1024],
  [() => appends(64 * KiB), 2 + 512, 2 + 1024],
  [() => appends(64 * KiB + 1), 1 + 511, 1 + 1023],
  [() => bodies(MiB, 48 * MiB), 32, 64],
  [() => bodies(64 * KiB + 1, 256 * KiB), 15, 31],
  [() => answers(64 * KiB + 1), 1023, 2047],
];

test('each queue admits its number of calls, of one client and of all', async (t) => {
  t.mock.method(ServiceThread.prototype, 'ask', never);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const refusals = async (call: Call, count: number, isOneClient: boolean) => {
    const codes: string[] = [];
    for (let i = 0; i < count; i++) {
      const client = () => (isOneClient ? 'one' : String(i));
      void (async () => call(client))().catch((error) => codes.push(error.code ?? error));
    }
    for (const ms of [100, 0]) await new Promise(setImmediate).then(() => t.mock.timers.tick(ms));
    return codes;
  };
  for (const [start, one, all] of ADMITTED) {
    assert.deepEqual(await refusals(start(), one + 1, true), ['overloaded'], String(start));
    assert.deepEqual(await refusals(start(), all + 1, false), ['overloaded'], String(start));
  }
  assert.deepEqual(await refusals(bodies(64 * KiB, 64 * KiB + 1), 5, true), []);
  assert.deepEqual(await refusals(answers(64 * KiB), 1025, true), []);
});

test('a read is long above 4 MiB or about 2,000 messages, or a quarter of that with for=', () => {
  for (const [provider, bytes, count] of [
    [null, 0, 2049],
    [null, MiB, 4],
    ['openai', 0, 513],
  ] as const) {
    const verb = { verb: 'window', query: { provider } } as never;
    const rows = new LongReads().metered({ get: () => ({ length: bytes }) } as never, verb);
    for (let seq = 0; seq < count; seq++) rows.get('message', 'c', seq);
    assert.throws(() => rows.get('message', 'c', count), TooLong);
  }
});

test('a client has 10 s for headers, 30 s for a request, and 60 s to read a large answer', async (t) => {
  const { app } = await startApp();
  t.after(() => app.close());
  assert.deepEqual([app.server.headersTimeout, app.server.requestTimeout], [10_000, 30_000]);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const destroy = t.mock.fn();
  await answers(MiB, { once() {}, destroy })(() => 'a');
  const closed = [59_999, 1].map((ms) => {
    t.mock.timers.tick(ms);
    return destroy.mock.callCount();
  });
  assert.deepEqual(closed, [0, 1]);
});

test('a node takes 10,000 connections and three for each stream, and warns below 4096 files', (t) => {
  const logger = { info() {}, warn: t.mock.fn() };
  const files = { soft: 0 };
  t.mock.method(process.report, 'getReport', () => ({ userLimits: { open_files: files } }));
  const places = (soft: number) => {
    files.soft = soft;
    return connectionPlaces({ streamConnectionsMax: 512 } as never, logger as never).connections;
  };
  assert.equal(places(1_000_000), 11_536);
  const warnings = [4096, 4095].map((soft) => {
    places(soft);
    return logger.warn.mock.callCount();
  });
  assert.deepEqual(warnings, [0, 1]);
});
