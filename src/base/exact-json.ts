/** JSON values whose numbers keep their digits from parsing to JSON.stringify. */

/** A value with 16 digits, or with an exponent of three. It may also match within a string. */
const LONG_NUMBER = /[:,[]\s*(-?\d(?:[\d.]{15,}(?:[eE][+-]?\d+)?|[\d.]*[eE][+-]?\d{3,}))/g;
/** Enough to print any double. */
const DOUBLE_DIGITS = 17;

/** A number that a double cannot hold. Unlike JSON.rawJSON, it converts to a string. */
export class ExactNumber {
  readonly literal: string;

  constructor(literal: string) {
    this.literal = literal;
  }

  /** The command line also runs on Node.js 20, without `JSON.rawJSON`. A string keeps the digits there. */
  toJSON(): unknown {
    const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };
    return rawJSON === undefined ? this.literal : rawJSON(this.literal);
  }

  toString(): string {
    return this.literal;
  }
}

/** JSON.parse for an object or a list. Only a text that needs an ExactNumber pays for a reviver. */
export function parseExact<T = unknown>(text: string): T {
  if (text.search(LONG_NUMBER) === -1) return JSON.parse(text);
  const inexact = new Set<string>();
  for (const [, literal = ''] of text.matchAll(LONG_NUMBER)) {
    if (!fitsDouble(literal)) inexact.add(literal);
  }
  if (inexact.size === 0) return JSON.parse(text);
  return JSON.parse(text, (_name, value: unknown, { source = '' }: { source?: string } = {}) =>
    inexact.has(source) ? new ExactNumber(source) : value,
  );
}

/** A deep copy. structuredClone would turn an ExactNumber into a plain object. */
export function cloneExact<T>(value: T): T {
  if (typeof value !== 'object' || value === null || value instanceof ExactNumber) return value;
  if (Array.isArray(value)) return value.map(cloneExact) as T;
  const members = Object.entries(value).map(([name, member]) => [name, cloneExact(member)]);
  return Object.fromEntries(members);
}

/** An integer must print as it was written. Other languages print a fraction in other ways. */
function fitsDouble(literal: string): boolean {
  const value = Number(literal);
  if (String(value) === literal) return true;
  if (!/[.e]/i.test(literal)) return false;
  const digits = significantDigits(literal);
  const printings = [String(value), value.toPrecision(DOUBLE_DIGITS)];
  return printings.some((printed) => significantDigits(printed) === digits);
}

export function significantDigits(literal: string): string {
  return /[1-9](?:\d*[1-9])?/.exec(literal.replace(/\.|e.*/gi, ''))?.[0] ?? '';
}
