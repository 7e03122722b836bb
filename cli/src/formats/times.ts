/** Times in imported files: those of src/base/time.ts, counts since 1970, and empty values. */
import { scanTime } from '../../../src/base/time.ts';
import { Fields, isFilled, isJson, quoted, type Json } from './fields.ts';
import { Refusal, type Piece, type Reading } from './format.ts';

const TEXT_CHARACTERS_MAX = 100;
/** Seconds from 1973 to 2286. The same span in smaller units does not overlap it. */
const EPOCH = { min: 1e8, max: 1e10 };
const UNITS_PER_SECOND = [1, 1e3, 1e6, 1e9];
/** Empty cells of databases and pandas, and the zero values of MySQL, Go and .NET. */
const NO_TIME = /^(|0|null|nat|\\n|0000-00-00.*|0001-01-01.*)$/;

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

/** The dates of a conversation. One that cannot be read stays in its metadata. */
export function datesIn(record: Json, reading: Reading): Pick<Piece, 'createdAt' | 'updatedAt'> {
  const fields = new Fields(record);
  const read = (...names: string[]): number | undefined => {
    try {
      return readTime(fields.first(...names), reading);
    } catch (error) {
      if (error instanceof Refusal) return undefined;
      throw error;
    }
  };
  return {
    createdAt: read('createdat', 'createtime', 'created', 'starttime', 'insertedat'),
    updatedAt: read('updatedat', 'updatetime', 'updated', 'lastupdated'),
  };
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
function calendarTime(text: string, reading: Reading): number {
  const { dates } = reading.options;
  const time = scanTime(text, dates === 'ignore' ? undefined : dates);
  if (time?.hasZone === false) reading.note('times without a zone are read as UTC');
  if (time !== null) return time.ms + time.micros / 1000;
  if (dates !== undefined || !(scanTime(text, 'day-first') ?? scanTime(text, 'month-first'))) {
    return NaN;
  }
  throw new Refusal(
    `the date ${quoted(text)} is ambiguous. Pass --dates day-first or --dates month-first.`,
  );
}
