/** Refuses the paid calls of a tenant or an application whose bill has reached `max_usd_per_day`. */
import { ApiError, DAILY_LIMIT } from '../../base/errors.ts';
import { DAY_MS } from '../../base/time.ts';
import { scopesOf, type LimitScope } from '../../catalog/index.ts';
import { limitsOf } from '../../config/access-settings.ts';
import type { Call } from '../../gateway/index.ts';
import { CAUTIOUS_RATES, nameIn } from '../../prices/index.ts';
import type { ApiRouteDeps } from '../operation.ts';

/** The longest wait for a reading of the bill, by `if_store_fails`. */
const WAIT_MS = { answer: 280, fail: 3000 } as const;

type Settings = Pick<ApiRouteDeps, 'apps' | 'config'>;

/** A limit that holds a call up. `unknown`: this node has not read its bill yet. */
interface Obstacle {
  readonly scope: LimitScope;
  readonly state: 'reached' | 'unknown';
}

/** The daily limit of a tenant or an application; undefined if it has none. */
export function maxUsdPerDay({ tenant, app }: LimitScope, deps: Settings): number | undefined {
  if (app !== undefined) return deps.apps.of(app).maxUsdPerDay;
  return tenant === '' ? undefined : limitsOf(deps.config.tenantLimits, tenant).max_usd_per_day;
}

/**
 * The limit that the payer's tenant or application has reached; null if there is none. Both the
 * refusal of a call and GET /v1/apps use it.
 */
export async function dailyLimitOf(
  { tenant, app }: LimitScope,
  deps: Settings & Pick<ApiRouteDeps, 'dailySpend'>,
): Promise<Obstacle | null> {
  const { dailySpend } = deps;
  const limits = scopesOf({ tenant, app }).flatMap((scope) => {
    const max = maxUsdPerDay(scope, deps);
    return max === undefined ? [] : { scope, max };
  });
  if (limits.length === 0 || dailySpend === undefined) return null;
  const waitMs = WAIT_MS[ifStoreFails(app, deps)];
  const usds = await Promise.all(limits.map(({ scope }) => dailySpend.usdToday(scope, waitMs)));
  const reached = limits.find(({ max }, i) => (usds[i] ?? 0) >= max);
  if (reached !== undefined) return { scope: reached.scope, state: 'reached' };
  const unread = limits[usds.indexOf(null)];
  return unread === undefined ? null : { scope: unread.scope, state: 'unknown' };
}

/** Throws ApiError: rate_limited, timeout. */
export async function assertBelowDailyLimit(
  call: Call,
  app: string | undefined,
  deps: ApiRouteDeps,
): Promise<void> {
  const obstacle = await dailyLimitOf({ tenant: call.tenant, app }, deps);
  if (obstacle === null || (await isFree(call, deps))) return;
  const { scope, state } = obstacle;
  const who = scope.app === undefined ? `The tenant ${scope.tenant}` : `The application ${app}`;
  if (state === 'reached') {
    const advice = priceAdvice(deps.dailySpend?.unpricedToday(scope) ?? []);
    // The caller may lack the right to read the bill, so the message has no amount.
    throw new ApiError(
      'rate_limited',
      `${who} has reached its daily spending limit. Wait until 00:00 UTC, or ask an operator to raise max_usd_per_day.${advice}`,
      { limit: DAILY_LIMIT },
      Math.ceil((DAY_MS - (Date.now() % DAY_MS)) / 1000),
    );
  }
  if (ifStoreFails(app, deps) === 'fail') {
    throw new ApiError(
      'timeout',
      `${who} has a daily limit, and this node has not read its bill yet. Retry.`,
      { outcome: 'not_applied' },
    );
  }
}

function ifStoreFails(app: string | undefined, { apps }: Settings): keyof typeof WAIT_MS {
  return app === undefined ? 'fail' : apps.of(app).ifStoreFails;
}

function priceAdvice(models: readonly string[]): string {
  const [first] = models;
  if (first === undefined) return '';
  const { input_mtok: input, output_mtok: output } = CAUTIOUS_RATES;
  const entry = JSON.stringify({ [first]: { input_mtok: 0, output_mtok: 0 } });
  return ` Calls of ${models.join(', ')} have no price, so they count at a cautious one: for an unknown model, $${input} per million input tokens and $${output} for output. Speech, images and transcripts have cautious prices too. Set the price in FASTPACA_PRICES_FILE, such as ${entry} for a free model.`;
}

async function isFree(call: Call, { bill, gateway }: ApiRouteDeps): Promise<boolean> {
  const { model, models: fallbacks } = call.body?.fields ?? {};
  // OpenRouter may answer with any of `models`.
  if (typeof model !== 'string' || fallbacks != null || !gateway) return false;
  return bill.isFree(nameIn(model), await gateway.providerOf(call), Date.now());
}
