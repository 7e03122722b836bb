/** Lengths of time in words. Has no IO. */
import { counted } from '../src/base/amounts.ts';

const UNITS = [
  ['day', 86_400],
  ['hour', 3600],
  ['minute', 60],
  ['second', 1],
] as const;

/** Exact: "30 days", or "1 hour 30 minutes". */
export function secondsText(seconds: number): string {
  const words: string[] = [];
  let rest = seconds;
  for (const [unit, size] of UNITS) {
    if (rest >= size) words.push(counted(Math.floor(rest / size), unit));
    rest %= size;
  }
  return words.join(' ') || counted(0, 'second');
}
