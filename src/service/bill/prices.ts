/**
 * Prices of model calls: the operator's, else those bundled with genai-prices. The package only
 * finds a model, because its arithmetic takes a hundred times as long as reading a call.
 */
import type { calcPrice, ConditionalPrice, ModelInfo } from '@pydantic/genai-prices';
import { LruCache } from '../../base/lru-cache.ts';
import { DAY_MS } from '../../base/time.ts';
import type { OwnPrices, Rate, Rates } from '../../config/prices-file.ts';
import type { ModelCall } from '../../contexts/index.ts';

const MODELS_MAX = 10_000;
const WITH_PROVIDER = /^([^/:]+)[/:](.+)$/;
/** Ollama's tags, and OpenRouter's free variants: the table would take them for the maker's API. */
const TAG = /:(?:free|latest|[\d.]+[bm]\b.*)$/;
const HOUR_SECONDS = 3600;
/** Amounts are whole billionths of a dollar, so that no sum depends on the order of its parts. */
export const NANOS_PER_USD = 1e9;

interface Period {
  readonly covers: (ms: number) => boolean;
  readonly rates: Rates;
}

type PricedCall = Pick<ModelCall, 'usage' | 'stampMs' | 'ttlSeconds'>;

export class Prices {
  readonly #own: OwnPrices;
  readonly #calcPrice: typeof calcPrice;
  /** By model. The first period that covers a time applies. */
  readonly #periods = new LruCache<readonly Period[]>(MODELS_MAX, () => 1);

  private constructor(own: OwnPrices, calculate: typeof calcPrice) {
    this.#own = own;
    this.#calcPrice = calculate;
  }

  /** Loads the table, which has a megabyte. It is never updated over the network. */
  static async load(own: OwnPrices): Promise<Prices> {
    return new Prices(own, (await import('@pydantic/genai-prices')).calcPrice);
  }

  /** null if the model had no known price at that time. */
  ratesOf(model: string, ms: number): Rates | null {
    let periods = this.#periods.get(model);
    if (periods === undefined) this.#periods.keep(model, (periods = this.#find(model)));
    for (const { covers, rates } of periods) if (covers(ms)) return rates;
    return null;
  }

  /** Billionths of a dollar; null if the price is unknown. */
  nanosOf(model: string, { usage, stampMs, ttlSeconds }: PricedCall): number | null {
    const rates = this.ratesOf(model, stampMs);
    if (rates === null) return null;
    const { inputTokens: size, cachedTokens: cached, outputTokens: output } = usage;
    const written = usage.details?.cacheWriteTokens ?? 0;
    const { input_mtok: input, cache_read_mtok: read, cache_write_mtok: write } = rates;
    const hourWrite = ttlSeconds >= HOUR_SECONDS ? rates.cache_write_1h_mtok : undefined;
    const micros =
      (size - cached - written) * rateAt(input, size) +
      cached * rateAt(read ?? input, size) +
      written * rateAt(hourWrite ?? write ?? input, size) +
      output * rateAt(rates.output_mtok, size) +
      1000 * rateAt(rates.requests_kcount, size);
    return Math.round(micros * 1000);
  }

  #find(model: string): Period[] {
    const name = model.trim().toLowerCase();
    const listed = this.#listed(name);
    const names = [name, WITH_PROVIDER.exec(name)?.[2] ?? name];
    const patterns = [...this.#own.keys()]
      .filter((own) => own.endsWith('*') && names.some((each) => each.startsWith(own.slice(0, -1))))
      .toSorted((a, b) => b.length - a.length);
    const own = [...names, listed?.id.toLowerCase() ?? '', ...patterns]
      .flatMap((key) => this.#own.get(key)?.toReversed() ?? [])
      .map(({ sinceMs, rates }) => ({ covers: (ms: number) => ms >= sinceMs, rates }));
    return [...own, ...(listed === undefined ? [] : periodsOf(listed))];
  }

  /** Also reads `provider/model`, `provider:model`, and the names of Gemini's API and Bedrock. */
  #listed(name: string): ModelInfo | undefined {
    const find = (id: string, providerId?: string): ModelInfo | undefined =>
      this.#calcPrice({}, id, providerId === undefined ? {} : { providerId })?.model;
    const [, provider, rest = ''] = WITH_PROVIDER.exec(name) ?? [];
    const named = provider === undefined ? undefined : find(rest, provider);
    const isBedrock = /^[a-z-]+\.[a-z]/.test(name);
    const hosted = isBedrock ? find(name, 'aws') : undefined;
    const found = named ?? hosted ?? find(name.replace(/^models\//, ''));
    return found?.id.endsWith(TAG.exec(name)?.[0] ?? '') ? found : undefined;
  }
}

function rateAt(rate: Rate | undefined, inputTokens: number): number {
  if (typeof rate !== 'object') return rate ?? 0;
  let [start, price] = [-1, rate.base];
  for (const tier of rate.tiers) {
    if (inputTokens > tier.start && tier.start > start) ({ start, price } = tier);
  }
  return price;
}

/** In the table, the last period that covers a time applies, and else the first. */
function periodsOf({ prices }: ModelInfo): Period[] {
  const all: ConditionalPrice[] = Array.isArray(prices) ? prices : [{ prices }];
  const fallback = all.slice(0, 1).map((first): ConditionalPrice => ({ prices: first.prices }));
  return [...all.toReversed(), ...fallback].map(({ constraint, prices: rates }) => ({
    covers: coverOf(constraint),
    rates: rates as Rates,
  }));
}

function coverOf(constraint: ConditionalPrice['constraint']): Period['covers'] {
  if (constraint === undefined) return () => true;
  if (constraint.type === 'start_date') {
    const sinceMs = Date.parse(constraint.start_date);
    return (ms) => ms >= sinceMs;
  }
  const ofDay = (time: string): number => Date.parse(`1970-01-02T${time}`) % DAY_MS;
  const start = ofDay(constraint.start_time);
  const length = (ofDay(constraint.end_time) - start + DAY_MS) % DAY_MS;
  return (ms) => (ms - start + DAY_MS) % DAY_MS < length;
}
