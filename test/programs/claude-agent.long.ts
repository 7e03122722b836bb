/** The Claude Agent SDK asks for a title, reads files, starts a subagent and compacts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Answer } from '../support/model/index.ts';
import { startBothWays, type Run } from './both-ways.ts';
import { launchClaude, readFile, SESSION_HEADER, steady, TITLE } from './claude-agent.ts';
import { assertContexts } from './contexts.ts';
import type { Request, Script } from './model.ts';
import { assertBill, testBothWays } from './verdicts.ts';
import { lastTextOf } from './requests.ts';

const SUBTASK = 'Check the prices of f20.py.';
const DONE = 'All prices are right.';
const STEPS = 12;
/** Of the million tokens that Claude Code takes its model to have. */
const COMPACT_AT_PERCENT = '2.2';

type Kind = 'agent' | 'subagent' | 'title' | 'summary';

function kindOf({ body, headers }: Request): Kind {
  if (!body.tools?.length) return 'title';
  if (lastTextOf(body).includes('Respond with TEXT ONLY')) return 'summary';
  return headers['x-claude-code-agent-id'] === undefined ? 'agent' : 'subagent';
}

function answerAgent(step: number): Answer {
  if (step !== 2) return step < STEPS ? readFile(step) : DONE;
  const task = { description: 'Check one file', prompt: SUBTASK, subagent_type: 'general-purpose' };
  return { name: 'Agent', arguments: { ...task, run_in_background: false } };
}

function script(): Script {
  let step = 0;
  function answer(request: Request): Answer {
    switch (kindOf(request)) {
      case 'title':
        return TITLE;
      case 'summary':
        return `<summary>The prices up to f${step}.py are right.</summary>`;
      case 'subagent':
        return lastTextOf(request.body).endsWith(SUBTASK) ? readFile(20) : 'That file is right.';
      case 'agent':
        return answerAgent(++step);
    }
  }
  return { answer, steady };
}

const runBothWays = await startBothWays();
const runs = await runBothWays({
  app: 'claude-code',
  launch: (url) => launchClaude(url, { CLAUDE_AUTOCOMPACT_PCT_OVERRIDE: COMPACT_AT_PERCENT }),
  script,
});

testBothWays(runs, DONE);

test('the model gets the same query, version and betas both ways', () => {
  const headsOf = ({ calls }: Run) =>
    new Map(
      calls.map(({ id, url, headers }) => [
        id,
        [url, headers['anthropic-version'], headers['anthropic-beta']],
      ]),
    );
  assert.deepEqual(headsOf(runs.through), headsOf(runs.direct));
});

test("the session's bill has what the model reported", () => {
  const session_id = String(runs.through.calls[0]?.headers[SESSION_HEADER]);
  return assertBill(runs, { session_id });
});

test('the task, its title, its subagent and what follows the compaction have one context each', async () => {
  const callsOf = (...kinds: Kind[]) =>
    runs.through.calls.filter((call) => kinds.includes(kindOf(call)));
  assert.equal(callsOf('summary').length, 1);
  const agent = callsOf('agent', 'summary');
  const resumed = agent.findIndex((call) => kindOf(call) === 'summary') + 1;
  const task = [agent.slice(0, resumed), agent.slice(resumed)];
  await assertContexts(runs, [...task, callsOf('title'), callsOf('subagent')], SESSION_HEADER);
});
