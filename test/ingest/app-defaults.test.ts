/** Which settings an entry with the scope `all` adds to a client's write. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultsIn, parseApps } from '../../src/config/apps-file.ts';
import { withSettings, type ContextConfig } from '../../src/contexts/index.ts';
import { mergeSettings, settingsOf, withAppDefaults } from '../../src/ingest/index.ts';

const FILE = {
  '*': { scope: 'all', ttl_seconds: 90 },
  shop: { ttl_seconds: 30, policy: { strategy: 'summary' }, token_budget: 16_000 },
  apart: { scope: 'url' },
  local: { ttl_seconds: 7, upstream: { url: 'http://127.0.0.1:1/v1' } },
};
const DEFAULTS = defaultsIn(parseApps(FILE, assert.fail));
const of = (app: string) => ({ metadata: { app } });

function after(bodies: readonly Record<string, unknown>[], first: ContextConfig | null = null) {
  let config = first;
  for (const body of bodies) {
    const change = withAppDefaults(settingsOf(body), config, DEFAULTS);
    config = config === null ? mergeSettings(null, change) : withSettings(config, change);
  }
  return `${config?.ttlSeconds} ${config?.policy.strategy} ${config?.tokenBudget}`;
}

test('a context follows the entry that its metadata names, except where its client has chosen', () => {
  const own = { ttl_seconds: 5, policy: { strategy: 'manual' }, token_budget: 99 };
  const rows = [
    [[{}], '90 last_n 8000'],
    [[of('unlisted')], '90 last_n 8000'],
    [[of('apart')], '0 last_n 8000'],
    [[of('shop')], '30 summary 16000'],
    [[{}, of('shop'), { metadata: { title: 'T' } }], '30 summary 8000'],
    [[{ ...of('shop'), ...own }, {}], '5 manual 99'],
    [[{ ttl_seconds: null }, of('shop')], '0 summary 8000'],
    [[of('local'), of('shop')], '7 last_n 8000'],
  ] as const;
  for (const [bodies, expected] of rows) assert.equal(after(bodies), expected);
});

test('an older context takes the retention at its next change, unless it has its own', () => {
  const older = (fields: object) => mergeSettings(null, settingsOf({ ...fields }));
  assert.equal(after([{}], older({})), '90 last_n 8000');
  assert.equal(after([{}], older({ ttl_seconds: 500 })), '500 last_n 8000');
});

test('a scope is url or all', () => {
  assert.throws(() => parseApps({ a: { scope: 'any' } }, assert.fail), /scope must be url or all/);
  assert.equal(defaultsIn(parseApps({ a: { ttl_seconds: 1 } }, assert.fail)), undefined);
});
