/** Refuses the paid calls of an application whose bill has reached `max_usd_per_day`. */
import { ApiError, DAILY_LIMIT } from '../../base/errors.ts';
import { DAY_MS } from '../../base/time.ts';
import type { Call } from '../../gateway/index.ts';
import { nameIn } from '../../prices/index.ts';
import type { ApiRouteDeps } from '../operation.ts';

/** The longest wait for a reading of the bill, by `if_store_fails`. */
const WAIT_MS = { answer: 280, fail: 3000 } as const;

/**
 * The one rule for the refusal and for GET /v1/apps. `unknown`: this node has not read the bill yet.
 * Null without a limit.
 */
export async function dailyLimitOf(
  { tenant, app }: { readonly tenant: string; readonly app: string },
  { apps, dailySpend }: Pick<ApiRouteDeps, 'apps' | 'dailySpend'>,
): Promise<'reached' | 'below' | 'unknown' | null> {
  const { maxUsdPerDay: max, ifStoreFails } = apps.of(app);
  if (max === undefined || dailySpend === undefined) return null;
  const usd = await dailySpend.usdToday(tenant, app, WAIT_MS[ifStoreFails]);
  if ((usd ?? 0) >= max) return 'reached';
  return usd === null ? 'unknown' : 'below';
}

/** Throws ApiError: rate_limited, timeout. */
export async function assertBelowDailyLimit(
  call: Call,
  appName: string | undefined,
  deps: ApiRouteDeps,
): Promise<void> {
  if (appName === undefined) return;
  const limit = await dailyLimitOf({ tenant: call.tenant, app: appName }, deps);
  if (limit === null || limit === 'below' || (await isFree(call, deps))) return;
  if (limit === 'reached') {
    // The caller may lack the right to read the bill, so the message has no amount.
    throw new ApiError(
      'rate_limited',
      `The application ${appName} has reached its daily spending limit. Wait until 00:00 UTC, or ask an operator to raise max_usd_per_day.`,
      { limit: DAILY_LIMIT },
      Math.ceil((DAY_MS - (Date.now() % DAY_MS)) / 1000),
    );
  }
  if (deps.apps.of(appName).ifStoreFails === 'fail') {
    throw new ApiError(
      'timeout',
      `The application ${appName} has a daily limit, and this node has not read its bill yet. Retry.`,
      { outcome: 'not_applied' },
    );
  }
}

async function isFree(call: Call, { bill, gateway }: ApiRouteDeps): Promise<boolean> {
  const { model, models: fallbacks } = call.body?.fields ?? {};
  // OpenRouter may answer with any of `models`.
  if (typeof model !== 'string' || fallbacks != null || !gateway) return false;
  return bill.isFree(nameIn(model), await gateway.providerOf(call), Date.now());
}
