/** opencode asks for a title, reads files, starts a subagent and compacts, over Chat Completions. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { Answer } from '../support/model/index.ts';
import { installed, TOOLS } from '../support/tools.ts';
import { startBothWays } from './both-ways.ts';
import { assertContexts } from './contexts.ts';
import type { Request, Script } from './model.ts';
import { assertBill, testBothWays } from './verdicts.ts';
import { itemsOf, lastTextOf, textOf } from './requests.ts';
import { sourceFiles, type Launch } from './workspace.ts';

const PROGRAM = join(TOOLS, `programs/node_modules/opencode-linux-${process.arch}/bin/opencode`);
const SUBTASK = 'Check the prices of f20.py.';
const DONE = 'All prices are right.';
const STEPS = 8;

type Kind = 'agent' | 'subagent' | 'title' | 'summary';

function launch(baseURL: string): Launch {
  const fastpaca = {
    npm: '@ai-sdk/openai-compatible',
    options: { baseURL, apiKey: 'none' },
    models: { 'gpt-4o': { limit: { context: 14_000, output: 2000 } } },
  };
  const config = {
    model: 'fastpaca/gpt-4o',
    small_model: 'fastpaca/gpt-4o',
    provider: { fastpaca },
    enabled_providers: ['fastpaca'],
    snapshot: false,
    lsp: false,
  };
  return {
    command: installed('opencode', PROGRAM),
    args: ['run', 'Read the files and check the prices.'],
    env: {
      OPENCODE_CONFIG_CONTENT: JSON.stringify(config),
      OPENCODE_DISABLE_AUTOUPDATE: '1',
      OPENCODE_DISABLE_DEFAULT_PLUGINS: '1',
      OPENCODE_DISABLE_LSP_DOWNLOAD: '1',
      OPENCODE_DISABLE_MODELS_FETCH: '1',
      OPENCODE_DISABLE_SHARE: '1',
      OPENCODE_PURE: '1',
    },
    files: sourceFiles(20),
  };
}

function kindOf({ body }: Request): Kind {
  const texts = itemsOf(body).map(textOf);
  if (body.tools === undefined) return texts[0]?.includes('title generator') ? 'title' : 'summary';
  return texts.includes(SUBTASK) ? 'subagent' : 'agent';
}

function readFile(number: number): Answer {
  return { name: 'read', arguments: { filePath: `f${number}.py` } };
}

function answerAgent(step: number): Answer {
  if (step > 1) return step < STEPS ? readFile(step) : DONE;
  const task = { description: 'Check one file', prompt: SUBTASK, subagent_type: 'general' };
  return { name: 'task', arguments: task };
}

/** Masks the id of the subagent's session, and the date. */
function steady(text: string): string {
  return text.replace(/\bses_\w+|(?<=Today's date: )[\w ]+/g, 'varies');
}

function script(): Script {
  let step = 0;
  function answer(request: Request): Answer {
    switch (kindOf(request)) {
      case 'title':
        return 'Check of the prices';
      case 'summary':
        return `The prices up to f${step}.py are right.`;
      case 'subagent':
        return lastTextOf(request.body) === SUBTASK ? readFile(20) : 'That file is right.';
      case 'agent':
        return answerAgent(++step);
    }
  }
  return { answer, steady };
}

const runBothWays = await startBothWays();
const runs = await runBothWays({ app: 'opencode', launch, script });

testBothWays(runs, DONE);

test('the bill has what the model reported', () => assertBill(runs));

// After a compaction opencode keeps its newest steps, so the task stays in its context.
test('the task, its title, its subagent and each summary have one context each', async () => {
  const callsOf = (kind: Kind) => runs.through.calls.filter((call) => kindOf(call) === kind);
  const summaries = callsOf('summary').map((call) => [call]);
  assert.ok(summaries.length > 0);
  const conversations = [callsOf('agent'), callsOf('title'), callsOf('subagent'), ...summaries];
  await assertContexts(runs, conversations, 'x-session-id');
});
