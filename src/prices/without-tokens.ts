/** Calls that are charged by characters, images or seconds of audio, and not by tokens. */
import type { Rates } from '../config/prices-file.ts';
import type { Usage } from '../contexts/index.ts';
import { HAS_EXTRAS } from './extras.ts';
import { UNFINISHED } from './unfinished.ts';
import type { Units } from './usage-shape.ts';

/** `per`: the count that the rate is for. `cautious`: its dollars in a daily limit if none is listed. */
const UNITS = [
  { name: 'characters', rate: 'characters_kcount', per: 1000, cautious: 0.1 },
  { name: 'images', rate: 'images_kcount', per: 1000, cautious: 250 },
  { name: 'audio_seconds', rate: 'audio_hours', per: 3600, cautious: 1 },
] as const;

export interface Quantity {
  readonly unit: (typeof UNITS)[number]['name'];
  /** A whole number above 0. */
  readonly count: number;
  /** The count is a guess. A daily limit counts it, and the bill has the call as unmeasured. */
  readonly isEstimate?: boolean;
}

/** Gives a report without usage this quantity. */
export function withQuantity(report: Usage, { unit, count, isEstimate }: Quantity): Usage {
  const { details } = report;
  if (details?.billing === undefined) return report;
  const flags = [HAS_EXTRAS, ...(isEstimate ? [UNFINISHED] : [])];
  const units = [{ name: unit, count }, ...flags.map((name) => ({ name, count: 1 }))];
  const billing = { ...details.billing, passes: [{ model: '', units }] };
  return { ...report, details: { ...details, billing } };
}

/**
 * The cost of a pass in millionths of a dollar, which is the cautious one unless `isWhole`. Null
 * for a pass with tokens, or without such a unit.
 */
export function costWithoutTokens(units: Units, rates: Rates) {
  if (units['input_tokens'] || units['output_tokens']) return null;
  const unit = UNITS.find(({ name }) => units[name]);
  if (unit === undefined) return null;
  const [listed, perRequest] = [rates[unit.rate], rates.requests_kcount].map((rate) =>
    typeof rate === 'object' ? rate.base : rate,
  );
  const isListed = listed !== undefined || perRequest !== undefined;
  const rate = isListed ? (listed ?? 0) : unit.cautious;
  const usd = ((units[unit.name] ?? 0) * rate) / unit.per + (perRequest ?? 0) / 1000;
  return { micros: usd * 1e6, isWhole: isListed };
}
