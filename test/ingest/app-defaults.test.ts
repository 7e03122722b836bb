/** Who has set a context's settings after its writes, and what the others follow. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultsIn, parseApps } from '../../src/config/apps-file.ts';
import {
  decodeConfig,
  DEFAULT_CONFIG,
  DEFAULT_POLICY,
  encodeConfig,
  NO_BUDGET,
  settersOf,
  withSettings,
  type ContextConfig,
} from '../../src/contexts/index.ts';
import {
  firstSettings,
  forkedWithDefaults,
  settingsOf,
  settingsToStore,
  withAppDefaults,
} from '../../src/ingest/index.ts';
import { Following } from '../../src/service/app-settings.ts';

const fileOf = (apps: object) => defaultsIn(parseApps(apps, assert.fail));
const shop = (entry: object) => fileOf({ shop: { scope: 'all', ...entry } });
const DEFAULTS = fileOf({
  '*': { scope: 'all', ttl_seconds: 90 },
  shop: { ttl_seconds: 30, policy: { strategy: 'summary' }, token_budget: 16_000 },
  apart: { scope: 'url' },
  local: { ttl_seconds: 7, upstream: { url: 'http://127.0.0.1:1/v1' } },
});
const NONE = fileOf({});
const of = (app: string) => ({ metadata: { app } });
const lastN = (config: object) => ({ policy: { strategy: 'last_n', config } });

function stored(config: ContextConfig, change: Partial<ContextConfig>): ContextConfig {
  return decodeConfig(encodeConfig(withSettings(config, change))) ?? assert.fail();
}

function put(bodies: readonly Record<string, unknown>[], all = NONE, first?: ContextConfig) {
  let config = first ?? null;
  for (const body of bodies) {
    const change = withAppDefaults(settingsOf(body), config, all);
    config = stored(config ?? DEFAULT_CONFIG, settingsToStore(config, change));
  }
  return config ?? assert.fail();
}

function append(config: ContextConfig, all: typeof NONE | undefined): ContextConfig {
  const following = new Following();
  const isBehind = following.isBehind(config, all);
  const next = isBehind ? stored(config, Following.changeOf(config, all)) : config;
  assert.equal(following.isBehind(next, all), false, 'the next append has nothing to store');
  return next;
}

/** Budget, limit, strategy and retention. A chosen one has a `!`. */
function shown(config: ContextConfig): string {
  const { tokenBudget, limit, policy, ttlSeconds } = settersOf(config);
  const values = [
    config.tokenBudget,
    config.policy.limit,
    config.policy.strategy,
    config.ttlSeconds,
  ];
  const setters = [tokenBudget, limit, policy, ttlSeconds];
  return values.map((value, i) => `${value}${setters[i] === 'caller' ? '!' : ''}`).join(' ');
}

test('the default limit is 400 only with last_n and a budget that nobody gave', () => {
  const summary = { policy: { strategy: 'summary' } };
  const rows = [
    [[{}], '8000 400 last_n 0'],
    [[lastN({})], '8000 400 last_n! 0'],
    [[{ token_budget: 8000 }], '8000! 10000 last_n 0'],
    [[{}, { token_budget: 128_000 }], '128000! 10000 last_n 0'],
    [[{}, summary], '8000 10000 summary! 0'],
    [[summary, lastN({})], '8000 400 last_n! 0'],
    [[lastN({ cache: 'openai' })], '8000 10000 last_n! 0'],
    [[lastN({ limit: 400 }), { token_budget: 128_000 }], '128000! 400! last_n! 0'],
    [[lastN({ limit: 10_000 }), {}], '8000 10000! last_n! 0'],
    [[lastN({ limit: 50 }), lastN({})], '8000 400 last_n! 0'],
  ] as const;
  for (const [bodies, expected] of rows) assert.equal(shown(put(bodies)), expected);
});

test('a context follows the entry that its metadata names, except where its caller has chosen', () => {
  const own = { ttl_seconds: 30, token_budget: 8000, ...lastN({ limit: 400 }) };
  const rows = [
    [[{}], '8000 400 last_n 90'],
    [[of('unlisted')], '8000 400 last_n 90'],
    [[of('apart')], '8000 400 last_n 0'],
    [[of('shop')], '16000 10000 summary 30'],
    [[{}, of('shop'), { metadata: { title: 'T' } }], '16000 10000 summary 30'],
    [[of('shop'), of('other')], '8000 400 last_n 90'],
    [[{ ...of('shop'), ...own }, of('other')], '8000! 400! last_n! 30!'],
    [[{ ttl_seconds: null }, of('shop')], '16000 10000 summary 0!'],
    [[of('local'), of('shop')], '8000 400 last_n 7'],
  ] as const;
  for (const [bodies, expected] of rows) assert.equal(shown(put(bodies, DEFAULTS)), expected);
});

