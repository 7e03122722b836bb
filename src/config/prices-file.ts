/** The operator's prices: the format of FASTPACA_PRICES_FILE. */
import { readFile } from 'node:fs/promises';
import { messageOf, StartError } from '../base/errors.ts';
import { isObject } from '../base/json.ts';
import { decodeText } from './text-files.ts';
import { parseTime } from '../base/time.ts';

/** Dollars for a million tokens. A tier applies to calls with more than `start` input tokens. */
export type Rate =
  | number
  | {
      readonly base: number;
      readonly tiers: readonly { readonly start: number; readonly price: number }[];
    };

const RATES = [
  'input_mtok',
  'output_mtok',
  'cache_read_mtok',
  'cache_write_mtok',
  'cache_write_1h_mtok',
  'cache_write_12h_mtok',
  'input_audio_mtok',
  'output_audio_mtok',
  'cache_audio_read_mtok',
  'input_image_mtok',
  'output_image_mtok',
  'web_searches_kcount',
  'storage_searches_kcount',
  'requests_kcount',
  'characters_kcount',
  'images_kcount',
  'audio_hours',
] as const;
const RATE_MAX = 1_000_000;

/** The names are those of genai-prices, which lacks the 12-hour cache, characters and images. */
export type Rates = { readonly [Name in (typeof RATES)[number]]?: Rate };

export interface DatedRates {
  readonly sinceMs: number;
  readonly rates: Rates;
}

/** By the model's name in lower case, which may end in `*`. Each list begins with the oldest. */
export type OwnPrices = ReadonlyMap<string, readonly DatedRates[]>;

/** Empty without a file. Throws StartError. */
export async function readPricesFile(path: string | null): Promise<OwnPrices> {
  if (path === null) return new Map();
  try {
    return parsePrices(JSON.parse(decodeText(await readFile(path))));
  } catch (error) {
    const problem = error instanceof SyntaxError ? 'it is no JSON: ' : '';
    throw new StartError(`FASTPACA_PRICES_FILE (${path}): ${problem}${messageOf(error)}`);
  }
}

export function parsePrices(file: unknown): OwnPrices {
  if (!isObject(file)) {
    throw new Error('it must be an object such as {"my-model":{"input_mtok":1,"output_mtok":4}}');
  }
  const prices = new Map<string, DatedRates[]>();
  for (const [given, value] of Object.entries(file)) {
    const [name, place] = [given.trim().toLowerCase(), JSON.stringify(given)];
    if (name === '' || name.slice(0, -1).includes('*')) {
      throw new Error(`${place} must be the name of a model, or its start followed by *`);
    }
    if (prices.has(name)) throw new Error(`${place} is listed twice; case is ignored`);
    const periods = Array.isArray(value)
      ? value.map((period, i) => parsePeriod(period, `${place}[${i}]`))
      : [parsePeriod(value, place)];
    if (periods.length === 0) throw new Error(`${place} has no prices`);
    if (new Set(periods.map(({ sinceMs }) => sinceMs)).size < periods.length) {
      throw new Error(`${place} has two prices for one time: give each its own start_date`);
    }
    prices.set(
      name,
      periods.toSorted((a, b) => a.sinceMs - b.sinceMs),
    );
  }
  return prices;
}

function parsePeriod(value: unknown, place: string): DatedRates {
  const { start_date: date, ...given } = fieldsOf(value, [...RATES, 'start_date'], place);
  const sinceMs = date === undefined ? -Infinity : typeof date === 'string' && parseTime(date);
  if (typeof sinceMs !== 'number') {
    throw new Error(`${place}.start_date is ${JSON.stringify(date)}: write a day as 2026-01-05`);
  }
  const missing = RATES.slice(0, 2).find((name) => !(name in given));
  if (missing !== undefined) throw new Error(`${place} lacks ${missing}; 0 means free`);
  const rates = Object.entries(given).map(([name, rate]) => [
    name,
    parseRate(rate, `${place}.${name}`),
  ]);
  return { sinceMs, rates: Object.fromEntries(rates) };
}

function parseRate(value: unknown, place: string): Rate {
  if (!isObject(value)) return dollars(value, place);
  const { base, tiers } = fieldsOf(value, ['base', 'tiers'], place);
  if (!Array.isArray(tiers)) {
    throw new Error(`${place}.tiers must be a list such as [{"start":200000,"price":4}]`);
  }
  const steps = tiers.map((tier, i) => {
    const { start, price } = fieldsOf(tier, ['start', 'price'], `${place}.tiers[${i}]`);
    if (typeof start !== 'number' || !Number.isSafeInteger(start) || start < 0) {
      throw new Error(`${place}.tiers[${i}].start must be a whole number of input tokens`);
    }
    return { start, price: dollars(price, `${place}.tiers[${i}].price`) };
  });
  return { base: dollars(base, `${place}.base`), tiers: steps };
}

function dollars(value: unknown, place: string): number {
  if (typeof value === 'number' && value >= 0 && value <= RATE_MAX) return value;
  let unit = 'a million tokens';
  if (place.includes('_kcount')) unit = 'a thousand uses';
  if (place.includes('_hours')) unit = 'an hour';
  throw new Error(
    `${place} is ${JSON.stringify(value) ?? 'missing'}: it must be the dollars for ${unit}, a number from 0 to ${RATE_MAX}`,
  );
}

function fieldsOf(value: unknown, names: readonly string[], place: string) {
  if (!isObject(value)) throw new Error(`${place} must be an object with ${names.join(', ')}`);
  const unknown = Object.keys(value).find((name) => !names.includes(name));
  if (unknown === undefined) return value;
  throw new Error(`${place} has the unknown field "${unknown}"; known are ${names.join(', ')}`);
}
