/** The judgement of whether a node lags, over scripted and seeded delays. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DelayMeter } from '../../src/cluster/delay-meter.ts';
import { Fitness, LagJudge, needsProbe, QUIET_MS_MAX, UNKNOWN_MS } from '../../src/cluster/lag.ts';
import type { Delays, Sample, Standing } from '../../src/cluster/lag.ts';
import { Chance } from '../raft/sim/clock.ts';

type Measured = Partial<Omit<Sample, 'at'>>;

const FAST: Delays = { disk: 2, cpu: 0, link: 1 };
const SILENT = { info: () => undefined, warn: () => undefined };

/** Nodes that exchange their statuses once a second. Each has been fast for a while. */
function cluster(size = 3, isStarting = false) {
  let now = 0;
  const newJudge = () =>
    new LagJudge({ now: () => now, isStarting: () => isStarting, logger: SILENT });
  const judges = Array.from({ length: size }, newJudge);
  /** Nodes without an argument are fast. `others` replaces the statuses of the peers. */
  const run = (seconds: number, delays: readonly Measured[] = [], others?: Standing[]): void => {
    for (let second = 0; second < seconds; second++) {
      now += 1000;
      const sampleOf = (i: number): Sample => ({ ...FAST, ...delays[i], at: now });
      for (const [i, judge] of judges.entries()) {
        judge.note(sampleOf(i));
        const peers = judges.flatMap((peer, j) => (j === i ? [] : peer.standing(sampleOf(j))));
        judge.compare(sampleOf(i), others ?? peers);
      }
    }
  };
  run(10);
  const [first = newJudge()] = judges;
  const states = () => judges.map(({ lag }) => lag && `${lag.state} ${lag.cause}`);
  const isSlow = () => first.standing({ ...FAST, at: now }).slow;
  return { first, run, states, isSlow };
}

test('a node that is far slower than its peers lags, by the part that is slow', () => {
  const cases: [Measured, string][] = [
    [{ disk: 100 }, 'disk'],
    [{ link: 300 }, 'link'],
    [{ cpu: 200, disk: 400, link: 300 }, 'cpu'],
    [{ cpu: 60, disk: 900 }, 'disk'],
  ];
  for (const [delays, cause] of cases) {
    const { run, states, isSlow } = cluster();
    run(4, [delays]);
    assert.deepEqual(states(), [null, null, null]);
    run(1, [delays]);
    assert.deepEqual(states(), [`lagging ${cause}`, null, null]);
    assert.equal(isSlow(), cause === 'disk');
  }
});

test('a few milliseconds, or three times the delay of the peers, are no lag', () => {
  const { run, states } = cluster();
  run(30, [{ disk: 45, link: 45 }]);
  assert.deepEqual(states(), [null, null, null]);
  run(30, [{ disk: 300 }, { disk: 100 }, { disk: 100 }]);
  assert.deepEqual(states(), [null, null, null]);
});

test('among equally slow nodes none lags, however their delays scatter', () => {
  const chance = new Chance(1);
  for (const part of ['disk', 'cpu', 'link']) {
    for (const usualMs of [100, 600, 1500]) {
      const { run, states } = cluster();
      const scattered = () => ({ [part]: usualMs * (0.4 + 1.1 * chance.float()) });
      for (let second = 0; second < 200; second++) {
        run(1, [scattered(), scattered(), scattered()]);
        assert.deepEqual(states(), [null, null, null], `${part} at ${usualMs} ms`);
      }
    }
  }
});

test('a node lags only if most of its peers are faster', () => {
  const slow = { disk: 300 };
  const three = cluster();
  three.run(20, [slow, slow]);
  assert.deepEqual(three.states(), [null, null, null]);
  assert.equal(three.isSlow(), true);
  const five = cluster(5);
  five.run(20, [slow, slow]);
  assert.deepEqual(five.states(), ['lagging disk', 'lagging disk', null, null, null]);
});

test('one hang is enough, and one shorter stall is not', () => {
  const { first, run, states } = cluster();
  run(1, [{ disk: 950 }]);
  assert.equal(states()[0], null);
  run(1, [{ disk: 1100 }]);
  assert.deepEqual([states()[0], first.fitness], ['lagging disk', Fitness.hanging]);
});

test('a hang that began after the peers were asked is not compared with their answers', () => {
  const { first } = cluster();
  const asked = { ...FAST, at: 11_000 };
  first.note(asked);
  first.note({ ...FAST, disk: 1500, at: 13_000 });
  first.compare(asked, [{ slow: false, delays: FAST }]);
  assert.equal(first.lag, null);
});

