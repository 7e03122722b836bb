/** The door's order and refusals, on a node that serves 1,000 calls a second. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  BURST_MS,
  Door,
  LATE_MS,
  REFUSALS_PER_TURN,
  WEIGHT_PER_TURN,
  type Arrival,
} from '../../../src/http/admission-door.ts';
import { SimulatedLoop } from './simulated-loop.ts';

function startNode() {
  const loop = new SimulatedLoop();
  const door = new Door(loop);
  const started: { client: string; waitedMs: number }[] = [];
  const refused: string[] = [];

  function send(count: number, { client = 'batch', ...more }: Partial<Arrival> = {}): void {
    const call: Arrival = {
      lane: 'a',
      client,
      weight: 1,
      mayBeRefused: true,
      isHeld: () => false,
      hasLeft: () => false,
      start(waitedMs) {
        started.push({ client, waitedMs });
        loop.spend(1);
      },
      refuse: () => refused.push(client),
      ...more,
    };
    for (let i = 0; i < count; i++) door.enter(call);
  }

  function run(ms: number, callsPerMs = 0): void {
    let sentAt = loop.now();
    for (const end = loop.now() + ms; loop.now() < end;) {
      const before = loop.now();
      loop.turn();
      if (loop.now() === before) loop.spend(1);
      const due = callsPerMs * (loop.now() - sentAt);
      sentAt = loop.now();
      send(due);
    }
  }

  const waitsOf = (name: string) =>
    started.filter(({ client }) => client === name).map(({ waitedMs }) => waitedMs);
  return { loop, started, refused, send, run, waitsOf };
}

test('a turn starts a few small calls, or one heavy call', () => {
  const { loop, send, started } = startNode();
  send(WEIGHT_PER_TURN);
  send(2, { weight: 100 });
  assert.equal(started.length, WEIGHT_PER_TURN);
  loop.turn();
  assert.equal(started.length, WEIGHT_PER_TURN + 1);
});

test('bursts of under five seconds are served whole, also one right after the other', () => {
  const { send, run, started } = startNode();
  for (let burst = 0; burst < 3; burst++) {
    send(4900);
    run(4900);
  }
  assert.equal(started.length, 3 * 4900);
});

test('in an overload, late calls are refused, and other clients do not wait', () => {
  const { send, run, started, refused, waitsOf } = startNode();
  run(BURST_MS, 2);
  assert.deepEqual(refused, []);
  run(1000, 2);
  started.length = 0;
  send(1, { client: 'chat' });
  run(2000, 2);
  assert.equal(started.length, 2000);
  assert.ok(Math.max(...waitsOf('batch')) < LATE_MS);
  assert.deepEqual(waitsOf('chat'), [0]);
});

test('a short lull does not end an overload', () => {
  const { send, run, started, waitsOf } = startNode();
  run(2 * BURST_MS, 2);
  run(1000);
  started.length = 0;
  send(2000);
  run(2000);
  // Calls still start in the turns that refuse the rest, or a large crowd would stop all service.
  const refusingMs = (2000 / REFUSALS_PER_TURN) * WEIGHT_PER_TURN;
  assert.ok(Math.max(...waitsOf('batch')) < LATE_MS + refusingMs);
});

test('two seconds after an overload, a burst is served whole again', () => {
  const { send, run, refused } = startNode();
  run(2 * BURST_MS, 2);
  run(LATE_MS + 2010);
  assert.ok(refused.splice(0).length > 0);
  send(4000);
  run(BURST_MS);
  assert.deepEqual(refused, []);
});

test('regular bursts below the capacity do not keep an overload going', () => {
  for (const everyMs of [1000, 2000]) {
    const { send, run, refused } = startNode();
    run(2 * BURST_MS, 2);
    for (let burst = 0; burst < 20; burst++) {
      if (burst === 10) refused.length = 0;
      send(800);
      run(everyMs);
    }
    assert.deepEqual(refused, [], `every ${everyMs} ms`);
  }
});

test('calls that may not be refused outlast an overload', () => {
  const { send, run, waitsOf } = startNode();
  run(2 * BURST_MS, 2);
  send(1000, { client: 'paid', mayBeRefused: false });
  run(3000, 2);
  assert.equal(waitsOf('paid').length, 1000);
});

test('a held lane holds no other, and goes on without a new arrival', () => {
  const { send, run, started } = startNode();
  let isHeld = true;
  send(100, { isHeld: () => isHeld });
  send(50, { lane: 'b' });
  run(1000);
  assert.equal(started.length, 50);
  isHeld = false;
  run(200);
  assert.equal(started.length, 150);
});

test('a call that stays held is refused after five seconds', () => {
  const { send, run, refused } = startNode();
  send(1, { isHeld: () => true });
  run(BURST_MS + 10);
  assert.deepEqual(refused, ['batch']);
});

test('a lane that is shed takes no burst from another', () => {
  const { send, run, waitsOf } = startNode();
  for (let ms = 0; ms < 2 * BURST_MS; ms += 100) {
    send(1, { isHeld: () => true });
    if (ms === BURST_MS + 1000) send(2000, { lane: 'b', client: 'reader' });
    run(100);
  }
  assert.equal(waitsOf('reader').length, 2000);
});

test('a waiting call is dropped if its caller has left', () => {
  const { send, run, started } = startNode();
  send(WEIGHT_PER_TURN);
  send(100, { hasLeft: () => true });
  send(1);
  run(200);
  assert.equal(started.length, WEIGHT_PER_TURN + 1);
});

test('a turn refuses a bounded number of calls, of all lanes together', () => {
  const { loop, send, refused } = startNode();
  for (const lane of ['a', 'b']) send(2 * REFUSALS_PER_TURN, { lane, isHeld: () => true });
  loop.spend(BURST_MS);
  for (let turns = 1; turns <= 4; turns++) {
    loop.turn();
    assert.equal(refused.length, turns * REFUSALS_PER_TURN);
  }
});

test('a turn drops a bounded number of calls whose callers have left', () => {
  const { loop, send } = startNode();
  let dropped = 0;
  send(WEIGHT_PER_TURN);
  send(3 * REFUSALS_PER_TURN, { hasLeft: () => ++dropped > 0 });
  for (let turns = 1; turns <= 3; turns++) {
    loop.turn();
    assert.equal(dropped, turns * REFUSALS_PER_TURN);
  }
});