test('an append follows an entry that comes, changes and goes away', () => {
  let config = put([of('shop')]);
  for (const [all, expected] of [
    [shop({ token_budget: 8000 }), '8000 10000 last_n 0'],
    [shop({ token_budget: 500, ...lastN({ limit: 20 }) }), '500 20 last_n 0'],
    [
      shop({ policy: { strategy: 'summary', config: { cache: 'openai' } } }),
      '8000 10000 summary 0',
    ],
    [shop({ token_budget: 900, policy: { strategy: 'manual' } }), '900 10000 manual 0'],
    [undefined, '900 10000 manual 0'],
    [shop({ scope: 'url', token_budget: 5, ...lastN({}) }), '900 10000 manual 0'],
    [NONE, '8000 400 last_n 0'],
  ] as const) {
    config = append(config, all);
    assert.equal(shown(config), expected);
  }
});

test('an append lengthens or ends an expiry, but neither begins nor shortens one', () => {
  const expiring = put([of('shop')], shop({ ttl_seconds: 50 }));
  const ttlAfter = (config: ContextConfig, ttl_seconds: number | null) =>
    append(config, shop({ ttl_seconds })).ttlSeconds;
  assert.deepEqual(
    [10, 90, null].map((ttl) => ttlAfter(expiring, ttl)),
    [50, 90, 0],
  );
  assert.equal(ttlAfter(put([of('shop')]), 10), 0);
  assert.equal(put([{}], shop({ ttl_seconds: 10 }), expiring).ttlSeconds, 10);
});

test("a budget that an entry drops returns to the model's size, if that is known", () => {
  const fit = { model: 'm', size: 6000, learntAt: 0, budget: 4999 };
  const fitted = stored(put([of('shop')], shop({ token_budget: 900 })), { fit });
  const config = append(append(fitted, shop({ token_budget: 700 })), NONE);
  assert.deepEqual(
    [shown(config), settersOf(config).tokenBudget],
    ['4999 10000 last_n 0', 'model'],
  );
});

test("an entry's target_ratio follows trigger_ratio down, and back up in the same write", () => {
  const all = shop(lastN({ target_ratio: 0.8 }));
  const lowered = put([of('shop'), { trigger_ratio: 0.5 }], all);
  const raised = put([{ trigger_ratio: 0.9 }], all, lowered);
  assert.deepEqual([lowered.policy.targetRatio, raised.policy.targetRatio], [0.5, 0.8]);
});

test('a fork keeps the choices of its source', () => {
  const source = put([{ ...of('shop'), token_budget: 8000, ...lastN({ limit: 400 }) }]);
  assert.equal(shown(forkedWithDefaults(source, DEFAULTS)), '8000! 400! last_n! 30');
});

test('a copy keeps the setters that its body names, and they give it no right', () => {
  const set_by = { token_budget: 'model', limit: 'default', policy: 'app' };
  const body = { token_budget: 111_616, ...lastN({ limit: 10_000 }), set_by };
  assert.equal(shown(put([body])), '111616 10000 last_n 0');
  const summary = settingsOf({ policy: { strategy: 'summary' }, set_by });
  assert.throws(() => firstSettings(summary, { rights: ['write'] }), { code: 'forbidden' });
});

test('only a key that may write exempts a new context from a later retention', () => {
  const given = settingsOf({ ttl_seconds: null });
  const setters = ([['append'], ['write']] as const).map(
    (rights) => firstSettings(given, { rights }).setBy?.ttlSeconds,
  );
  assert.deepEqual(setters, ['default', 'caller']);
});

