/** The daily limit of an application, by the bill that the node has read. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ApiError } from '../../../src/base/errors.ts';
import { assertBelowDailyLimit } from '../../../src/http/routes/daily-limit.ts';

test('calls wait until midnight from the limit on; an unread bill stops only those that fail', async (t) => {
  t.mock.method(Date, 'now', () => Date.UTC(2026, 0, 5, 23));
  const request = { params: { app: 'shop' }, grant: { tenant: 'acme' } };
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
    const found = await assertBelowDailyLimit(request as never, deps as never).catch(
      ({ code, retryAfterSeconds }: ApiError) => `${code} ${retryAfterSeconds}`,
    );
    assert.equal(found, expected);
  }
});
