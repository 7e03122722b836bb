/** The real door, slice and client in a peak, around a simulated node and in simulated time. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { createClient } from '../../../sdk/src/index.ts';
import { JOBS, TimeSlices } from '../../../src/base/time-slices.ts';
import { Door } from '../../../src/http/admission-door.ts';
import { Dice } from '../../providers/simulation/dice.ts';
import { SimulatedLoop } from './simulated-loop.ts';

const CALL_MS = 5;
const CAPACITY = 1000 / CALL_MS;
/** Refusals have begun by `settled`, and the node has recovered by `calm`. */
const AT_MS = { settled: 6000, end: 20_000, calm: 25_000, over: 28_000 };
const TIMELY_MS = 2000;
const REFUSAL = { error: 'overloaded', message: 'Later.', outcome: 'not_applied' };
const HELLO = { role: 'user', content: 'Hello' } as const;

class SimulatedNode {
  leaderStallsUntil = 0;
  readonly loop = new SimulatedLoop();
  readonly #door = new Door(this.loop);
  readonly #slices = new TimeSlices({
    now: () => this.loop.now(),
    nextTurn: () => new Promise((resolve) => this.loop.afterTurn(resolve)),
  });

  call(client: string, signal?: AbortSignal | null): Promise<Response> {
    return new Promise((resolve, reject) => {
      signal?.addEventListener('abort', reject);
      this.#door.enter({
        lane: '',
        client,
        weight: 1,
        mayBeRefused: true,
        isHeld: () => this.loop.now() < this.leaderStallsUntil,
        hasLeft: () => signal?.aborted === true,
        start: () => {
          this.loop.spend(CALL_MS);
          resolve(Response.json({}));
        },
        refuse: () => resolve(Response.json(REFUSAL, { status: 429 })),
      });
    });
  }

  /** Resolves to the time of its end. */
  async scan(client: string, ms: number): Promise<number> {
    for (let step = 0; step < ms; step++) {
      if (this.#slices.isOver) await this.#slices.next(client);
      this.loop.spend(1);
    }
    return this.loop.now();
  }
}

/** Twice the capacity and then half of it, from one key. A share of the calls uses the client. */
async function playPeak(t: TestContext, { node = new SimulatedNode(), clientShare = 0.5 } = {}) {
  const dice = new Dice(1);
  const { loop } = node;
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(Math, 'random', () => 0.5);
  // A mock would record each of the many calls.
  performance.now = Date.now;
  t.after(() => Reflect.deleteProperty(performance, 'now'));

  const keys = new Set<string | null>();
  const sent = { requests: 0, retries: 0 };
  const fetch: typeof globalThis.fetch = (_url, init) => {
    keys.add(new Headers(init?.headers).get('idempotency-key'));
    sent.requests++;
    sent.retries = sent.requests - keys.size;
    return node.call('busy', init?.signal);
  };
  const chat = createClient({ baseUrl: 'http://127.0.0.1', fetch }).context('c');
  const calls: { dueAt: number; isTimely: boolean }[] = [];
  async function send(dueAt: number): Promise<void> {
    const call = { dueAt, isTimely: false };
    calls.push(call);
    const isOk = dice.chance(clientShare)
      ? await chat.append(HELLO).then(Boolean, () => false)
      : (await node.call('busy')).ok;
    call.isTimely = isOk && loop.now() - dueAt <= TIMELY_MS;
  }

  const scanEnds: number[] = [];
  loop.after(AT_MS.settled, () => {
    for (const name of ['lister', JOBS]) void node.scan(name, 700).then((at) => scanEnds.push(at));
  });
  let longestTurnMs = 0;
  let sentInPeak = sent;
  for (let dueAt = 0; loop.now() < AT_MS.over + TIMELY_MS;) {
    const begunAt = loop.now();
    t.mock.timers.tick(begunAt - Date.now());
    for (; dueAt <= begunAt; dueAt += dueAt < AT_MS.end ? CALL_MS / 2 : 2 * CALL_MS) {
      void send(dueAt);
    }
    loop.turn();
    await setImmediate();
    loop.spend(1);
    longestTurnMs = Math.max(longestTurnMs, loop.now() - begunAt);
    if (begunAt < AT_MS.end) sentInPeak = { ...sent };
  }
  /** As a share of the capacity. */
  const timely = (from: number, to: number): number => {
    const due = calls.filter(({ dueAt }) => dueAt >= from && dueAt < to);
    return due.filter(({ isTimely }) => isTimely).length / ((CAPACITY * (to - from)) / 1000);
  };
  return { timely, longestTurnMs, scanEnds, sentInPeak };
}

test('a peak is served in short turns and with few retries, and ends with its load', async (t) => {
  const { timely, longestTurnMs, scanEnds, sentInPeak } = await playPeak(t);
  const inPeak = timely(AT_MS.settled, AT_MS.end);
  const after = 2 * timely(AT_MS.calm, AT_MS.over);
  const found = JSON.stringify({ inPeak, after, longestTurnMs, scanEnds, sentInPeak });
  assert.ok(longestTurnMs <= 100, found);
  assert.ok(inPeak >= 0.7, found);
  assert.ok(after >= 0.98, found);
  assert.ok(sentInPeak.retries <= 0.2 * sentInPeak.requests, found);
  assert.equal(scanEnds.filter((at) => at < AT_MS.end).length, 2, found);
});

test('a stalled leader gets few retries, and its recovery ends the outage', async (t) => {
  const node = new SimulatedNode();
  node.leaderStallsUntil = AT_MS.end;
  // So few that the client has places for all, and only its budget limits the retries.
  const { timely, sentInPeak } = await playPeak(t, { node, clientShare: 0.1 });
  assert.ok(sentInPeak.retries <= 0.2 * sentInPeak.requests, JSON.stringify(sentInPeak));
  // The client's backlog still drains, and the key's plain calls compete with it.
  assert.ok(2 * timely(AT_MS.calm, AT_MS.over) >= 0.95);
});
