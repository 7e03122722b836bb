/**
 * Prices of model calls: the upstream's charge, else the operator's price, else that bundled with
 * genai-prices. The package finds a model, and prices its rare units such as searches and audio.
 * Tokens are priced here, because its arithmetic takes many times as long as reading a call.
 */
import type { ConditionalPrice, ModelInfo, PriceVariant } from '@pydantic/genai-prices';
import { LruCache } from '../base/lru-cache.ts';
import { DAY_MS, HOUR_SECONDS } from '../base/time.ts';
import type { OwnPrices, Rate, Rates } from '../config/prices-file.ts';
import {
  chargeOf,
  isRefused,
  NANOS_PER_USD,
  type ModelCall,
  type Pass,
  type Usage,
} from '../contexts/index.ts';
import { extrasIn, HAS_EXTRAS, TIER, UNLISTED } from './extras.ts';
import { providerId } from './read-usage.ts';
import { isFinal, UNFINISHED } from './unfinished.ts';
import type { PricePackage, Units } from './usage-shape.ts';
import { costWithoutTokens } from './without-tokens.ts';

const MODELS_MAX = 10_000;
/** The unit of OpenAI's 12-hour cache writes, which `cache_write_tokens` includes. */
const TWELVE_HOURS = 'cache_write_12h_tokens';
const WITH_PROVIDER = /^([^/:]+)[/:](.+)$/;
/**
 * Ollama's tags and OpenRouter's `:free`. The table would price such a model as the maker's API.
 */
const TAG = /:(?:free|latest|[\d.]+[bm]\b.*)$/;
/**
 * Provider names that may only mean a protocol: programs reach other providers by these packages.
 */
const PROTOCOLS: readonly string[] = ['openai', 'anthropic'];
/** Servers that run on the user's own machines. The maker's price does not apply. */
const LOCAL = /^(?:ollama|llama[-_]?cpp|lm[-_]?studio|(?:hosted_)?vllm)/;
const TOKEN_RATE =
  /^(?:(?:input|output|cache_read|cache_write(?:_1h|_12h)?)_mtok|requests_kcount)$/;
/** The rates that an operator's price always has, either given or by default. */
const DEFAULT_RATE = /^(?:input|output|cache_read|cache_write(?:_1h|_5m)?)_mtok$/;
/** By extra, the table's models that charge it as ordinary tokens, and so list no rate for it. */
const AT_TOKEN_RATE: Readonly<Record<string, RegExp>> = {
  input_audio_tokens: /^gemini-(?!2\.5-flash-preview)/,
  output_audio_tokens: /-tts$/,
  output_image_tokens: /^gpt-image-/,
};

/** For daily limits, a model without a price counts as one of the dearest. */
export const CAUTIOUS_RATES = {
  input_mtok: 15,
  cache_read_mtok: 1.5,
  cache_write_mtok: 30,
  output_mtok: 75,
} as const;
/**
 * For daily limits: a pass with a tier or tool that has no rate counts as twice its known cost,
 * plus the fee of a search.
 */
const CAUTIOUS_EXTRA = { times: 2, micros: 10_000 } as const;

interface Period {
  readonly covers: (ms: number) => boolean;
  readonly rates: Rates;
}

/**
 * The prices of one product over time. In each list, the first period that covers a time applies.
 */
interface PriceList {
  /** The model's id in the table of genai-prices; '' if it is not listed. */
  readonly id: string;
  readonly own: readonly Period[];
  readonly listed: readonly Period[];
  /** Rates of the tier, which replace those of `listed`. */
  readonly ofTier: readonly Period[];
}

interface Tariff {
  readonly rates: Rates;
  /** Whether the rates include the price of an extra. */
  readonly covers: (extra: string) => boolean;
  /** Units that the table charges separately, and for which the operator gives no rate. */
  readonly unrated: readonly string[];
}

/** The thing that is priced. A field is '' if the report does not name it. */
interface Product {
  readonly model: string;
  readonly provider: string;
  readonly tier: string;
}

export type PricedCall = Pick<ModelCall, 'usage' | 'stampMs' | 'ttlSeconds'>;

export interface Cost {
  /** Billionths of a dollar. If a rate is missing, it is a cautious estimate for daily limits. */
  readonly nanos: number;
  /** No rate is missing. */
  readonly isWhole: boolean;
}

/** Loads genai-prices on demand, because its table has a megabyte. It is never updated online. */
export function loadPricePackage(): Promise<PricePackage> {
  return import('@pydantic/genai-prices');
}

