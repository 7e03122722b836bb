/** Codex takes its model to be far larger than it is, and so never compacts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startBothWays } from './both-ways.ts';
import { launchCodex, readFile, RULE, steady, TASK } from './codex.ts';
import { assertContexts } from './contexts.ts';
import type { Script } from './model.ts';
import { assertBill, assertFinished } from './verdicts.ts';
import { itemsOf, lastTextOf, textOf } from './requests.ts';

const SIZE = 24_000;
const STEPS = 30;
const DONE = 'All prices are right.';

function script(): Script {
  let step = 0;
  return { answer: () => (++step <= STEPS ? readFile(step) : DONE), steady, size: SIZE };
}

const runBothWays = await startBothWays();
const runs = await runBothWays({ app: 'codex', launch: launchCodex, script });
const { direct, through } = runs;

test('directly, Codex dies when it outgrows the model', () => {
  assert.equal(direct.code, 1);
  assert.match(direct.err, /context window/);
  assert.ok(direct.refused.length > 0);
  assert.ok(direct.calls.length < STEPS);
});

test('through the store, Codex finishes all steps', (t) => {
  t.diagnostic(`input tokens: ${through.calls.map((call) => call.tokens.input_tokens).join(' ')}`);
  assertFinished(through, DONE);
  assert.equal(through.calls.length, STEPS + 1);
});

test('requests are not cut while they fit', () => {
  const fitting = through.calls.slice(0, direct.calls.length);
  assert.deepEqual(
    fitting.map((call) => call.steady),
    direct.calls.map((call) => call.steady),
  );
});

test('every call has AGENTS.md, the task and the newest result', () => {
  for (const [step, { body }] of through.calls.entries()) {
    const texts = itemsOf(body).map(textOf);
    assert.ok(texts.join().includes(RULE), `step ${step} lacks AGENTS.md`);
    assert.ok(texts.includes(TASK), `step ${step} lacks the task`);
    if (step > 0) assert.match(lastTextOf(body), new RegExp(`def price_${step}_49`));
  }
});

test('the bill has what the model reported', () => assertBill(runs));

test('one context has all steps', () => assertContexts(runs, [through.calls], 'thread-id'));