test('a peer that has not synced lately is no proof of a faster disk, and is made to sync', () => {
  const { run, states, isSlow } = cluster();
  const idle = { disk: null };
  run(10, [idle, idle, idle]);
  run(1, [{ disk: 1500 }, idle, idle]);
  assert.deepEqual([states()[0], isSlow()], [null, true]);
  const probes = (disk: number | null, slow: boolean) =>
    needsProbe({ ...FAST, disk, at: 0 }, [{ slow }]);
  assert.deepEqual([probes(null, true), probes(100, false), probes(2, false)], [true, true, false]);
});

test('a node that has lost its links lags once it hears that its peers kept theirs', () => {
  const lost = { link: UNKNOWN_MS };
  const alone = cluster();
  alone.run(30, [lost], []);
  assert.equal(alone.states()[0], null);
  alone.run(1);
  assert.equal(alone.states()[0], 'lagging link');

  for (const peer of [lost, { link: null }]) {
    const { run, states } = cluster();
    run(3, [lost, peer, peer]);
    run(8);
    assert.deepEqual(states(), [null, null, null]);
  }
});

test('a starting node does not lag', () => {
  const { first, run, states } = cluster(3, true);
  run(1, [{ cpu: 3000, link: null }]);
  first.round(false);
  run(5);
  assert.deepEqual([states()[0], first.fitness], [null, Fitness.unreached]);
});

test('a node gets no leaders before its first comparison, after a late one, or during a long sync', () => {
  const fresh = new LagJudge({ now: () => 0, isStarting: () => true, logger: SILENT });
  const unlinked = { ...FAST, link: null, at: 0 };
  fresh.note(unlinked);
  fresh.compare(unlinked, []);
  assert.equal(fresh.fitness, Fitness.doubtful);

  const { first, run } = cluster();
  const slow = { disk: 600 };
  for (const delays of [[{ link: 100 }], [slow, slow, slow]]) {
    run(1, delays);
    assert.deepEqual([first.lag, first.fitness], [null, Fitness.doubtful]);
    run(1);
    assert.equal(first.fitness, Fitness.sound);
  }
});

test('a node that some members do not reach lags after two seconds, and is the least fit', () => {
  const { first, run, states } = cluster();
  first.round(false);
  run(1);
  assert.equal(first.fitness, Fitness.sound);
  run(1);
  assert.deepEqual([states()[0], first.fitness], ['lagging link', Fitness.unreached]);
  first.round(true);
  assert.deepEqual([states()[0], first.fitness], ['recovering link', Fitness.doubtful]);
});

test('the quiet time grows with each relapse, up to a bound, and shrinks after a long calm', () => {
  const { first, run } = cluster();
  const quietSeconds = (): number => {
    run(1, [{ disk: 2000 }]);
    while (first.lag?.state === 'lagging') run(1);
    let seconds = 0;
    for (; first.lag !== null; seconds++) run(1);
    return seconds;
  };
  assert.deepEqual(Array.from({ length: 8 }, quietSeconds), [10, 20, 40, 80, 160, 320, 600, 600]);
  run(QUIET_MS_MAX / 1000);
  assert.equal(quietSeconds(), 10);
});

test('a node that stalls during its quiet time begins it again', () => {
  const { first, run } = cluster();
  for (let stall = 0; stall < 6; stall++) {
    run(1, [{ link: UNKNOWN_MS }]);
    run(9);
    assert.equal(first.lag?.state, 'recovering');
  }
  run(4);
  assert.equal(first.lag, null);
});

test('a sample has the wait that is under way, and the nearest peer', () => {
  let now = 10_000;
  const disk = { lastBatchMs: 3, lastBatchAt: now, stalledMs: 0 };
  const meter = new DelayMeter({ now: () => now, disk: () => disk });
  assert.deepEqual(meter.sample(), { at: now, disk: 3, cpu: 0, link: null });
  for (const [node, ms] of Object.entries({ near: 2, far: 300 })) {
    const ended = meter.requestSent(node);
    now += ms;
    ended(true);
  }
  assert.equal(meter.sample().link, 2);
  meter.requestSent('near');
  now += 100;
  assert.equal(meter.sample().link, 100);
  for (const node of ['near', 'far']) meter.linkLost(node);
  now += 2000;
  assert.deepEqual(meter.sample(), { at: now, disk: null, cpu: 0, link: UNKNOWN_MS });
  disk.stalledMs = 700;
  assert.equal(meter.sample().disk, 700);
});

test('the delay of the event loop is that of most of the time, not of one pause', () => {
  const cpuOf = (lateMs: readonly number[]): number => {
    let now = 0;
    const disk = () => ({ lastBatchMs: 0, lastBatchAt: 0, stalledMs: 0 });
    const meter = new DelayMeter({ now: () => now, disk });
    for (const ms of lateMs) {
      now += 50 + ms;
      meter.timerWasLate(ms);
    }
    return meter.sample().cpu;
  };
  assert.equal(cpuOf([100, ...Array<number>(17).fill(0)]), 10);
  assert.equal(cpuOf([200, 200, 200, 200]), 160);
});