export class Prices {
  readonly #own: OwnPrices;
  readonly #package: PricePackage;
  readonly #lists = new LruCache<PriceList>(MODELS_MAX);

  private constructor(own: OwnPrices, pricePackage: PricePackage) {
    this.#own = own;
    this.#package = pricePackage;
  }

  static async load(own: OwnPrices): Promise<Prices> {
    return new Prices(own, await loadPricePackage());
  }

  /** Returns a function that loads the prices at its first call. */
  static loader(own: OwnPrices): () => Promise<Prices> {
    let prices: Promise<Prices> | undefined;
    return () => (prices ??= Prices.load(own));
  }

  /** The cost of one call, as the API and the archive show it; null if it is unknown. */
  usdOf(model: string, call: PricedCall): number | null {
    if (isRefused(call.usage)) return 0;
    const nanos = isFinal(call.usage) ? this.nanosOf(model, call) : null;
    return nanos === null ? null : nanos / NANOS_PER_USD;
  }

  /** Billionths of a dollar for `count` such calls; null if the price is unknown. */
  nanosOf(model: string, call: PricedCall, count = 1): number | null {
    const { nanos, isWhole } = this.costOf(model, call, count);
    return isWhole ? nanos : null;
  }

  /** Whether the model has a price at that time, and every rate of it is 0. */
  isFree(model: string, provider: string, ms: number): boolean {
    const tariff = this.#tariffOf({ model, provider, tier: '' }, ms);
    return tariff !== null && areZero(tariff.rates);
  }

  /** The cost of `count` such calls. */
  costOf(model: string, { usage, stampMs, ttlSeconds }: PricedCall, count = 1): Cost {
    const charged = chargeOf(usage);
    if (charged !== undefined) return { nanos: charged * count, isWhole: true };
    const { provider = '', tier = '', passes = [] } = usage.details?.billing ?? {};
    let [micros, isWhole] = [0, true];
    for (const pass of passes.length > 0 ? passes : [null]) {
      const tariff = this.#tariffOf({ model: pass?.model || model, provider, tier }, stampMs);
      const cost = this.#costOfPass(tariff, unitsOf(usage, pass), { ttlSeconds, isPlain: !pass });
      micros += cost.micros;
      isWhole &&= cost.isWhole;
    }
    return { nanos: Math.round(micros * 1000 * count), isWhole };
  }

