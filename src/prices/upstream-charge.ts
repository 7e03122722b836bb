/** Reader of the amount that an upstream says it has charged for a call. */
import { isObject, type JsonObject } from '../base/json.ts';
import { NANOS_PER_USD } from '../contexts/index.ts';

/** xAI's unit. */
const TICKS_PER_USD = 1e10;
/** A larger amount is a fault of the server. */
const USD_MAX = 100_000;

/** Billionths of a dollar; undefined unless the usage object names an amount in dollars. */
export function readCharge(usage: JsonObject): number | undefined {
  const usd = dollarsIn(usage);
  return usd === null || usd > USD_MAX ? undefined : Math.round(usd * NANOS_PER_USD);
}

function dollarsIn(usage: JsonObject): number | null {
  const { cost, cost_in_usd_ticks: ticks, cost_details: details } = usage;
  if (isAmount(ticks)) return ticks / TICKS_PER_USD;
  // Perplexity itemises its cost.
  const total = isObject(cost) ? cost['total_cost'] : cost;
  const currency = (isObject(cost) ? cost : usage)['currency'] ?? 'USD';
  if (!isAmount(total) || (currency !== 'USD' && currency !== 'usd')) return null;
  if (usage['is_byok'] !== true) return total;
  // With the customer's own key, OpenRouter's cost is only its fee. The provider charges the rest.
  const rest = isObject(details) ? details['upstream_inference_cost'] : null;
  return isAmount(rest) ? total + rest : null;
}

function isAmount(value: unknown): value is number {
  return typeof value === 'number' && value >= 0;
}
