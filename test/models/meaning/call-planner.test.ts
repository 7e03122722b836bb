/** The planner against simulated servers, in simulated time. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { CallPlanner } from '../../../src/models/meaning/call-planner.ts';
import type { CallResult, Outcome, PlannedCall } from '../../../src/models/meaning/call-planner.ts';
import { ROUNDS } from '../../support/seed.ts';

const CALLS_MAX = 10_000;
const TIMEOUT_MS = 30_000;
const POISON = '!';

interface Server {
  /** In five seconds. */
  readonly requestsMax?: number;
  readonly textsMax?: number;
  /** Characters of a call, and how a longer one is refused. */
  readonly quota?: { readonly length: number; readonly outcome: Outcome };
  readonly textLengthMax?: number;
  /** Its cache answers during an outage. 'garbling' repeats an index if it has some of the texts. */
  readonly cache?: 'sound' | 'garbling';
  readonly latencyMs?: number;
  readonly msPerCharacter?: number;
  /** Every second call fails, as behind a balancer with one dead server. */
  readonly alternates?: Outcome;
  readonly outages?: readonly { fromMs: number; ms: number; outcome: Outcome }[];
  /** Until this time it answers checks, and fails for all other texts. */
  readonly onlyChecksUntilMs?: number;
  /** The numbers of calls that a firewall refuses. */
  readonly refusedCalls?: readonly number[];
  /** The outcome of a call with POISON. */
  readonly poison?: Outcome;
}

/** A server with one slot. */
class Simulation {
  readonly vectors = new Map<string, string>();
  readonly skipped: string[] = [];
  readonly payments = new Map<string, number>();
  /** The results of each group of calls that were made at once. */
  readonly steps: CallResult[][] = [];
  readonly #server: Server;
  readonly #cached = new Set<string>();
  #taken: number[] = [];
  #calls = 0;
  #now = 0;

  constructor(server: Server) {
    this.#server = server;
  }

