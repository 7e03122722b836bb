/** Random conversations with Mastra's own store and with ours. Each step has a new server. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createClient } from '@fastpaca/client';
import { FastpacaStore } from '@fastpaca/client/mastra';
import { InMemoryStore, type MastraCompositeStore } from '@mastra/core/storage';
import { assertSameBills, assertSameRequests, Dice, forEachSeed } from '../support/oracle/index.ts';
import { Provider, withoutUuids, type Block, type ModelRequest } from './anthropic.ts';
import { FEATURES, png, startServer } from './mastra-app.ts';

const client = createClient();
const WORDS = ['Hello', 'Grüße 🚲', '"a"\n\\b', '/attachments/', 'word '.repeat(400)];

function inputOf(tool: string, text: string): object {
  if (tool.startsWith('agent-')) return { prompt: text };
  if (tool.startsWith('workflow-')) return { inputData: { text } };
  if (tool === 'updateWorkingMemory') return { memory: text };
  if (tool !== 'task_write') return { text };
  return { tasks: [{ id: 't', content: text, activeForm: text, status: 'pending' }] };
}

function blocksOf(dice: Dice, { tools = [], messages }: ModelRequest): Block[] {
  const names = tools.map(({ name }) => name).filter((name) => !/^task_(up|co)|^web_/.test(name));
  const say = (): string => `${dice.pick(WORDS)} ${dice.name('n')}`;
  const use = (name: string): Block => {
    return { type: 'tool_use', id: dice.name('toolu'), name, input: inputOf(name, say()) };
  };
  const blocks: Block[] = [];
  if (dice.chance(0.3))
    blocks.push({ type: 'thinking', thinking: say(), signature: dice.name('s') });
  if (dice.chance(0.1)) blocks.push({ type: 'redacted_thinking', data: dice.name('data') });
  if (tools.some(({ name }) => name === 'web_search') && dice.chance(0.5)) {
    const id = dice.name('srvtoolu');
    const page = {
      url: 'https://example.com/',
      title: say(),
      encrypted_content: 'e',
      page_age: null,
    };
    const content = [{ type: 'web_search_result', ...page }];
    blocks.push({ type: 'server_tool_use', id, name: 'web_search', input: { query: say() } });
    blocks.push({ type: 'web_search_tool_result', tool_use_id: id, content });
  }
  const hasResult = JSON.stringify(messages.at(-1)).includes('tool_result');
  const isCalling = names.length > 0 && dice.chance(hasResult ? 0.1 : 0.6);
  if (!isCalling || dice.chance(0.4)) blocks.push({ type: 'text', text: say() });
  if (isCalling && names.includes('lookup') && dice.chance(0.2)) blocks.push(use('lookup'));
  if (isCalling) blocks.push(use(dice.pick(names)));
  return blocks;
}

function questionOf(dice: Dice) {
  const files = [
    { type: 'image', image: png(dice.pick([20, 20, 50_000])), mediaType: 'image/png' },
    { type: 'file', data: btoa('%PDF-1.4'), mediaType: 'application/pdf', filename: 'a.pdf' },
  ] as const;
  const text = { type: 'text', text: `${dice.pick(WORDS)} ${dice.name('q')}` } as const;
  return [{ role: 'user' as const, content: dice.chance(0.3) ? [text, dice.pick(files)] : [text] }];
}

/** Returns the provider, and what the user saw. */
async function play(seed: number, user: string, storage: () => MastraCompositeStore) {
  const [dice, answers] = [new Dice(seed), new Dice(seed + 1_000_000)];
  const provider = new Provider(answers);
  const model = (request: ModelRequest): Response =>
    answers.chance(0.04)
      ? provider.refuse(request)
      : provider.answer(request, blocksOf(answers, request));
  const workingMemory = {
    enabled: dice.chance(0.3),
    scope: dice.pick(['thread', 'resource'] as const),
  };
  const app = {
    model,
    memory: { lastMessages: dice.pick([3, 100, 100]), workingMemory },
    features: [dice.pick(FEATURES), dice.pick(FEATURES)],
  };
  const server = () => startServer({ ...app, storage: storage() });
  const seen: unknown[] = [];
  for (let turns = dice.pick([2, 2, 2, 3]); turns > 0; turns--) {
    const thread = `${user}:${dice.pick(['a', 'a', 'a', 'a', 'a', 'a', 'a', 'b'])}`;
    const memory = { resource: user, thread, options: { readOnly: dice.chance(0.05) } };
    const options = { memory, savePerStep: dice.chance(0.3), maxSteps: 4 };
    const isStream = dice.chance(0.5);
    const outcomeOf = async (run: Promise<object>, isResumed = false) => {
      type Output = Awaited<ReturnType<ReturnType<typeof server>['stream']>>;
      const output = (await run) as Output;
      const { text, finishReason, runId } = await (isStream ? output.getFullOutput() : output);
      // Mastra may suspend while it saves the step before, and then forgets text that it has shown.
      seen.push({ text: isResumed && options.savePerStep ? '' : text, finishReason });
      return finishReason === 'suspended' ? runId : undefined;
    };
    const failed = (error: Error): undefined => void seen.push(error.message);
    const first = server()[isStream ? 'stream' : 'generate'](questionOf(dice), options);
    let runId = await outcomeOf(first).catch(failed);
    // Some runs wait forever.
    while (runId !== undefined && dice.chance(0.9)) {
      const data = { approved: dice.chance(0.7) };
      const next = server()[isStream ? 'resumeStream' : 'resumeGenerate'](data, {
        ...options,
        runId,
      });
      runId = await outcomeOf(next, true).catch(failed);
    }
  }
  return { provider, seen };
}

async function compare(seed: number): Promise<void> {
  const user = `user${seed}x${Date.now()}`;
  const own = new InMemoryStore();
  const oracle = await play(seed, user, () => own);
  // Mastra chooses the prompt, so a small budget changes nothing.
  const budget = seed % 2 === 0 ? 50 : 1_000_000;
  const settings = ({ resourceId }: { resourceId: string }) => {
    return { budget, metadata: { user_id: resourceId, conversation: user } };
  };
  const ours = await play(seed, user, () => new FastpacaStore({ client, settings }));
  assertSameRequests(withoutUuids(ours.provider.requests), withoutUuids(oracle.provider.requests));
  assert.deepEqual(withoutUuids(ours.seen), withoutUuids(oracle.seen));
  const contexts = [];
  for await (const { id, metadata } of client.contexts({ metadata: { conversation: user } })) {
    assert.equal(metadata['user_id'], user, `an erasure of the user would leave ${id}`);
    contexts.push(client.context(id));
  }
  await assertSameBills(contexts, ours.provider.ledger);
}

test("the provider gets what it gets with Mastra's own store, and bills what we report", () =>
  forEachSeed(3, compare));

test('a thread keeps the working memory of its first step, with `savePerStep`', () => compare(790));
