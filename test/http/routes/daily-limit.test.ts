/** The daily limit of an application, by the bill that the node has read. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ApiError } from '../../../src/base/errors.ts';
import { parsePrices } from '../../../src/config/prices-file.ts';
import { assertBelowDailyLimit } from '../../../src/http/routes/daily-limit.ts';
import { Prices } from '../../../src/prices/index.ts';

test('calls wait until midnight from the limit on; an unread bill stops only those that fail', async (t) => {
  t.mock.method(Date, 'now', () => Date.UTC(2026, 0, 5, 23));
  const call = { tenant: 'acme' };
  const rows = [
    [4.99, 'fail', undefined],
    [5, 'answer', 'rate_limited 3600'],
    [null, 'answer', undefined],
    [null, 'fail', 'timeout 1'],
  ] as const;
  for (const [usd, ifStoreFails, expected] of rows) {
    const usdToday = async (tenant: string, app: string) =>
      `${tenant}/${app}` === 'acme/shop' ? usd : 0;
    const deps = {
      apps: { of: () => ({ maxUsdPerDay: 5, ifStoreFails }) },
      dailySpend: { usdToday },
    };
    const found = await assertBelowDailyLimit(call as never, 'shop', deps as never).catch(
      ({ code, retryAfterSeconds }: ApiError) => `${code} ${retryAfterSeconds}`,
    );
    assert.equal(found, expected);
  }
});

test('a call that is known to be free passes a reached limit and an unread bill', async () => {
  const free = { input_mtok: 0, output_mtok: 0 };
  const own = parsePrices({
    'house/*': free,
    long: { ...free, input_mtok: { base: 0, tiers: [{ start: 1000, price: 1 }] } },
    voice: { ...free, output_audio_mtok: 1 },
    trial: [free, { ...free, start_date: '2020-01-01', output_mtok: 1 }],
  });
  const bill = await Prices.load(own);
  const rows = [
    ['house', { model: 'any' }, true],
    ['openrouter', { model: 'deepseek/deepseek-r1:free' }, true],
    ['house', { model: 'any', models: ['gpt-4o'] }, false],
    ['house', {}, false],
    ...['any', 'gpt-4o', 'whisper-1', 'long', 'voice', 'trial'].map(
      (model) => ['openai', { model }, false] as const,
    ),
  ] as const;
  for (const [provider, fields, expected] of rows) {
    for (const usd of [5, null]) {
      const deps = {
        apps: { of: () => ({ maxUsdPerDay: 5, ifStoreFails: 'fail' }) },
        dailySpend: { usdToday: async () => usd },
        gateway: { providerOf: async () => provider },
        bill,
      };
      const checked = assertBelowDailyLimit({ body: { fields } } as never, 'shop', deps as never);
      await (expected ? checked : assert.rejects(checked, /daily/, JSON.stringify(fields)));
    }
  }
});