  /** `isPlain`: the call has only its own counts of tokens. */
  #costOfPass(
    tariff: Tariff | null,
    units: Units,
    { ttlSeconds, isPlain }: { ttlSeconds: number; isPlain: boolean },
  ): { micros: number; isWhole: boolean } {
    const applied = tariff ?? ownTariff(CAUTIOUS_RATES, '');
    const { rates } = applied;
    const other = costWithoutTokens(units, rates);
    if (other !== null) return areZero(rates) ? { micros: 0, isWhole: true } : other;
    const counts = withLifetime(units, ttlSeconds);
    const isRare = !isPlain && hasRareRate(rates, counts);
    const exact = isRare ? this.#packageMicros(rates, counts) : tokenMicros(rates, counts);
    const known = (exact ?? tokenMicros(rates, counts)) + twelveHourSurcharge(rates, counts);
    if (coversAll(applied, units, exact !== null))
      return { micros: known, isWhole: tariff !== null };
    return { micros: known * CAUTIOUS_EXTRA.times + CAUTIOUS_EXTRA.micros, isWhole: false };
  }

  /** The product's rates at the time `ms`; null if it had no known price then. */
  #tariffOf(product: Product, ms: number): Tariff | null {
    const key = `${product.provider}\n${product.tier}\n${product.model}`;
    let list = this.#lists.get(key);
    if (list === undefined) this.#lists.set(key, (list = this.#find(product)));
    const ratesIn = (periods: readonly Period[]) => periods.find(({ covers }) => covers(ms))?.rates;
    const [own, listed, ofTier] = [ratesIn(list.own), ratesIn(list.listed), ratesIn(list.ofTier)];
    if (own !== undefined) return ownTariff(own, list.id, listed);
    if (listed === undefined) return null;
    const rates = ofTier === undefined ? listed : { ...listed, ...ofTier };
    const covers = (extra: string): boolean =>
      extra === TIER ? ofTier !== undefined : hasRateFor(extra, rates, list.id);
    return { rates, covers, unrated: [] };
  }

  /** The cost in millionths of a dollar, by genai-prices. Null if that cannot apply the rates. */
  #packageMicros(given: Rates, units: Units): number | null {
    // Remove our own rates and units, because genai-prices warns of those that it does not know.
    const { cache_write_12h_mtok: _, characters_kcount: __, images_kcount: ___, ...rates } = given;
    const counts = { ...units };
    for (const flag of [HAS_EXTRAS, TIER, UNLISTED, UNFINISHED, TWELVE_HOURS]) delete counts[flag];
    const models = [{ id: 'm', match: { equals: 'm' }, prices: rates } as ModelInfo];
    const provider = { id: '', name: '', api_pattern: '', models };
    try {
      return (this.#package.calcPrice(counts, 'm', { provider })?.total_price ?? 0) * 1e6;
    } catch {
      // The counts contradict each other, or do not say how much of the audio was cached.
      return null;
    }
  }

  #find({ model, provider, tier }: Product): PriceList {
    const name = model.trim().toLowerCase();
    const { listed, isOwnModel } = this.#listed(name, provider);
    const bare = WITH_PROVIDER.exec(name)?.[2] ?? name;
    const names = [...(provider === '' ? [] : [`${provider}/${name}`]), name, bare];
    const patterns = [...this.#own.keys()]
      .filter((own) => own.endsWith('*') && names.some((each) => each.startsWith(own.slice(0, -1))))
      .toSorted((a, b) => b.length - a.length);
    const own = [...names, listed?.id.toLowerCase() ?? '', ...patterns]
      .flatMap((key) => this.#own.get(key)?.toReversed() ?? [])
      .map(({ sinceMs, rates }) => ({ covers: (ms: number) => ms >= sinceMs, rates }));
    const isOfTier = ({ when }: PriceVariant) => Object.values(when).every((is) => is === tier);
    const variants = isOwnModel ? (listed?.price_variants?.filter(isOfTier) ?? []) : [];
    const periods = listed ? periodsOf(listed) : [];
    return { id: listed?.id ?? '', own, listed: periods, ofTier: variants.map(periodOf) };
  }

  /**
   * Finds a model in the table, also as `provider/model`, `provider:model`, or by its name in
   * Gemini's API or Bedrock. `isOwnModel` is false if the provider resells the model, and so lacks
   * its maker's tiers.
   */
  #listed(name: string, provider: string): { listed?: ModelInfo; isOwnModel?: boolean } {
    if (LOCAL.test(provider)) return {};
    const isKnown =
      provider !== '' && this.#package.findProvider({ providerId: provider })?.id === provider;
    const mayBeAnother = !isKnown || PROTOCOLS.includes(provider);
    const found =
      (isKnown ? this.#findAt(provider, name) : null) ??
      (mayBeAnother ? this.#findByName(name) : null);
    if (found === null) return {};
    return { listed: found.model, isOwnModel: found.provider.models.includes(found.model) };
  }

  #findAt(provider: string, name: string) {
    const [, prefix, rest = ''] = WITH_PROVIDER.exec(name) ?? [];
    // Drop a prefix only if it names the provider itself: OpenRouter's ids begin with the maker's
    // name.
    const isPrefixed =
      prefix === 'models' || (prefix && providerId(this.#package, prefix) === provider);
    return this.#entry(name, provider) ?? (isPrefixed ? this.#entry(rest, provider) : null);
  }

  #findByName(name: string) {
    const [, prefix, rest = ''] = WITH_PROVIDER.exec(name) ?? [];
    const isBedrock = /^[a-z-]+\.[a-z]/.test(name);
    const found =
      (prefix === undefined ? null : this.#entry(rest, prefix)) ??
      (isBedrock ? this.#entry(name, 'aws') : null) ??
      this.#entry(name.replace(/^models\//, '')) ??
      // The package does not know these by their name alone.
      (name.startsWith('text-embedding-') ? this.#entry(name, 'openai') : null);
    return found?.model.id.endsWith(TAG.exec(name)?.[0] ?? '') ? found : null;
  }

  #entry(name: string, provider?: string) {
    return this.#package.calcPrice(
      {},
      name,
      provider === undefined ? {} : { providerId: provider },
    );
  }
}

/** Whether the tariff prices all these units. `isExact`: the extras' rates could be applied. */
function coversAll({ covers, unrated }: Tariff, units: Units, isExact: boolean): boolean {
  if (unrated.some((unit) => unit === 'requests' || units[unit])) return false;
  return !(HAS_EXTRAS in units) || (isExact && extrasIn(units).every(covers));
}

/**
 * The tariff of an operator's price. The table's rates fill no gaps in it, because the operator's
 * contract may differ there too.
 */
function ownTariff(rates: Rates, id: string, listed: Rates = {}): Tariff {
  if (areZero(rates)) return { rates, covers: () => true, unrated: [] };
  const lacking = Object.keys(listed).filter((rate) => !(rate in rates || DEFAULT_RATE.test(rate)));
  const covers = (extra: string): boolean =>
    extra === 'cache_write_1h_tokens' || hasRateFor(extra, rates, id);
  return { rates, covers, unrated: lacking.map(unitOf) };
}

/** Whether an extra unit has a price. `id` is the model's id in the table. */
function hasRateFor(extra: string, rates: Rates, id: string): boolean {
  return Object.keys(rates).map(unitOf).includes(extra) || AT_TOKEN_RATE[extra]?.test(id) === true;
}

function areZero(rates: Rates): boolean {
  return Object.values(rates).every((rate) =>
    typeof rate === 'object'
      ? rate.base === 0 && rate.tiers.every(({ price }) => price === 0)
      : rate === 0,
  );
}

/** Whether one of the units has a rate that only the package knows how to apply. */
function hasRareRate(rates: Rates, units: Units): boolean {
  const isCounted = (rate: string): boolean => rate.endsWith('_hours') || unitOf(rate) in units;
  return Object.keys(rates).some((rate) => !TOKEN_RATE.test(rate) && isCounted(rate));
}

function unitOf(rate: string): string {
  return rate
    .replace(/_mtok$/, '_tokens')
    .replace(/_kcount$/, '')
    .replace(/_kpages$/, '_pages')
    .replace(/_hours$/, '_seconds');
}

function tokenMicros(rates: Rates, units: Units): number {
  const { input_tokens: size = 0, output_tokens: output = 0 } = units;
  const { cache_read_tokens: cached = 0, cache_write_tokens: written = 0 } = units;
  const { cache_write_1h_tokens: hour = 0 } = units;
  const { input_mtok: input, cache_write_mtok: write = input } = rates;
  return (
    (size - cached - written) * rateAt(input, size) +
    cached * rateAt(rates.cache_read_mtok ?? input, size) +
    (written - hour) * rateAt(write, size) +
    hour * rateAt(rates.cache_write_1h_mtok ?? write, size) +
    output * rateAt(rates.output_mtok, size) +
    1000 * rateAt(rates.requests_kcount, size)
  );
}

/**
 * The extra cost of 12-hour cache writes. genai-prices has no such unit, so they were priced as
 * ordinary writes.
 */
function twelveHourSurcharge(rates: Rates, units: Units): number {
  const { input_mtok: input, cache_write_mtok: write = input } = rates;
  const size = units['input_tokens'] ?? 0;
  const more = rateAt(rates.cache_write_12h_mtok ?? write, size) - rateAt(write, size);
  return Math.min(units[TWELVE_HOURS] ?? 0, size) * more;
}

function rateAt(rate: Rate | undefined, inputTokens: number): number {
  if (typeof rate !== 'object') return rate ?? 0;
  let [start, price] = [-1, rate.base];
  for (const tier of rate.tiers) {
    if (inputTokens > tier.start && tier.start > start) ({ start, price } = tier);
  }
  return price;
}

/**
 * A listed model's price periods. In the table, the last that covers a time applies, else the
 * first.
 */
function periodsOf({ prices }: ModelInfo): Period[] {
  const all: ConditionalPrice[] = Array.isArray(prices) ? prices : [{ prices }];
  const fallback = all.slice(0, 1).map((first): ConditionalPrice => ({ prices: first.prices }));
  return [...all.toReversed(), ...fallback].map(periodOf);
}

function periodOf({ constraint, prices }: ConditionalPrice): Period {
  return { covers: coverOf(constraint), rates: prices as Rates };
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

/** Counts by the names of their rates. `pass` null: the call has only its own counts. */
function unitsOf(usage: Usage, pass: Pass | null): Units {
  const units: Record<string, number> = {};
  if (pass === null) {
    units['input_tokens'] = usage.inputTokens;
    units['output_tokens'] = usage.outputTokens;
    units['cache_read_tokens'] = usage.cachedTokens;
    units['cache_write_tokens'] = usage.details?.cacheWriteTokens ?? 0;
  } else for (const { name, count } of pass.units) units[name] = count;
  // The call's output may be the store's own count.
  if (UNFINISHED in units) units['output_tokens'] = usage.outputTokens;
  return units;
}

/** If the report does not tell the lifetime of its cache writes, the context's applies. */
function withLifetime(units: Units, ttlSeconds: number): Units {
  if (ttlSeconds < HOUR_SECONDS || TWELVE_HOURS in units) return units;
  return { cache_write_1h_tokens: units['cache_write_tokens'] ?? 0, ...units };
}
