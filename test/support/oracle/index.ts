/**
 * Support for oracle tests, which play a seeded conversation with a framework's own store and with
 * ours. It imports no package, as test/frameworks runs outside the checkout.
 *
 * ORACLE_RUNS sets the number of conversations, TEST_ROUNDS multiplies the usual number, and
 * TEST_SEED is the first seed.
 */
import assert from 'node:assert/strict';
import { inspect } from 'node:util';

export { Dice } from '../../providers/simulation/dice.ts';

/** Characters of a value that a failure shows. */
const SHOWN_CHARS_MAX = 1500;

function wholeNumber(name: string, otherwise: number): number {
  const value = Number(process.env[name] || otherwise);
  assert.ok(Number.isSafeInteger(value), `${name} must be a whole number: ${process.env[name]}`);
  return value;
}

export const ROUNDS = wholeNumber('TEST_ROUNDS', 1);

/** Plays `sample` conversations, or ORACLE_RUNS. A failure names its seed. */
export async function forEachSeed(
  sample: number,
  play: (seed: number) => Promise<unknown>,
): Promise<void> {
  const first = wholeNumber('TEST_SEED', 1);
  const runs = wholeNumber('ORACLE_RUNS', sample * ROUNDS);
  assert.ok(runs > 0, `ORACLE_RUNS must be at least 1: ${runs}`);
  for (let seed = first; seed < first + runs; seed++) {
    try {
      await play(seed);
    } catch (cause) {
      const problem = cause instanceof Error ? cause.message : inspect(cause);
      throw new Error(`TEST_SEED=${seed} ORACLE_RUNS=1: ${problem}`, { cause });
    }
  }
}

/** Compares the JSON that reached the provider, in any order of fields. Names the first difference. */
export function assertSameRequests(ours: readonly unknown[], oracle: readonly unknown[]): void {
  const asJson = (value: unknown): unknown => JSON.parse(JSON.stringify(value));
  assert.ok(oracle.length > 0, 'the oracle sent no request');
  const difference = firstDifference(asJson(ours), asJson(oracle), 'requests');
  if (difference !== undefined) assert.fail(difference);
}

function firstDifference(ours: unknown, oracle: unknown, path: string): string | undefined {
  if (ours === oracle) return undefined;
  if (!isObject(ours) || !isObject(oracle) || Array.isArray(ours) !== Array.isArray(oracle)) {
    const show = (value: unknown): string => `${JSON.stringify(value)}`.slice(0, SHOWN_CHARS_MAX);
    return `${path} differs\n  ours:   ${show(ours)}\n  oracle: ${show(oracle)}`;
  }
  for (const key of new Set([...Object.keys(oracle), ...Object.keys(ours)])) {
    const inner = Array.isArray(ours) ? `${path}[${key}]` : `${path}.${key}`;
    const difference = firstDifference(ours[key], oracle[key], inner);
    if (difference !== undefined) return difference;
  }
  return undefined;
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null;
}

/** A model call, as the provider's ledger and `GET …/costs` have it. Absent counts are 0. */
export interface Bill {
  readonly model?: string | undefined;
  readonly input_tokens: number;
  readonly cached_tokens?: number | undefined;
  readonly cache_write_tokens?: number | undefined;
  readonly output_tokens?: number | undefined;
}

/** A context of the client. */
interface Billed {
  costs(query: { cursor?: string }): Promise<{
    readonly calls: readonly Bill[];
    readonly next_cursor: string | null;
  }>;
}

/**
 * Compares the provider's ledger with the calls of these contexts, in any order. Reports travel in
 * the background, so it waits for as many calls as the ledger has.
 */
export async function assertSameBills(
  contexts: readonly Billed[],
  ledger: readonly Bill[],
  waitMs = 20_000,
): Promise<void> {
  const deadline = Date.now() + waitMs;
  let calls = await callsOf(contexts);
  while (calls.length < ledger.length && Date.now() < deadline) {
    await new Promise((resolve) => setTimeout(resolve, 10));
    calls = await callsOf(contexts);
  }
  const extra = calls.map(lineOf);
  const missing = ledger.map(lineOf).filter((line) => {
    const index = extra.indexOf(line);
    return index === -1 || extra.splice(index, 1).length === 0;
  });
  const lines = [
    ...missing.map((line) => `only in the ledger: ${line}`),
    ...extra.map((line) => `only in the store:  ${line}`),
  ];
  assert.ok(
    lines.length === 0,
    ["the store's calls differ from the ledger", ...lines].join('\n  '),
  );
}

async function callsOf(contexts: readonly Billed[]): Promise<Bill[]> {
  const calls: Bill[] = [];
  for (const context of contexts) {
    let cursor: string | null = null;
    do {
      const page = await context.costs(cursor === null ? {} : { cursor });
      calls.push(...page.calls);
      cursor = page.next_cursor;
    } while (cursor !== null);
  }
  return calls;
}

function lineOf(bill: Bill): string {
  const { cached_tokens: cached = 0, cache_write_tokens: written = 0, output_tokens = 0 } = bill;
  const input = `input ${bill.input_tokens} (cached ${cached}, written ${written})`;
  return `${bill.model ?? 'no model'}: ${input}, output ${output_tokens}`;
}
