/**
 * Claude Code takes its model to be far larger than it is. The model checks roles, results and
 * cache marks, and binds each thinking block to the prompt before it.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Answer } from '../support/model/index.ts';
import { startBothWays } from './both-ways.ts';
import { launchClaude, readFile, RULE, SESSION_HEADER } from './claude-agent.ts';
import { steady, TASK, TITLE } from './claude-agent.ts';
import { assertContexts } from './contexts.ts';
import type { Request, Script } from './model.ts';
import { assertBill, assertFinished } from './verdicts.ts';
import { blocksOf, itemsOf, lastTextOf, textOf } from './requests.ts';

const SIZE = 24_000;
const STEPS = 30;
const DONE = 'All prices are right.';

function isTitle({ body }: Request): boolean {
  return !body.tools?.length;
}

/** The input of the oldest call of a tool that the request still has. */
function firstCallOf({ body }: Request): string {
  const blocks = itemsOf(body).flatMap(blocksOf);
  return JSON.stringify(blocks.find(({ type }) => type === 'tool_use')?.input ?? null);
}

function script(): Script {
  let step = 0;
  function answer(request: Request): Answer {
    if (isTitle(request)) return TITLE;
    return ++step <= STEPS ? readFile(step) : DONE;
  }
  return { answer, steady, size: SIZE, isStrict: true };
}

const runBothWays = await startBothWays();
const runs = await runBothWays({
  app: 'claude-code',
  // Otherwise Claude Code answers a refusal with a compaction.
  launch: (url) => launchClaude(url, { DISABLE_COMPACT: '1' }),
  script,
});
const { direct, through } = runs;
const steps = through.calls.filter((call) => !isTitle(call));

test('directly, the agent dies when it outgrows the model', () => {
  assert.deepEqual(direct.faults, []);
  assert.equal(direct.code, 1);
  assert.match(direct.out, /Prompt is too long/);
  assert.ok(direct.calls.length < STEPS);
});

test('through the store, the agent finishes all steps', (t) => {
  t.diagnostic(`input tokens: ${steps.map((call) => call.tokens.input_tokens).join(' ')}`);
  assertFinished(through, DONE);
  assert.equal(steps.length, STEPS + 1);
});

test('a cut costs at most one refusal, which is for its thinking', () => {
  const beginnings = new Set(steps.slice(1).map(firstCallOf));
  const cuts = beginnings.size - 1;
  assert.ok(cuts > 0 && cuts <= STEPS / 4, `${cuts} cuts`);
  assert.ok(through.faults.length <= cuts, through.faults.join('\n'));
  for (const fault of through.faults) assert.match(fault, /Invalid `signature`/);
});

test('thinking goes back to the model, unless a cut has just outdated it', () => {
  for (const [step, call] of steps.entries()) {
    const before = steps[step - 1];
    if (before === undefined || firstCallOf(call) !== firstCallOf(before)) continue;
    const newest = itemsOf(call.body).findLast(({ role }) => role === 'assistant') ?? {};
    assert.equal(blocksOf(newest)[0]?.type, 'thinking', `step ${step}`);
  }
});

test('requests are not cut while they fit', () => {
  const fitting = direct.calls.filter((call) => !isTitle(call)).map((call) => call.steady);
  assert.deepEqual(
    steps.slice(0, fitting.length).map((call) => call.steady),
    fitting,
  );
});

test('every call has CLAUDE.md, the task and the newest result', () => {
  for (const [step, { body }] of steps.entries()) {
    const text = itemsOf(body).map(textOf).join();
    assert.ok(text.includes(RULE), `step ${step} lacks CLAUDE.md`);
    assert.ok(text.includes(TASK), `step ${step} lacks the task`);
    if (step > 0) assert.match(lastTextOf(body), new RegExp(`def price_${step}_49`));
  }
});

test('the bill has what the model reported', () => assertBill(runs));

test('one context has all steps', () =>
  assertContexts(runs, [steps, through.calls.filter(isTitle)], SESSION_HEADER));
