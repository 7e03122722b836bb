/** Parsers of the options that describe a key or token. */
import { InvalidArgumentError, Option } from 'commander';
import { parseDuration, parseTime } from '../../src/base/time.ts';
import { hasInnerStar, PATTERNS_MAX, STAR_RULE, type Right } from '../../src/base/rights.ts';

const PATTERN_BYTES_MAX = 256;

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
    if (hasInnerStar(text)) throw new InvalidArgumentError(`A pattern ${STAR_RULE}.`);
    if (before.length < PATTERNS_MAX) return [...before, text];
    throw new InvalidArgumentError(`At most ${PATTERNS_MAX} are allowed. Use a prefix.`);
  };
  const description = "ids, and prefixes such as 'user-17/*'";
  return new Option('--contexts <pattern...>', description).argParser(parse);
}

/** The time in UTC of a duration from now, a date, or a time with its zone. */
export function futureTime(text: string): string {
  const time = new Date(parseTime(text) ?? Date.now() + (parseDuration(text) ?? NaN));
  if (!(time.getUTCFullYear() <= 9999)) {
    throw new InvalidArgumentError('Write it like 90d, 2030-01-31 or 2030-01-31T12:00:00Z.');
  }
  if (time.getTime() <= Date.now()) throw new InvalidArgumentError('This time has passed.');
  return time.toISOString();
}
