/** The settings that a call gives its context, without a server. The model leaves 4999 tokens for a window. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseApps } from '../../../src/config/apps-file.ts';
import { DEFAULT_CONFIG, NO_BUDGET } from '../../../src/contexts/index.ts';
import * as ingest from '../../../src/ingest/index.ts';
import type { ModelCall } from '../../../src/gateway/call.ts';
import { responses } from '../../../src/gateway/protocols/responses.ts';
import { settingsFor } from '../../../src/gateway/plan/settings.ts';
import type { ModelSizes } from '../../../src/models/model-sizes.ts';
import type { ContextInfo } from '../../../src/service/index.ts';

const SIZES = {
  of: async () => ({ tokens: 6000, source: 'listed', learntAt: 0 }),
} as unknown as ModelSizes;
const FIT = { model: 'm', size: 6000, learnt_at: null, budget: 4999, is_budget_set: false };
const SETTINGS = ['fit', 'model', 'policy', 'tokenBudget', 'triggerRatio'];
const PINNED = { pin_first_messages: true };

interface Request extends Partial<Pick<ModelCall, 'settings' | 'rights' | 'apps'>> {
  readonly fields?: object;
}

/** `stored` null: the context does not exist. */
function settingsOf(stored: Partial<ContextInfo> | null, { fields, ...more }: Request = {}) {
  const body = { fields: { model: 'm', ...fields } };
  const turn = {
    protocol: responses,
    body,
    headers: {},
    owner: {},
    settings: {},
    rights: ['write'],
    ...more,
  };
  const plain = {
    version: 1,
    config_revision: 0,
    last_seq: 1,
    model: 'm',
    token_budget: 1000,
    fixed_tokens: 0,
    metadata: {},
    people: { hasAuthors: false, merges: [], hadUser: false, asker: '' },
  };
  const info = stored && { ...plain, policy: { strategy: 'last_n' as const }, ...stored };
  return settingsFor(turn as unknown as ModelCall, info && withStored(info), SIZES);
}

/** Adds the stored form of these settings, which has no setters. */
function withStored(info: Omit<ContextInfo, 'settings'>): ContextInfo {
  const { policy = DEFAULT_CONFIG.policy } = ingest.settingsOf({ policy: info.policy });
  const followsModel = info.model_fit?.is_budget_set === false;
  const budget = {
    tokenBudget: info.token_budget,
    ...(followsModel && { givenBudget: NO_BUDGET }),
  };
  const limit = info.token_budget === 8000 && policy.strategy === 'last_n' ? 400 : policy.limit;
  return { ...info, settings: { ...DEFAULT_CONFIG, ...budget, policy: { ...policy, limit } } };
}

const lastN = (config: Record<string, unknown>) =>
  ({ policy: { strategy: 'last_n', config } }) as const;
const named = (strategy: string) => ({ settings: { policy: { strategy } } });
const UNSIZED = { model: null, token_budget: 8000, trigger_ratio: 0.7 };

// prettier-ignore
const CHANGES: [name: string, stored: Partial<ContextInfo>, request: Request, changed: string][] = [
  ['the same model', {}, {}, ''],
  ['the same budget and policy', lastN({ limit: 50 }), { settings: { token_budget: 1000, policy: { strategy: 'last_n' } } }, ''],
  ['another model', {}, { fields: { model: 'n' } }, 'model'],
  ['a name that no context can have', {}, { fields: { model: 'a b' } }, ''],
  ['another budget', {}, { settings: { token_budget: 2000 } }, 'tokenBudget'],
  ['a budget beyond the model', {}, { settings: { token_budget: 9000 } }, 'fit tokenBudget'],
  ['a fit that is stored', { token_budget: 4999, model_fit: FIT }, {}, ''],
  ['a stored fit and another policy', { token_budget: 4999, model_fit: FIT }, named('manual'), 'fit policy'],
  ['an outdated fit above a set budget', { model_fit: { ...FIT, budget: 500, is_budget_set: true } }, {}, 'fit'],
  ['no right to write', {}, { rights: [], fields: { model: 'n' }, settings: { token_budget: 2000 } }, ''],
  ['no right to write, and a small model', { token_budget: 9000 }, { rights: [] }, 'fit'],
  ['the first turn of a conversation', UNSIZED, {}, 'fit model policy tokenBudget triggerRatio'],
  ['the same without the right to write', UNSIZED, { rights: [] }, 'fit policy tokenBudget triggerRatio'],
  ['a conversation with a trigger', { ...UNSIZED, trigger_ratio: 0.5 }, {}, 'fit model tokenBudget'],
  ['a conversation with a model', { ...UNSIZED, model: 'm' }, {}, 'fit policy tokenBudget triggerRatio'],
  ['a conversation with a budget', { model: null }, {}, 'model'],
  ['a conversation with a policy', { ...UNSIZED, policy: { strategy: 'manual' } }, {}, 'fit model tokenBudget'],
  ['a stored recall', lastN({ recall_tokens: 200 }), {}, ''],
  ['the same recall', lastN({ recall_tokens: 200 }), { settings: { recall_tokens: 200 } }, ''],
  ['the end of a recall', lastN({ recall_tokens: 200 }), { settings: { recall_tokens: 0 } }, 'policy'],
  ['no recall where there is none', {}, { settings: { recall_tokens: 0 } }, ''],
];

