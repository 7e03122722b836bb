/** Parsers of the options that describe a key or token. Their limits are those of src/access. */
import { InvalidArgumentError, Option } from 'commander';
import type { Right } from './access.ts';

const PATTERNS_MAX = 100;
const PATTERN_BYTES_MAX = 256;
const SECONDS: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3600, d: 86_400 };
const INSTANT = /^(\d{4}-\d\d-\d\d)(T\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d))?$/;

export function rightsOption(allowed: readonly Right[]): Option {
  const parse = (text: string, before: readonly string[] = []): Right[] => {
    const given = [...before, ...text.split(',').map((right) => right.trim())];
    const unknown = given.find((name) => !allowed.some((right) => right === name));
    if (unknown === undefined) return allowed.filter((right) => given.includes(right));
    throw new InvalidArgumentError(`Choose from ${allowed.join(', ')}, such as read,write.`);
  };
  return new Option('--rights <list>', `of ${allowed.join(', ')}; with commas`).argParser(parse);
}

/** Ids may contain commas, so each pattern is an argument of its own. */
export function contextsOption(): Option {
  const parse = (text: string, before: readonly string[] = []): string[] => {
    if (text === '' || Buffer.byteLength(text) > PATTERN_BYTES_MAX || /\p{Cc}/u.test(text)) {
      throw new InvalidArgumentError(
        `Use 1 to ${PATTERN_BYTES_MAX} bytes without control characters.`,
      );
    }
    if (text.slice(0, -1).includes('*')) {
      throw new InvalidArgumentError('A pattern may have * only at its end, as in user-17/*.');
    }
    if (before.length < PATTERNS_MAX) return [...before, text];
    throw new InvalidArgumentError(`At most ${PATTERNS_MAX} are allowed. Use a prefix.`);
  };
  const description = "ids, and prefixes such as 'user-17/*'";
  return new Option('--contexts <pattern...>', description).argParser(parse);
}

/** Seconds of a duration such as `15m`; null for another text. */
export function secondsOf(text: string): number | null {
  const [, count, unit = ''] = /^([1-9]\d{0,5})([smhd])$/.exec(text) ?? [];
  return count === undefined ? null : Number(count) * (SECONDS[unit] ?? 1);
}

/** The time in UTC of a duration from now, a date, or a time with its zone. */
export function futureTime(text: string): string {
  const seconds = secondsOf(text);
  if (seconds !== null) return new Date(Date.now() + seconds * 1000).toISOString();
  const date = INSTANT.exec(text)?.[1] ?? '';
  const time = new Date(text);
  // Date takes 30 February for a day of March.
  if (Number.isNaN(time.getTime()) || new Date(date).toJSON()?.startsWith(date) !== true) {
    throw new InvalidArgumentError('Write it like 90d, 2030-01-31 or 2030-01-31T12:00:00Z.');
  }
  if (time.getTime() <= Date.now()) throw new InvalidArgumentError('This time has passed.');
  return time.toISOString();
}