  run(texts: readonly string[], bills = 1): this {
    const planner = new CallPlanner(() => 0.5);
    let waiting = texts.map((text, i) => ({ key: String(i), bill: String(i % bills), text }));
    let calls: PlannedCall[] = [{ texts: [] }];
    while (waiting.length > 0) {
      assert.ok(this.#calls < CALLS_MAX, `${waiting.length} texts never get a vector`);
      const results: CallResult[] = [];
      for (const call of calls) results.push(this.#answer(call, results.at(-1)?.ms));
      this.steps.push(results);
      this.#now += Math.max(...results.map(({ ms }) => ms));
      const skipped = planner.ended(results, this.#now);
      if (skipped !== null) this.skipped.push(skipped);
      waiting = waiting.filter(({ key }) => key !== skipped && !this.vectors.has(key));
      this.#now = Math.max(this.#now, planner.pausedUntil);
      calls = planner.next(waiting, this.#now);
    }
    return this;
  }

  #answer(call: PlannedCall, startMs = this.#server.latencyMs ?? 1): CallResult {
    assert.ok(new Set(call.texts.map(({ bill }) => bill)).size <= 1, 'a call has one bill');
    this.#calls++;
    const texts = call.texts.map(({ text }) => text.slice(0, call.cutTo));
    const outcome = this.#outcomeOf(texts);
    const retryAfterMs = outcome === 'limited' ? 5000 : 0;
    if (outcome !== 'answered' && outcome !== 'garbled') {
      return { call, outcome, ms: outcome === 'lost' ? TIMEOUT_MS : startMs, retryAfterMs };
    }
    for (const [i, { key }] of call.texts.entries()) {
      this.payments.set(key, (this.payments.get(key) ?? 0) + 1);
      this.#cached.add(texts[i] ?? '');
      if (outcome === 'answered') this.vectors.set(key, texts[i] ?? '');
    }
    const workMs = texts.join('').length * (this.#server.msPerCharacter ?? 0);
    return { call, outcome, ms: startMs + workMs, retryAfterMs };
  }

  #outcomeOf(texts: readonly string[]): Outcome {
    const { requestsMax, cache, outages, alternates } = this.#server;
    this.#taken = this.#taken.filter((at) => at > this.#now - 5000);
    if (this.#taken.length === requestsMax) return 'limited';
    this.#taken.push(this.#now);
    const known = cache ? texts.filter((text) => this.#cached.has(text)).length : 0;
    if (known > 0 && known === texts.length) return 'answered';
    const outage = outages?.find(
      ({ fromMs, ms }) => fromMs <= this.#now && this.#now < fromMs + ms,
    );
    if (outage !== undefined) return outage.outcome;
    if (alternates !== undefined && this.#calls % 2 === 0) return alternates;
    return this.#refusalOf(texts) ?? (cache === 'garbling' && known > 0 ? 'garbled' : 'answered');
  }

  #refusalOf(texts: readonly string[]): Outcome | null {
    const { textsMax = 2048, quota, textLengthMax = 800, poison = 'refused' } = this.#server;
    const { onlyChecksUntilMs = 0, refusedCalls = [] } = this.#server;
    if (texts.length > 0 && this.#now < onlyChecksUntilMs) return 'unclear';
    if (refusedCalls.includes(this.#calls)) return 'refused';
    if (texts.length > textsMax) return 'refused';
    if (quota !== undefined && texts.join('').length > quota.length) return quota.outcome;
    if (texts.some(({ length }) => length > textLengthMax)) return 'unclear';
    return texts.some((text) => text.startsWith(POISON)) ? poison : null;
  }
}

const textsOf = (count: number, length: number) =>
  Array.from({ length: count }, (_, i) => `${i} `.padEnd(length, 'x'));
const sizesOf = ({ steps }: Simulation, outcome: Outcome) =>
  steps.flat().flatMap(({ call, ...result }) => {
    return result.outcome === outcome && call.texts.length > 0 ? call.texts.length : [];
  });

const between = (min: number, max: number) => fc.integer({ min, max });
const oneOf = (...outcomes: Outcome[]) => fc.constantFrom(...outcomes);
const OUTAGE = fc.record({
  fromMs: fc.oneof(between(0, 3000), between(0, 120_000)),
  ms: fc.oneof(between(1, 3000), between(1, 600_000)),
  outcome: oneOf('refused', 'unclear', 'lost', 'limited', 'down'),
});
const SERVER = fc.record(
  {
    requestsMax: between(1, 12),
    textsMax: between(1, 40),
    quota: fc.record({ length: between(800, 10_000), outcome: oneOf('refused', 'limited') }),
    textLengthMax: between(100, 800),
    cache: fc.constantFrom('sound', 'garbling'),
    latencyMs: between(1, 1500),
    msPerCharacter: fc.constantFrom(0.001, 0.06, 2),
    outages: fc.array(OUTAGE, { maxLength: 3 }),
    poison: oneOf('unclear', 'lost'),
  },
  { requiredKeys: [] },
);
const TEXT = fc.oneof(
  {
    weight: 20,
    arbitrary: fc.tuple(fc.nat(), between(1, 800)).map(([n, length]) => `${n}`.padEnd(length, 'x')),
  },
  { weight: 5, arbitrary: fc.constantFrom('Yes.', 'Thanks!') },
  { weight: 1, arbitrary: fc.constant(POISON) },
);

test('every text that the server takes gets its vector, and is paid for at most twice', async () => {
  const texts = fc.array(TEXT, { minLength: 1, maxLength: 150, size: 'max' });
  const property = fc.property(SERVER, texts, between(1, 3), (server, all, bills) => {
    const { skipped, payments } = new Simulation(server).run(all, bills);
    const refused = all.flatMap((text, i) => (text === POISON ? String(i) : []));
    assert.deepEqual(new Set(skipped), new Set(refused));
    assert.ok(Math.max(...payments.values()) <= 2);
  });
  await fc.assert(property, { numRuns: 100 * ROUNDS });
});

test('a call that was too large is not repeated at that size', () => {
  const run = new Simulation({ textsMax: 10, requestsMax: 2 }).run(textsOf(300, 66));
  assert.deepEqual(sizesOf(run, 'refused'), [30, 15]);
  assert.equal(Math.max(...run.payments.values()), 1);
});

test('neither a refused text nor an outage lowers the size of later calls', () => {
  const outages = [{ fromMs: 2, ms: 5000, outcome: 'refused' }] as const;
  const run = new Simulation({ outages }).run([POISON, ...textsOf(500, 10)]);
  assert.deepEqual(run.skipped, ['0']);
  assert.ok(sizesOf(run, 'answered').slice(-3).includes(64));
});

test('passing refusals do not lower the size of calls again and again', () => {
  const refusedCalls = [10, 20, 30, 40, 50, 60];
  const run = new Simulation({ refusedCalls }).run(textsOf(5000, 10));
  assert.ok(
    sizesOf(run, 'answered')
      .slice(-3, -1)
      .every((size) => size >= 32),
  );
});

for (const outcome of ['unclear', 'lost'] as const) {
  test(`a balancer with one dead server makes no text shorter (${outcome})`, () => {
    const texts = textsOf(20, 500);
    const { vectors } = new Simulation({ alternates: outcome }).run(texts);
    assert.deepEqual(new Set(vectors.values()), new Set(texts));
  });
}

test('a short outage in which checks pass skips no text', () => {
  const run = new Simulation({ onlyChecksUntilMs: 15_000 }).run(textsOf(3, 500));
  assert.deepEqual([run.skipped, run.vectors.size], [[], 3]);
});

test('a text whose calls never end is skipped, and the others of its call get vectors', () => {
  const run = new Simulation({ poison: 'lost' }).run([POISON, ...textsOf(20, 10)]);
  assert.deepEqual([run.skipped, run.vectors.size], [['0'], 20]);
  assert.ok(sizesOf(run, 'lost').length <= 10);
});

test('a text that crashes the server does not hold up the others of its call', () => {
  const planner = new CallPlanner(() => 0.5);
  const waiting = ['a', 'b'].map((key) => ({ key, bill: '', text: key }));
  const end = (outcome: Outcome) => {
    const calls = planner.next(waiting, 0);
    planner.ended(
      calls.map((call) => ({ call, outcome, ms: 1, retryAfterMs: 0 })),
      0,
    );
    return calls.flatMap(({ texts }) => texts.map(({ key }) => key)).join('');
  };
  const outcomes = ['lost', 'answered', 'lost', 'down', 'answered', 'answered'] as const;
  assert.deepEqual(outcomes.map(end), ['ab', '', 'a', '', '', 'b']);
});

test('a slow server gets one small call at a time', () => {
  const { steps } = new Simulation({ msPerCharacter: 0.0625 }).run(textsOf(500, 400), 3);
  assert.ok(steps.every((calls) => calls.length === 1 && calls.every(({ ms }) => ms < 300)));
});

test('a distant server that is fast gets four full calls at once', () => {
  const run = new Simulation({ latencyMs: 700, msPerCharacter: 0.001 }).run(textsOf(900, 400));
  const sizes = run.steps.at(-2)?.map(({ call }) => call.texts.length);
  assert.deepEqual(sizes, [40, 40, 40, 40]);
});
