/**
 * Parser of times and durations for the API, settings, command line, imports and console.
 * Date.parse takes 30 February, guesses the order of day and month, and differs between engines.
 */

const MONTHS =
  'january february march april may june july august september october november december';
const TEXT_CHARACTERS_MAX = 100;
const CLOCK =
  /(?:t|,? (?:at )?)(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)? ?(?:([ap])\.?m\.?)? ?(.*)$/;
const ZONE =
  /^(?=[zug+-])(?:z|utc?|gmt)? ?(?:([+-])([01]?\d|2[0-3])(?::?([0-5]\d))?)?(?: utc| \(.*\)|\[.*\])?$/;
/** RFC 5322, as `date` prints them. Files get no such guess: CST is also China's zone. */
// prettier-ignore
const US_ZONES: Readonly<Record<string, string>> = {
  EDT: '-04', EST: '-05', CDT: '-05', CST: '-06', MDT: '-06', MST: '-07', PDT: '-07', PST: '-08',
};
export const HOUR_SECONDS = 3600;
export const DAY_MS = 864e5;
const UNIT_MS = { ms: 1, s: 1e3, m: 6e4, min: 6e4, h: 36e5, d: DAY_MS };

export type DateOrder = 'day-first' | 'month-first';
type Day = readonly [year: number, month: number, day: number];

export interface WrittenTime {
  /** Whole milliseconds since 1970. Without a zone, the text is read as UTC. */
  readonly ms: number;
  /** Microseconds after `ms`. */
  readonly micros: number;
  readonly hasClock: boolean;
  readonly hasZone: boolean;
}

/** Milliseconds since 1970. A day begins in UTC. A clock needs its zone, or nodes would disagree. */
export function parseTime(text: string): number | null {
  const time = scanTime(text);
  return time === null || (time.hasClock && !time.hasZone) ? null : time.ms;
}

/** For input beside a display in local time: a text without a zone is local too. */
export function parseLocalTime(text: string): number | null {
  const time = scanTime(text.replace(/\b[ECMP][SD]T\b/, (name) => US_ZONES[name] ?? name));
  if (time === null) return null;
  return time.hasZone ? time.ms : Date.parse(new Date(time.ms).toISOString().slice(0, -1));
}

/** Milliseconds of a duration such as `90s` or `1.5h`. */
export function parseDuration(text: string): number | null {
  const [, count, unit] = /^(\d+(?:\.\d+)?) ?(ms|s|m|min|h|d)$/.exec(text) ?? [];
  return unit === undefined ? null : Number(count) * UNIT_MS[unit as keyof typeof UNIT_MS];
}

/** Null for a time that does not exist, and for a date such as 01/02/2025 without `order`. */
export function scanTime(given: string, order?: DateOrder): WrittenTime | null {
  if (given.length > TEXT_CHARACTERS_MAX) return null;
  const text = given
    .trim()
    .toLowerCase()
    .replace(/\s+/g, ' ')
    .replace(/^(\d{8})t?(\d\d)(\d\d)(\d\d)/, '$1t$2:$3:$4')
    // The command `date` puts the year last.
    .replace(/( \d\d:\d\d:\d\d(?: \S+)?)( \d{4})$/, '$2$1');
  const clock = CLOCK.exec(text);
  const zone = clock?.[6] ?? '';
  const offset = ZONE.exec(zone || 'z');
  const day = parseDay(text.slice(0, clock?.index), order);
  if (day === null || offset === null) return null;
  const date = new Date(0);
  date.setUTCFullYear(day[0], day[1] - 1, day[2]);
  if (date.getUTCMonth() !== day[1] - 1 || date.getUTCDate() !== day[2]) return null;
  const time = clock === null ? { ms: 0, micros: 0 } : timeOfDay(clock);
  if (time === null) return null;
  const [, sign, zoneHours = 0, zoneMinutes = 0] = offset;
  const east = (sign === '-' ? -1 : 1) * (+zoneHours * 60 + +zoneMinutes) * UNIT_MS.m;
  const ms = date.getTime() + time.ms - east;
  return { ms, micros: time.micros, hasClock: clock !== null, hasZone: zone !== '' };
}

/** Of a match of CLOCK; null if no day has that time. */
function timeOfDay(clock: RegExpExecArray): Pick<WrittenTime, 'ms' | 'micros'> | null {
  const [, hours = 0, minutes = 0, seconds = 0, fraction = '', half] = clock;
  if (+minutes > 59 || +seconds > 60 || (half !== undefined && +hours > 12)) return null;
  const hour = half === undefined ? +hours : (+hours % 12) + (half === 'p' ? 12 : 0);
  // A leap second stays in its minute. 24:00 is the end of the day.
  const micros = Math.min(+seconds * 1e6 + +fraction.slice(0, 6).padEnd(6, '0'), 6e7 - 1);
  const ms = (hour * 60 + +minutes) * UNIT_MS.m + Math.floor(micros / 1000);
  return ms > UNIT_MS.d ? null : { ms, micros: micros % 1000 };
}

function parseDay(text: string, order?: DateOrder): Day | null {
  const sorted =
    /^(\d{4})[-/.](\d\d?)[-/.](\d\d?)$/.exec(text) ?? /^(\d{4})(\d\d)(\d\d)$/.exec(text);
  if (sorted !== null) return [Number(sorted[1]), Number(sorted[2]), Number(sorted[3])];
  const local = /^(\d\d?)([-/.]) ?(\d\d?)\2 ?(\d{4}|\d\d)$/.exec(text);
  if (local === null) return namedDay(text);
  const [first, second, year] = [Number(local[1]), Number(local[3]), Number(local[4])];
  // Countries that write dots put the day first. A short year could stand at either end.
  const isDayFirst = local[2] === '.' || first > 12;
  const isAmbiguous = year < 100 || !(isDayFirst || second > 12 || first === second);
  if (order === undefined && isAmbiguous) return null;
  const beginsWithDay = order === undefined ? isDayFirst : order === 'day-first';
  return beginsWithDay ? [fullYear(year), second, first] : [fullYear(year), first, second];
}

/** Such as `14-mar-25` or `friday, march 14th, 2025`. */
function namedDay(text: string): Day | null {
  const words = text
    .replace(/^(mon|tue|wed|thu|fri|sat|sun)[a-z]*,? |(?<=\d)(st|nd|rd|th)\b/g, '')
    .split(/[ ,./-]+/);
  const name = words.find((word) => /^[a-z]{3,}$/.test(word)) ?? '?';
  const month = MONTHS.split(' ').findIndex((each) => each.startsWith(name)) + 1;
  const [day, year] = words.filter((word) => /^(\d\d?|\d{4})$/.test(word)).map(Number);
  if (words.length !== 3 || month === 0 || day === undefined || year === undefined) return null;
  return day > 999 ? [day, month, year] : [fullYear(year), month, day];
}

function fullYear(year: number): number {
  return year < 100 ? year + (year < 70 ? 2000 : 1900) : year;
}

/** Days since the epoch. */
export function dayOf(ms: number): number {
  return Math.floor(ms / DAY_MS);
}
