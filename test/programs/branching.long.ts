/** Programs whose calls are no line: their contexts form families, and recall finds every answer. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { tool } from '../support/tools.ts';
import { startBothWays, type Runs } from './both-ways.ts';
import type { Script } from './model.ts';
import { assertBill, assertFinished } from './verdicts.ts';

const runBothWays = await startBothWays();
/** Each answer has a word of its own. */
const WORD = /ZX\d+/;
const sentenceOf = (n: number) => `This is what the model has to say under ZX${1000 + n}.`;

function scriptOf(answerOf: (n: number) => string): Script {
  let requests = 0;
  let answers = 0;
  return {
    answer: () => answerOf(++answers),
    limitOf: () => (++requests % 30 === 0 ? 'rate_limit_exceeded' : undefined),
  };
}

async function assertFindable({ app, store, through }: Runs): Promise<void> {
  const missing: string[] = [];
  for (const { answer } of through.calls) {
    const [word] = WORD.exec(String(answer)) ?? assert.fail();
    const { passages } = await store.recall(word, { metadata: { app } });
    if (!JSON.stringify(passages).includes(word)) missing.push(word);
  }
  assert.deepEqual(missing, []);
}

const PROGRAMS = [
  {
    name: 'DSPy',
    app: 'tickets',
    answerOf: (n: number) => `<plan>\n${sentenceOf(n)}\n</plan>\n\n<team>\nbilling\n</team>`,
    // Four examples and twenty tickets, of which one goes on from an example.
    families: 23,
  },
  // The guardrail's first request has no answer that would link it to the chat.
  { name: "the Agents SDK's guardrail", app: 'guardrail', answerOf: sentenceOf, families: 2 },
  { name: "LangChain's best of four", app: 'best_of_four', answerOf: sentenceOf, families: 1 },
  {
    name: 'smolagents',
    app: 'two_tasks',
    answerOf: (n: number) =>
      `Thought: ${sentenceOf(n)}\n<code>\n${n % 4 === 0 ? 'final_answer' : 'print'}(${n})\n`,
    // The first answer comes back rewritten, after a task that is too short to tell its chat.
    families: 2,
  },
];

for (const { name, app, answerOf, families } of PROGRAMS) {
  test(name, async (t) => {
    const runs = await runBothWays({
      app,
      script: () => scriptOf(answerOf),
      launch: (baseUrl) => ({
        command: tool('python', 'branching'),
        args: [join(import.meta.dirname, `branching/${app}.py`)],
        env: {
          OPENAI_BASE_URL: baseUrl,
          OPENAI_API_KEY: 'none',
          // Else DSPy tries to download a list of models.
          LITELLM_LOCAL_MODEL_COST_MAP: 'true',
        },
      }),
    });
    assertFinished(runs.direct, 'Done.');
    assertFinished(runs.through, 'Done.');
    assert.equal(runs.through.calls.length, runs.direct.calls.length);
    await assertBill(runs);

    const contexts = await Array.fromAsync(runs.store.contexts({ metadata: { app } }));
    const roots = new Set(contexts.map(({ id, metadata }) => metadata['root_context'] ?? id));
    const sizes = contexts.map(({ last_seq }) => last_seq).toSorted((a, b) => a - b);
    t.diagnostic(`${runs.through.calls.length} calls; messages of each context: ${sizes}`);
    assert.equal(roots.size, families);
    await assertFindable(runs);
  });
}