for (const [name, stored, request, changed] of CHANGES) {
  test(`the settings that change for ${name}`, async () => {
    const { change } = await settingsOf(stored, request);
    assert.equal(
      change && SETTINGS.filter((setting) => setting in change).join(' '),
      changed || null,
    );
  });
}

test('a new context has a fit only if its model bounds its budget', async () => {
  const first = async (settings: ModelCall['settings']) => {
    const { create, budget, model } = await settingsOf(null, { settings });
    return [
      create?.tokenBudget,
      create?.fit?.budget,
      budget,
      create?.triggerRatio,
      create?.model,
      model,
    ];
  };
  assert.deepEqual(await first({}), [NO_BUDGET, 4999, 4999, 1, 'm', 'm']);
  assert.deepEqual(await first({ token_budget: 1000 }), [1000, undefined, 1000, 1, 'm', 'm']);
});

test('a call has the model and the budget that its context has afterwards', async () => {
  const request = { fields: { model: 'n' }, settings: { token_budget: 2000 } };
  assert.partialDeepStrictEqual(await settingsOf({}, request), { model: 'n', budget: 2000 });
  assert.partialDeepStrictEqual(await settingsOf({}, { ...request, rights: [] }), {
    model: 'm',
    budget: 1000,
  });
  assert.equal((await settingsOf({ model_fit: { ...FIT, budget: 1000 } })).budget, 4999);
});

test('another policy keeps the pin and the recall, but manual has no recall', async () => {
  const after = async (stored: Partial<ContextInfo>, request: Request) =>
    (await settingsOf(stored, request)).change?.policy;
  const told = async (strategy: string, config: Record<string, unknown>) =>
    after(
      { policy: { strategy: 'summary', config } },
      { settings: { policy: { strategy, config } as { strategy: string } } },
    );
  const recall = { recall_tokens: 200 };
  assert.deepEqual(
    await after(lastN(recall), named('skip_parts')),
    await told('skip_parts', recall),
  );
  assert.deepEqual(await after(lastN(recall), named('manual')), await told('manual', {}));
  const pinned = await after(lastN(PINNED), named('manual'));
  assert.notDeepEqual(pinned, await after({}, named('manual')));
  assert.deepEqual(await after(UNSIZED, named('manual')), pinned);
  const settings = { ...recall };
  assert.deepEqual(
    (await settingsOf(null, { settings })).create?.policy,
    await after(lastN(PINNED), { settings }),
  );
});

test('a request passes as it came only under a policy that shows messages as they are', async () => {
  const skipping = { policy: { strategy: 'skip_parts' } } as const;
  const all = await Promise.all([
    settingsOf({}),
    settingsOf(null),
    settingsOf(skipping, named('last_n')),
    settingsOf(skipping, { ...named('last_n'), rights: [] }),
    settingsOf({}, named('skip_parts')),
    settingsOf(null, named('skip_parts')),
    settingsOf({ policy: { strategy: 'skip_parts', config: { mask: true } } }),
    settingsOf(lastN({ max_result_tokens: 100 })),
  ]);
  assert.deepEqual(
    all.map(({ isTransparent }) => isTransparent),
    [true, true, true, false, false, false, false, false],
  );
});

test("an existing context and a new one take the entry's budget", async () => {
  const entries = parseApps({ '*': { scope: 'all', token_budget: 3000 } }, assert.fail);
  const apps = { of: () => entries.get('*') ?? assert.fail() };
  const stored = { token_budget: 4999, model_fit: FIT };
  const budgets = await Promise.all([settingsOf(stored, { apps }), settingsOf(null, { apps })]);
  assert.deepEqual(
    budgets.map(({ budget }) => budget),
    [3000, 3000],
  );
});
