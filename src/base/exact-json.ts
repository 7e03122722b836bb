/** JSON values whose numbers keep their digits from parsing to JSON.stringify. */

/** A value with 16 digits, or with an exponent of three. It may also match within a string. */
const LONG_NUMBER = /[:,[]\s*(-?\d(?:[\d.]{15,}(?:[eE][+-]?\d+)?|[\d.]*[eE][+-]?\d{3,}))/g;
/** Numbers that JSON.parse may round or spell differently. */
const INEXACT_NUMBER = /(?:^|[:,[])\s*-?(?:[\d.]{16}|\d+\.\d*0\b|0\.0{6}|[\d.]+[eE])/;
const QUOTE_OR_NUMBER = /\\.|"|(-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)/g;
/** A valid number in the place of a value. Quotes would make some other texts valid. */
const WHOLE_NUMBER = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?\s*[,\]}]/y;
const BACKSLASH = 0x5c;
/** Enough to print any double. */
const DOUBLE_DIGITS = 17;

/** A number that a double cannot hold. Unlike JSON.rawJSON, it converts to a string. */
export class ExactNumber {
  readonly literal: string;

  constructor(literal: string) {
    this.literal = literal;
  }

  toJSON(): unknown {
    return JSON.rawJSON(this.literal);
  }

  toString(): string {
    return this.literal;
  }
}

/**
 * JSON.parse for an object or a list. A number that needs an ExactNumber is parsed as a marked string:
 * a reviver would take five times the time and the memory for all other values too.
 */
export function parseExact<T = unknown>(text: string, fits = fitsDouble): T {
  if (text.search(LONG_NUMBER) === -1) return JSON.parse(text);
  // Random, so that no string of a client begins with it. The result does not depend on it.
  const mark = `#${Math.random().toString(36)}#`;
  let marked = '';
  let copied = 0;
  let quote = text.indexOf('"');
  let stringEnd = 0;
  for (const { 0: match, 1: literal = '', index } of text.matchAll(LONG_NUMBER)) {
    for (; quote !== -1 && quote < index; quote = text.indexOf('"', stringEnd))
      stringEnd = endInString(text, quote + 1);
    const end = index + match.length;
    WHOLE_NUMBER.lastIndex = end - literal.length;
    if (index < stringEnd || fits(literal) || !WHOLE_NUMBER.test(text)) continue;
    marked += `${text.slice(copied, end - literal.length)}"${mark}${literal}"`;
    copied = end;
  }
  return copied === 0 ? JSON.parse(text) : unmarked(JSON.parse(marked + text.slice(copied)), mark);
}

/** Replaces the marked strings in place. */
function unmarked<T>(value: T, mark: string): T {
  if (typeof value === 'string' && value.startsWith(mark))
    return new ExactNumber(value.slice(mark.length)) as T;
  if (Array.isArray(value)) value.forEach((element, i) => (value[i] = unmarked(element, mark)));
  else if (typeof value === 'object')
    for (const name in value) value[name] = unmarked(value[name], mark);
  return value;
}

/** Behind the string whose content begins at `from`; beyond the text's length if it does not end. */
export function endInString(text: string, from: number): number {
  for (let quote = text.indexOf('"', from); quote !== -1; quote = text.indexOf('"', quote + 1)) {
    let escapes = 0;
    while (text.charCodeAt(quote - 1 - escapes) === BACKSLASH) escapes += 1;
    if (escapes % 2 === 0) return quote + 1;
  }
  return text.length + 1;
}

/** As parseExact, but a number also keeps its spelling, such as 1.0. */
export function parseSpelt<T = unknown>(text: string): T {
  return JSON.parse(text, reviveSpelt);
}

export function reviveSpelt(_name: string, value: unknown, { source = '' }): unknown {
  return typeof value === 'number' && String(value) !== source ? new ExactNumber(source) : value;
}

/** For text to search or show: a number that would lose its spelling becomes a string. */
export function parseForText(json: string): unknown {
  if (!INEXACT_NUMBER.test(json)) return JSON.parse(json);
  let isInString = false;
  const quoted = (token: string, number?: string): string => {
    if (token === '"') isInString = !isInString;
    return isInString || number === undefined || `${Number(number)}` === number
      ? token
      : `"${number}"`;
  };
  return JSON.parse(json.replace(QUOTE_OR_NUMBER, quoted));
}

/** A deep copy. structuredClone would turn an ExactNumber into a plain object. */
export function cloneExact<T>(value: T): T {
  if (typeof value !== 'object' || value === null || value instanceof ExactNumber) return value;
  if (Array.isArray(value)) return value.map(cloneExact) as T;
  const members = Object.entries(value).map(([name, member]) => [name, cloneExact(member)]);
  return Object.fromEntries(members);
}

/**
 * Whether a double can hold the number. An integer must also print as it was written; a fraction
 * need not, since other languages print it differently anyway.
 */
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
