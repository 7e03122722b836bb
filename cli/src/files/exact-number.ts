/** JSON numbers that a double would change, such as 64-bit ids. */
import { significantDigits } from '../../../src/base/exact-json.ts';

export class ExactNumber {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }

  toString(): string {
    return this.text;
  }

  /** Node.js 20 lacks `JSON.rawJSON`; a string keeps the digits there. */
  toJSON(): unknown {
    return (JSON as { rawJSON?: (text: string) => unknown }).rawJSON?.(this.text) ?? this.text;
  }
}

/** A reviver for `JSON.parse`. Node.js 20 does not pass the source. */
export function keepDigits(_key: string, value: unknown, read?: { source?: string }): unknown {
  if (typeof value !== 'number' || read?.source === undefined) return value;
  return fitsDouble(read.source) ? value : new ExactNumber(read.source);
}

export function fitsDouble(text: string): boolean {
  const number = Number(text);
  if (!/[.e]/i.test(text)) return Number.isSafeInteger(number);
  const printed = String(number);
  return (
    printed === text ||
    (Number.isFinite(number) && significantDigits(printed) === significantDigits(text))
  );
}