test('the values of settings that store no setters tell what was chosen', () => {
  const app = { name: 'shop', followsTtl: true, followsPolicy: true, hasUpstream: false };
  const policy = (change: object) => ({ policy: { ...DEFAULT_POLICY, ...change } });
  const summary = policy({ strategy: 'summary', limit: 50 });
  const fit = { model: 'm', size: 0, learntAt: 0, budget: 9000 };
  const rows: [Partial<ContextConfig>, string][] = [
    [{}, '8000 400 last_n 0'],
    [{ givenBudget: 8000 }, '8000! 10000 last_n 0'],
    [{ tokenBudget: 128_000 }, '128000! 10000 last_n 0'],
    [{ tokenBudget: 9000, givenBudget: NO_BUDGET, fit }, '9000 10000 last_n 0'],
    [policy({ limit: 10_000 }), '8000 10000! last_n 0'],
    [{ ...summary, ttlSeconds: 5 }, '8000 50! summary! 5!'],
    [{ ...summary, ttlSeconds: 5, app }, '8000 50 summary 5'],
    [{ app: { ...app, followsTtl: false } }, '8000 400 last_n 0!'],
  ];
  for (const [fields, expected] of rows) {
    assert.equal(shown(append({ ...DEFAULT_CONFIG, ...fields }, undefined)), expected);
  }
});

test('an older context takes the retention at its next change, unless it has another', () => {
  const after = (ttlSeconds: number) =>
    shown(put([{}], DEFAULTS, { ...DEFAULT_CONFIG, ttlSeconds }));
  assert.deepEqual([0, 90, 500].map(after), [
    '8000 400 last_n 90',
    '8000 400 last_n 90',
    '8000 400 last_n 500!',
  ]);
});

test('a scope is url or all', () => {
  assert.throws(() => parseApps({ a: { scope: 'any' } }, assert.fail), /scope must be url or all/);
});

test("a setting that a body marks as the default has the default's value", () => {
  const set_by = { token_budget: 'default', policy: 'default', ttl_seconds: 'default' };
  const body = { token_budget: 50_000, policy: { strategy: 'manual' }, ttl_seconds: 9, set_by };
  let config: ContextConfig | null = null;
  for (const time of ['creation', 'repetition']) {
    config = stored(config ?? DEFAULT_CONFIG, settingsToStore(config, settingsOf(body)));
    assert.equal(shown(config), '8000 400 last_n 0', time);
  }
});

test("a policy that a body marks as the entry's must fit the budget", () => {
  for (const config of [{ summary_tokens: 9000 }, { recall_tokens: 501 }]) {
    const policy = { strategy: 'summary', config };
    const body = { token_budget: 1000, policy, set_by: { policy: 'app' } };
    assert.throws(() => settingsToStore(null, settingsOf(body)), { code: 'invalid_request' });
    const ofEntry = put([of('shop'), { token_budget: 1000 }], shop({ policy }));
    assert.equal(shown(ofEntry), '1000! 10000 summary 0');
  }
});

const TRIAL = { scope: 'all', ttl_seconds: 600, token_budget: 900, ...lastN({ limit: 20 }) };

test('a context or a fork that moves to an application without an entry gets the defaults', () => {
  const all = fileOf({ trial: TRIAL, apart: { ttl_seconds: 50, token_budget: 70 } });
  const source = put([of('trial')], all);
  for (const app of ['paid', 'apart']) {
    const fork = forkedWithDefaults({ ...source, ...settingsOf(of(app)) } as ContextConfig, all);
    for (const moved of [put([of(app)], all, source), fork]) {
      assert.equal(shown(moved), '8000 400 last_n 0', app);
      assert.equal(shown(append(moved, all)), '8000 400 last_n 0', app);
      assert.equal(shown(put([of('trial')], all, moved)), '900 20 last_n 600', app);
    }
  }
  assert.equal(shown(put([{}, of('apart')], DEFAULTS)), '8000 400 last_n 0');
  const chosen = put([{ ttl_seconds: 77 }, of('paid')], all, source);
  assert.equal(shown(chosen), '8000 400 last_n 77!');
});

test("a label takes a context neither from an application's URL nor to another model server", () => {
  const upstream = { url: 'http://127.0.0.1:1/v1' };
  for (const apps of [
    { trial: { ...TRIAL, scope: 'url' } },
    { trial: { ...TRIAL, upstream } },
    { trial: TRIAL, paid: { upstream } },
  ]) {
    const source = put([of('trial')], fileOf({ trial: { ...apps.trial, scope: 'all' } }));
    const moved = put([of('paid')], fileOf(apps), source);
    assert.deepEqual([shown(moved), moved.app?.name], ['900 20 last_n 600', 'trial']);
  }
});
