/**
 * Times as programs, databases and spreadsheets write them. Date.parse would guess the order of
 * day and month, and use the zone of the machine.
 */
import { isFilled, isJson, quoted } from './fields.ts';
import { Refusal, type Reading } from './format.ts';

const MONTHS = [
  'january',
  'february',
  'march',
  'april',
  'may',
  'june',
  'july',
  'august',
  'september',
  'october',
  'november',
  'december',
];
const TEXT_CHARACTERS_MAX = 100;
/** Seconds from 1973 to 2286. The same span in smaller units does not overlap it. */
const EPOCH = { min: 1e8, max: 1e10 };
const UNITS_PER_SECOND = [1, 1e3, 1e6, 1e9];
/** Empty cells of databases and pandas, and the zero values of MySQL, Go and .NET. */
const NO_TIME = /^(|0|null|nat|\\n|0000-00-00.*|0001-01-01.*)$/;
const CLOCK = /(?:t|,? (?:at )?)(\d\d?):(\d\d)(?::(\d\d(?:[.,]\d+)?))? ?(?:([ap])\.?m\.?)? ?(.*)$/;
const ZONE = /^(?:z|utc|gmt)? ?(?:([+-])([01]?\d)(?::?([0-5]\d))?)?(?: utc| \(.*\)|\[.*\])?$/;

type Day = readonly [year: number, month: number, day: number];

/** Milliseconds since 1970; undefined for an empty value. Throws Refusal. */
export function readTime(value: unknown, reading: Reading): number | undefined {
  if (!isFilled(value) || reading.options.dates === 'ignore') return undefined;
  const text = textOf(value).trim().toLowerCase().replace(/\s+/g, ' ');
  if (NO_TIME.test(text)) return undefined;
  const time =
    text.length > TEXT_CHARACTERS_MAX ? NaN : (epochTime(text) ?? calendarTime(text, reading));
  if (time >= 0 && time < EPOCH.max * 1000) return time;
  throw new Refusal(
    `cannot read the time ${quoted(value)}. ` +
      'Write it like 2025-03-14T09:30:00Z, or pass --dates ignore.',
  );
}

/** Unwraps the times of MongoDB and Firestore. */
function textOf(value: unknown): string {
  if (!isJson(value)) return Array.isArray(value) ? '?' : String(value);
  const seconds = value['_seconds'] ?? value['seconds'];
  const nanos = value['_nanoseconds'] ?? value['nanoseconds'];
  if (typeof seconds === 'number') {
    return String(seconds + (typeof nanos === 'number' ? nanos / 1e9 : 0));
  }
  return textOf(value['$date'] ?? value['$numberLong'] ?? '?');
}

function epochTime(text: string): number | undefined {
  // Three separators or more can only group thousands.
  const grouped = /^\d{1,3}([,. '’])\d{3}(?:\1\d{3}){2,}/.exec(text)?.[1];
  const digits = grouped === undefined ? text : text.replaceAll(grouped, '');
  const [, plain, dotNet] =
    /^\+?(\d+(?:[.,]\d+)?)$|^\/date\((\d+)(?:[+-]\d{4})?\)\/$/.exec(digits) ?? [];
  const count = Number((plain ?? dotNet)?.replace(',', '.'));
  // Twelve digits may also be a date with hour and minute.
  if (/^20\d{10}$/.test(digits)) return undefined;
  const unit = UNITS_PER_SECOND.find(
    (each) => count / each >= EPOCH.min && count / each < EPOCH.max,
  );
  return unit === undefined ? undefined : Math.round(count * (1e6 / unit)) / 1000;
}

/** NaN if it is no time. */
function calendarTime(given: string, reading: Reading): number {
  const text = given.replace(/^(\d{8})t?(\d\d)(\d\d)(\d\d)/, '$1t$2:$3:$4');
  const clock = CLOCK.exec(text);
  const [, hours = '0', minutes = '0', seconds = '0', half, zone = ''] = clock ?? [];
  const offset = ZONE.exec(zone);
  const day = dayOf(text.slice(0, clock?.index), reading);
  if (day === null || offset === null) return NaN;
  const date = new Date(Date.UTC(day[0], day[1] - 1, day[2]));
  const second = Number(seconds.replace(',', '.'));
  if (date.getUTCFullYear() !== day[0] || date.getUTCMonth() !== day[1] - 1) return NaN;
  if (Number(hours) > (half === undefined ? 23 : 12) || Number(minutes) > 59 || second >= 61) {
    return NaN;
  }
  if (zone === '') reading.note('times without a zone are read as UTC');
  const hour = half === undefined ? Number(hours) : (Number(hours) % 12) + (half === 'p' ? 12 : 0);
  const east =
    (offset[1] === '-' ? -1 : 1) * (Number(offset[2] ?? 0) * 60 + Number(offset[3] ?? 0));
  return (
    date.getTime() + (hour * 60 + Number(minutes) - east) * 60_000 + Math.round(second * 1e6) / 1000
  );
}

function dayOf(text: string, { options: { dates } }: Reading): Day | null {
  const sorted =
    /^(\d{4})[-/.](\d\d?)[-/.](\d\d?)$/.exec(text) ?? /^(\d{4})(\d\d)(\d\d)$/.exec(text);
  if (sorted !== null) return [Number(sorted[1]), Number(sorted[2]), Number(sorted[3])];
  const local = /^(\d\d?)([-/.]) ?(\d\d?)\2 ?(\d{4}|\d\d)$/.exec(text);
  if (local === null) return namedDay(text);
  const [first, second, year] = [Number(local[1]), Number(local[3]), Number(local[4])];
  // Countries that write dots put the day first. A short year could stand at either end.
  const isDayFirst = local[2] === '.' || first > 12;
  if (dates === undefined && (year < 100 || !(isDayFirst || second > 12 || first === second))) {
    throw new Refusal(
      `the date ${quoted(text)} is ambiguous. Pass --dates day-first or --dates month-first.`,
    );
  }
  const beginsWithDay = dates === undefined ? isDayFirst : dates === 'day-first';
  return beginsWithDay ? [fullYear(year), second, first] : [fullYear(year), first, second];
}

/** Such as `14-mar-25` or `friday, march 14th, 2025`. */
function namedDay(text: string): Day | null {
  const words = text
    .replace(/^(mon|tue|wed|thu|fri|sat|sun)[a-z]*,? |(?<=\d)(st|nd|rd|th)\b/g, '')
    .split(/[ ,./-]+/);
  const name = words.find((word) => /^[a-z]{3,}$/.test(word));
  const month = name === undefined ? 0 : MONTHS.findIndex((each) => each.startsWith(name)) + 1;
  const [day = NaN, year = NaN] = words.filter((word) => word !== name).map(Number);
  if (words.length !== 3 || month === 0) return null;
  return day > 31 ? [day, month, year] : [fullYear(year), month, day];
}

function fullYear(year: number): number {
  return year < 100 ? year + (year < 70 ? 2000 : 1900) : year;
}
