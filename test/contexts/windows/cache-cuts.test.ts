/** Policies with `cache`: when they cut, and what they keep. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { listCuts, type CachePrices } from '../../../src/contexts/index.ts';
import { parsePut } from '../../../src/ingest/index.ts';
import {
  append,
  call,
  created,
  explained,
  MemoryRows,
  message,
  policy,
  put,
  result,
  text,
} from '../../support/contexts-fixture.ts';

const START = 1_700_000_000_000;
const TTL_MS = 300_000;
const said = (role: string, each = 50) => message(role, [text()], { each });

/** Keeps 4,000 tokens of 16,000. */
function context(change: Partial<CachePrices> = {}): MemoryRows {
  const cache = { name: '', write: 1.25, read: 0.1, ttlSeconds: 300, stepTokens: 0, ...change };
  const savings = { cache, resultTokensMax: 0, mask: false, keepTools: [] };
  const chosen = policy({ limit: 10_000, targetRatio: 0.25, savings });
  return created({ tokenBudget: 16_000, triggerRatio: 1, policy: chosen });
}

function talk(rows: MemoryRows, turns: number, each = 50): MemoryRows {
  for (let i = 0; i < turns; i++) {
    for (const role of ['user', 'assistant']) rows.run(append([said(role, each)]));
  }
  return rows;
}

function cutsOf(rows: MemoryRows): [kind: string, before: number, after: number][] {
  const { cuts } = listCuts(rows, 'c', { fromVersion: 0, limit: 100 }) ?? assert.fail();
  return cuts.map(({ kind, before, tokensAfter }) => [kind, before.tokens, tokensAfter]);
}

it('cuts once the growth costs more than a cut', () => {
  // Half a cycle is √(4000 · 11.5 / 200) = 15.2 calls, and 11.5 · 3900 / (15.2 + 1) = 2774.
  assert.deepEqual(cutsOf(talk(context(), 75)), [['cache_cost', 6850, 4000]]);
  const dearerReads = context({ write: 1, read: 0.5 });
  assert.deepEqual(cutsOf(talk(dearerReads, 55)), [['cache_cost', 4750, 4000]]);
});

it('prices writes twice after marks for one hour, but only for the preset of Anthropic', () => {
  for (const [name, write] of Object.entries({ anthropic: 2, openai: 1.25, '': 1.25 })) {
    const marked = context({ name });
    marked.run({ type: 'cache_marks', context: 'c', isHour: true });
    assert.deepEqual(cutsOf(talk(marked, 90)), cutsOf(talk(context({ write }), 90)), name);
  }
});

it('assumes one hour after marks for one hour, unless the provider takes no lifetime', () => {
  for (const [name, ms] of Object.entries({
    anthropic: 3_600_000,
    '': 3_600_000,
    openai: TTL_MS,
  })) {
    const rows = talk(context({ name }), 45);
    rows.run({ type: 'cache_marks', context: 'c', isHour: true });
    const cuts = [ms, ms + 1].map((later) => rows.run(append([said('user')]), START + later));
    assert.deepEqual(
      cuts.map(({ header }) => header?.cutCount),
      [0, 1],
      name,
    );
  }
});

it('knows the prices of the presets, and takes those that are given', () => {
  const table = [
    ['anthropic', 1.25, 0.05, 300, 0],
    ['openai', 1.25, 0.1, 1800, 272_000],
    ['gemini', 1, 0.1, 300, 200_000],
    ['', 2, 0.5, 60, 100_000],
  ] as const;
  for (const [name, write, read, ttlSeconds, stepTokens] of table) {
    const cache = name || { write, read, ttl_seconds: ttlSeconds, step_tokens: stepTokens };
    const body = JSON.stringify({ policy: { strategy: 'last_n', config: { cache } } });
    const { savings } = parsePut(Buffer.from(body), { depthMax: 8 }).policy ?? {};
    assert.deepEqual(savings?.cache, { name, write, read, ttlSeconds, stepTokens });
  }
});

