/** Codex reads files, starts a subagent and compacts its history, over the Responses API. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Answer } from '../support/model/index.ts';
import { startBothWays } from './both-ways.ts';
import { launchCodex, readFile, steady, TASK } from './codex.ts';
import { assertContexts } from './contexts.ts';
import type { Request, Script } from './model.ts';
import { assertBill, testBothWays } from './verdicts.ts';
import { itemsOf, lastTextOf, textOf } from './requests.ts';

const SUBTASK = 'Check the prices of f20.py.';
const DONE = 'All prices are right.';
const STEPS = 12;
const AGENTS = 'multi_agent_v1';
/** Further matches would have equal scores, which Codex puts in any order. */
const SEARCH = { query: 'spawn agent wait', limit: 2 };

function answerSubagent({ body }: Request): Answer {
  return lastTextOf(body) === SUBTASK ? readFile(20) : 'The prices of f20.py are right.';
}

function answerAgent({ body }: Request, step: number): Answer {
  if (step === 1) return { name: 'tool_search', arguments: SEARCH };
  if (step === 2)
    return { namespace: AGENTS, name: 'spawn_agent', arguments: { message: SUBTASK } };
  if (step === 3) {
    const spawned = itemsOf(body).findLast((item) => item.output !== undefined);
    const targets = [JSON.parse(spawned?.output ?? '{}').agent_id];
    return { namespace: AGENTS, name: 'wait_agent', arguments: { targets } };
  }
  return step < STEPS ? readFile(step) : DONE;
}

function isSubagent({ body }: Request): boolean {
  return !itemsOf(body).map(textOf).includes(TASK);
}

function isCompaction({ body }: Request): boolean {
  return lastTextOf(body).includes('CONTEXT CHECKPOINT COMPACTION');
}

function script(): Script {
  let step = 0;
  function answer(request: Request): Answer {
    if (isSubagent(request)) return answerSubagent(request);
    if (isCompaction(request)) return `The prices up to f${step}.py are right.`;
    return answerAgent(request, ++step);
  }
  return { answer, steady };
}

const runBothWays = await startBothWays();
const runs = await runBothWays({
  app: 'codex',
  launch: (baseUrl) => launchCodex(baseUrl, 'model_auto_compact_token_limit = 14100'),
  script,
});

testBothWays(runs, DONE);

test('the bill has what the model reported', () => assertBill(runs));

test('the task, its subagent and what follows the compaction have one context each', async () => {
  const { calls } = runs.through;
  const agent = calls.filter((call) => !isSubagent(call));
  assert.equal(agent.filter(isCompaction).length, 1);
  const resumed = agent.findIndex(isCompaction) + 1;
  const conversations = [agent.slice(0, resumed), agent.slice(resumed), calls.filter(isSubagent)];
  await assertContexts(runs, conversations, 'thread-id');
});
