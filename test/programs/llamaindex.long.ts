/** An application on LlamaIndex has other documents in each prompt, and forgets old turns. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { tool } from '../support/tools.ts';
import { startBothWays } from './both-ways.ts';
import { assertContexts } from './contexts.ts';
import type { Request } from './model.ts';
import { assertBill, testBothWays } from './verdicts.ts';
import { itemsOf, lastTextOf, textOf } from './requests.ts';
import type { Launch } from './workspace.ts';

const DONE = 'Bob, the handbook has a page on training.';
const TOPICS = 5;

function launch(baseUrl: string): Launch {
  return {
    command: tool('python', 'llamaindex'),
    args: [join(import.meta.dirname, 'llamaindex/handbook.py')],
    env: { OPENAI_API_BASE: baseUrl, OPENAI_API_KEY: 'none' },
  };
}

/** A side call quotes the whole chat, so the newest question is the last one in its text. */
function questionOf({ body }: Request): { name: string; topic: string } {
  const questions = lastTextOf(body).matchAll(/I am (\w+)\. What are the rules for (\w+)\?/g);
  const [, name = '', topic = ''] = [...questions].at(-1) ?? [];
  return { name, topic };
}

function isSideCall({ body }: Request): boolean {
  return lastTextOf(body).includes('Standalone question:');
}

function answer(request: Request): string {
  const { name, topic } = questionOf(request);
  if (isSideCall(request)) return `Which rules for ${topic} apply to ${name}?`;
  return `${name}, the handbook has a page on ${topic}. Please ask your manager about the details.`;
}

const runBothWays = await startBothWays();
const runs = await runBothWays({ app: 'handbook', launch, script: () => ({ answer }) });

testBothWays(runs, DONE);

test('the bill has what the model reported', () => assertBill(runs));

const turns = runs.through.calls.filter((call) => !isSideCall(call));

test('each turn has its own documents, and the last one lacks the first question', () => {
  const prompts = turns.map(({ body }) => textOf(itemsOf(body)[0] ?? {}));
  assert.equal(new Set(prompts).size, TOPICS);
  assert.doesNotMatch(turns.at(-1)?.steady ?? 'holidays', /holidays/);
});

test('each chat and each side call has one context', async () => {
  const chats = Map.groupBy(turns, (call) => questionOf(call).name);
  const sideCalls = runs.through.calls.filter(isSideCall).map((call) => [call]);
  assert.deepEqual([...chats.keys()], ['Ada', 'Bob']);
  assert.equal(sideCalls.length, chats.size * (TOPICS - 1));
  await assertContexts(runs, [...chats.values(), ...sideCalls]);
});
