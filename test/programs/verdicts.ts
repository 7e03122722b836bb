/** Assertions that hold for every program at the URL of an application. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import type { Run, Runs } from './both-ways.ts';
import type { Call } from './model.ts';

export function assertFinished({ code, out, err }: Run, lastWords: string): void {
  assert.equal(code, 0, err.slice(-2000));
  assert.ok(out.includes(lastWords), `the output lacks "${lastWords}": ${out.slice(-2000)}`);
}

function totalOf(calls: readonly Call[]) {
  return {
    calls: calls.length,
    input_tokens: calls.reduce((sum, call) => sum + call.tokens.input_tokens, 0),
    cached_tokens: calls.reduce((sum, call) => sum + (call.tokens.cached_tokens ?? 0), 0),
    cache_write_tokens: calls.reduce((sum, call) => sum + (call.tokens.cache_write_tokens ?? 0), 0),
    output_tokens: calls.reduce((sum, call) => sum + (call.tokens.output_tokens ?? 0), 0),
  };
}

/** Titles and subagents run beside the chat, so the order of arrival is no part of the verdict. */
function requestsOf({ calls }: Run): string[] {
  const ordered = calls.toSorted(
    (a, b) => a.tokens.input_tokens - b.tokens.input_tokens || a.id.localeCompare(b.id),
  );
  return ordered.map((call) => call.steady);
}

function assertSameCalls(t: TestContext, { direct, through }: Runs): void {
  t.diagnostic(`directly: ${JSON.stringify(totalOf(direct.calls))}`);
  t.diagnostic(`through the store: ${JSON.stringify(totalOf(through.calls))}`);
  const expected = requestsOf(direct);
  for (const [index, request] of requestsOf(through).entries()) {
    // The first comparison gives a readable difference, and the second also covers the spelling.
    assert.deepEqual(JSON.parse(request), JSON.parse(expected[index] ?? 'null'));
    assert.equal(request, expected[index]);
  }
  assert.deepEqual(totalOf(through.calls), totalOf(direct.calls));
}

/** `metadata` narrows the bill of the application. */
export async function assertBill(
  { app, store, through }: Runs,
  metadata: Record<string, string> = {},
): Promise<void> {
  const { total } = await store.costs({ metadata: { app, ...metadata } });
  assert.partialDeepStrictEqual(total, { ...totalOf(through.calls), unmeasured_calls: 0 });
}

export function testBothWays(runs: Runs, lastWords: string): void {
  test('the program finishes both ways', () => {
    assertFinished(runs.direct, lastWords);
    assertFinished(runs.through, lastWords);
  });

  test('the model gets the same calls both ways', (t) => assertSameCalls(t, runs));
}
