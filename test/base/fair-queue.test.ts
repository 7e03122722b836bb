/** The queue that gives places in turn by client. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ApiError } from '../../src/base/errors.ts';
import { FairQueue } from '../../src/base/fair-queue.ts';

const BOUNDS = { what: 'things', running: 2, runningPerClient: 2, waiting: 8, waitingPerClient: 4 };

function refusedFor(words: RegExp): (error: unknown) => boolean {
  return (error) => error instanceof ApiError && error.code === 'overloaded' && error.retryAfterSeconds !== null && words.test(error.message);
}

/** Enters for `client` and notes it in `begun`; the place is given back at once. */
async function pass(queue: FairQueue, client: string, begun: string[]): Promise<void> {
  const leave = await queue.enter(() => client);
  begun.push(client);
  await Promise.resolve();
  leave();
}

test('clients take turns, however much one of them asked for before', async () => {
  const queue = new FairQueue({ ...BOUNDS, running: 1 });
  const leave = await queue.enter(() => 'greedy');
  const begun: string[] = [];
  const passes = ['greedy', 'greedy', 'greedy', 'modest', 'late'].map((client) => pass(queue, client, begun));
  leave();
  await Promise.all(passes);
  assert.deepEqual(begun, ['greedy', 'modest', 'late', 'greedy', 'greedy']);
});

test('a client cannot hold more places than its own, and others get theirs at once', async () => {
  const queue = new FairQueue({ ...BOUNDS, running: 3, runningPerClient: 2, waiting: 0, waitingPerClient: 0 });
  const leave = await queue.enter(() => 'greedy');
  await queue.enter(() => 'greedy');
  await assert.rejects(queue.enter(() => 'greedy'), refusedFor(/This client has too many things/));
  await queue.enter(() => 'modest');
  await assert.rejects(queue.enter(() => 'third'), refusedFor(/Too many things/));
  leave();
  await queue.enter(() => 'greedy');
});

test('what may wait is bounded for a client and in total; something heavier than that may wait alone', async () => {
  const queue = new FairQueue({ ...BOUNDS, running: 1 });
  const leave = await queue.enter(() => 'a');
  const begun: string[] = [];
  const passes = [queue.enter(() => 'a', 100).then((done) => done())];
  await assert.rejects(queue.enter(() => 'a', 1), refusedFor(/This client/));
  await assert.rejects(queue.enter(() => 'b', 1), refusedFor(/Too many/));
  leave();
  await Promise.all(passes);
  const again = await queue.enter(() => 'a');
  for (const client of ['a', 'a', 'a', 'a', 'b', 'b', 'b', 'b']) passes.push(pass(queue, client, begun));
  await assert.rejects(queue.enter(() => 'a'), refusedFor(/This client/));
  await assert.rejects(queue.enter(() => 'c'), refusedFor(/Too many/));
  again();
  await Promise.all(passes);
  assert.equal(begun.length, 8);
});

test('nobody overtakes a heavy request for ever', async () => {
  const queue = new FairQueue({ ...BOUNDS, running: 4, runningPerClient: 4 });
  const begun: string[] = [];
  const leave = [await queue.enter(() => 'light'), await queue.enter(() => 'light')];
  const heavy = queue.enter(() => 'heavy', 4).then((done) => {
    begun.push('heavy');
    done();
  });
  const light = pass(queue, 'light', begun);
  for (const done of leave) done();
  await Promise.all([heavy, light]);
  assert.deepEqual(begun, ['heavy', 'light']);
});

test('a place is free again after work that failed', async () => {
  const queue = new FairQueue({ ...BOUNDS, running: 1, waiting: 0, waitingPerClient: 0 });
  await assert.rejects(queue.run(() => 'a', () => Promise.reject(new Error('no'))), /no/);
  assert.equal(await queue.run(() => 'b', async () => 7), 7);
});

test('who gives up waiting is refused, and what it waited for goes to the next', async () => {
  const queue = new FairQueue({ what: 'things', running: 10, runningPerClient: 10, waiting: 100, waitingPerClient: 100 });
  const leave = await queue.enter(() => 'a', 10);
  await assert.rejects(queue.enterWithin(1, () => 'b', 10), { code: 'overloaded' });
  const next = queue.enterWithin(60_000, () => 'c', 10);
  leave();
  (await next)();
  assert.notEqual(queue.tryEnter(() => 'd', 10), null, 'nothing is held any more');
});

test('a request that does not want to wait gets in where there is room, else not', async () => {
  const queue = new FairQueue({ what: 'things', running: 10, runningPerClient: 5, waiting: 100, waitingPerClient: 100 });
  const leave = queue.tryEnter(() => 'a', 5);
  assert.equal(queue.tryEnter(() => 'a', 1), null, 'beyond its share');
  void queue.enter(() => 'b', 9);
  assert.notEqual(queue.tryEnter(() => 'c', 5), null, 'though a heavier one waits');
  assert.equal(queue.tryEnter(() => 'd', 1), null);
  leave?.();
  assert.notEqual(queue.tryEnter(() => 'a', 5), null);
});

test('requests without weight, such as empty bodies, take nobody out of the queue', async () => {
  const queue = new FairQueue({ ...BOUNDS, running: 1, runningPerClient: 1 });
  const leave = await queue.enter(() => 'a');
  const waiting = queue.enter(() => 'b');
  const light = [queue.enter(() => 'c', 0), queue.enter(() => 'c', 0)];
  leave();
  const leaveB = await waiting;
  const [first, second] = await Promise.all(light);
  first?.();
  let isIn = false;
  void queue.enter(() => 'c').then(() => {
    isIn = true;
  });
  second?.();
  leaveB();
  await new Promise((resolve) => setImmediate(resolve));
  assert.ok(isIn);
});

test('the clients of a group together leave a quarter of the places', async () => {
  const queue = new FairQueue({ ...BOUNDS, running: 4, runningPerClient: 1, waiting: 4, waitingPerClient: 1 });
  const leaves = await Promise.all([1, 2, 3].map((i) => queue.enter(() => `group\n${i}`)));
  const begun: string[] = [];
  const passes = [4, 5, 6].map((i) => pass(queue, `group\n${i}`, begun));
  await assert.rejects(queue.enter(() => 'group\n7'), refusedFor(/Too many things/));
  assert.equal(queue.tryEnter(() => 'group'), null);
  await pass(queue, 'other', begun);
  leaves[0]?.();
  await Promise.all(passes);
  assert.deepEqual(begun, ['other', 'group\n4', 'group\n5', 'group\n6']);
});