it('cuts with a large result or answer, which the cache does not hold yet', () => {
  const step = (answer: number, output: number): MemoryRows => {
    const rows = talk(context(), 40);
    rows.run(append([message('assistant', [call('c')], { each: answer })]));
    rows.run(append([message('tool', [result('c')], { each: output })]));
    return rows;
  };
  assert.deepEqual(cutsOf(step(50, 2450)), [['cache_cost', 6500, 4000]]);
  assert.deepEqual(cutsOf(step(2450, 50)), [['cache_cost', 6500, 4000]]);
  // The same size in messages that earlier calls have cached.
  assert.deepEqual(cutsOf(talk(context(), 65)), []);
});

it('keeps at least the target, and stays within budget and price step', () => {
  assert.deepEqual(cutsOf(talk(context({ read: 0.001 }), 12, 700)), [['last_n', 16_100, 4200]]);
  assert.deepEqual(cutsOf(talk(context({ stepTokens: 5000 }), 51)), [['last_n', 5050, 4000]]);
  assert.deepEqual(cutsOf(talk(context({ stepTokens: 4399 }), 51)), []);
  assert.deepEqual(cutsOf(talk(context({ stepTokens: 4400 }), 45)), [['last_n', 4450, 4000]]);
});

it('cuts at the first question after the cache has expired, and explains it', () => {
  const rows = talk(context(), 45);
  rows.run(append([said('user')]), START + TTL_MS);
  assert.deepEqual(cutsOf(rows), []);
  rows.run(put({ metadataText: Buffer.from('{"a":1}') }), START + TTL_MS + 1);
  rows.run(append([said('user')]), START + TTL_MS + 1);
  rows.run(append([said('user')]), START + TTL_MS + 2);
  assert.deepEqual(cutsOf(rows), [['cache_expired', 4600, 4000]]);
  const [first] = explained(rows).messages;
  assert.deepEqual([first?.rule, first?.at_version], ['cache_expired', 92]);
});

it('spares the cache that an answer after a pause has just written', () => {
  const rows = talk(context(), 45);
  rows.run(append([said('user'), said('assistant')]), START + 2 * TTL_MS);
  rows.run(append([said('user')]), START + 2 * TTL_MS + 1000);
  assert.deepEqual(cutsOf(rows), []);
});

it('cuts within one long turn, and keeps its task', () => {
  const rows = context();
  rows.run(append([said('system'), said('user')]));
  for (let i = 0; i < 200; i++) {
    rows.run(append([message('assistant', [call(`c${i}`)])]));
    rows.run(append([message('tool', [result(`c${i}`)], { each: 90 })]));
  }
  assert.deepEqual(new Set(cutsOf(rows).map(([kind]) => kind)), new Set(['cache_cost']));
  assert.match(rows.shown(), /^1,2,[23]\d\d,/);
});

it('counts the lifetime from the start of a call, unless the application called late', () => {
  const kindsAfter = (answeredMs: number, askedMs: number): string[] => {
    const rows = talk(context(), 42);
    rows.run(append([said('user')]), START);
    rows.run(append([said('assistant')]), START + answeredMs);
    rows.run(append([said('user')]), START + askedMs);
    return cutsOf(rows).map(([kind]) => kind);
  };
  assert.deepEqual(kindsAfter(TTL_MS / 2, TTL_MS), []);
  assert.deepEqual(kindsAfter(TTL_MS / 2, TTL_MS + 1), ['cache_expired']);
  assert.deepEqual(kindsAfter(2 * TTL_MS, 2.5 * TTL_MS), []);
});

it('follows the pace of the latest calls, however many slower ones came before', () => {
  const lastCutAfter = (slowTurns: number) =>
    cutsOf(talk(talk(context(), slowTurns, 5), 300, 200)).at(-1);
  assert.deepEqual(lastCutAfter(2000), lastCutAfter(0));
});
