/** Runs of Mastra's agents: approvals, erasure and usage. mastra.ts imports these tests. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { createClient } from '@fastpaca/client';
import { FastpacaStore, withUsage, type FastpacaStoreOptions } from '@fastpaca/client/mastra';
import { Agent } from '@mastra/core/agent';
import { RequestContext } from '@mastra/core/request-context';
import { InMemoryStore, type WorkflowsStorage } from '@mastra/core/storage';
import type { WorkflowRunState } from '@mastra/core/workflows';
import { Memory } from '@mastra/memory';
import { assertSameBills, Dice } from '../support/oracle/index.ts';
import { Provider, type Block, type ModelRequest } from './anthropic.ts';
import { eraseUser } from './erase-user.ts';
import { startServer, type ServerOptions } from './mastra-app.ts';

type ServerKind = Pick<ServerOptions, 'isRouter' | 'hasUsage' | 'unlisted'>;

const client = createClient();
const DONE = { type: 'text', text: 'Done.' };
const settings = ({ resourceId }: { resourceId: string }) => ({
  metadata: { user_id: resourceId },
});

function use(name: string, input: object = { text: 'secret' }): Block {
  return { type: 'tool_use', id: `toolu_${name}`, name, input };
}

/** A server whose model gives these answers, then ends each turn. */
function serverWith(answers: Block[], options: FastpacaStoreOptions = {}, kind: ServerKind = {}) {
  const provider = new Provider(new Dice(1));
  const storage = new FastpacaStore({ settings, ...options });
  const agent = startServer({
    storage,
    model: (request) => provider.answer(request, [answers.shift() ?? DONE]),
    memory: { workingMemory: { enabled: true } },
    features: ['refund', 'doctor'],
    ...kind,
  });
  return { agent, provider, storage };
}

/** The kinds of the contexts that have a text. Snapshots may be compressed, so any run counts. */
async function holders(prefix: string, text: string): Promise<string[]> {
  const kinds = [];
  for await (const { id, message_count } of client.contexts({ prefix })) {
    const kind = String(id.slice(prefix.length).split(':')[0]);
    const has = JSON.stringify(await client.context(id).getTail()).includes(text);
    if (has || (kind === 'run' && message_count > 0)) kinds.push(kind);
  }
  return kinds;
}

/** Two levels of sub-agents. The first writes its working memory, then waits for an approval. */
async function delegate(prefix: string, user: string, options: FastpacaStoreOptions = {}) {
  const prompt = { prompt: 'secret' };
  const remember = use('updateWorkingMemory', { memory: 'secret' });
  const answers = [use('agent-doctor', prompt), use('agent-lab', prompt), DONE, remember];
  const { agent, storage } = serverWith([...answers, use('refund')], { prefix, ...options });
  await agent.generate('secret', { memory: { resource: user, thread: 't' } });
  const runs = ['run', 'run', 'run', 'run'];
  const threads = ['thread', 'thread', 'thread'];
  assert.deepEqual(await holders(prefix, 'secret'), ['resource', ...runs, ...threads]);
  return storage;
}

test("the erasure of a user takes the sub-agents' threads, working memory and runs", async () => {
  await delegate('erased:', 'u-17');
  await eraseUser('u-17');
  assert.deepEqual(await holders('erased:', 'secret'), []);
});

test('without settings, all that a user and her sub-agents wrote is hers', async () => {
  await delegate('named:', 'zoë', { settings: {} });
  await client.eraseContexts({ user: 'zoë' });
  assert.deepEqual(await holders('named:', 'secret'), []);
  assert.equal((await client.contexts({ prefix: 'named:index:' }).next()).done, false);
});

for (const [kind, options] of Object.entries({ with: {}, without: { settings: {} } })) {
  test(`the sub-agents of a caller without a memory write as its user, ${kind} settings`, async () => {
    const [prefix, resource, prompt] = [`router-${kind}:`, `u-${kind}`, { prompt: 'secret' }];
    const remember = use('updateWorkingMemory', { memory: 'secret' });
    const answers = [use('agent-doctor', prompt), use('agent-lab', prompt), remember];
    const { agent, storage } = serverWith(answers, { prefix, ...options }, { isRouter: true });
    await agent.generate('secret', { memory: { resource, thread: 't' } });
    // The run has ended, so only the stored threads tell their user.
    const memory = (await storage.getStore('memory')) ?? assert.fail();
    await memory.updateResource({ resourceId: `${resource}-doctor`, workingMemory: 'secret' });
    const kinds = ['resource', 'resource', 'thread', 'thread'];
    assert.deepEqual(await holders(prefix, 'secret'), kinds);
    await client.eraseContexts({ user: resource });
    assert.deepEqual(await holders(prefix, 'secret'), []);
  });
}

test("a user whose id ends as a sub-agent's keeps her threads", async () => {
  const { agent } = serverWith([], { prefix: 'ending:' });
  const memory = { resource: 'the-doctor', thread: `chat-${crypto.randomUUID()}` };
  await agent.generate('secret', { memory });
  await eraseUser('the');
  assert.deepEqual(await holders('ending:', 'secret'), ['thread']);
  await eraseUser('the-doctor');
  assert.deepEqual(await holders('ending:', 'secret'), []);
});

test("deleting a thread erases its runs and the sub-agents' threads", async () => {
  const storage = await delegate('deleted:', 'u-18');
  await new Memory({ storage }).deleteThread('t');
  assert.deepEqual(await holders('deleted:', 'secret'), ['resource']);
});

test("a thread whose ids only look like a sub-agent's stays with its user", async () => {
  const { storage } = serverWith([], { prefix: 'alike:' });
  const memory = new Memory({ storage, options: { workingMemory: { enabled: true } } });
  const own = { threadId: `support-${crypto.randomUUID()}`, resourceId: 'anna-maria' };
  await memory.createThread({ threadId: 'support', resourceId: 'anna' });
  await memory.createThread({ ...own, title: 'secret' });
  await memory.updateWorkingMemory({ ...own, workingMemory: 'secret' });
  await memory.deleteThread('support');
  await eraseUser('anna');
  assert.deepEqual(await holders('alike:', 'secret'), ['resource', 'thread']);
  await eraseUser('anna-maria');
  assert.deepEqual(await holders('alike:', 'secret'), []);
});

for (const [kind, options] of Object.entries({ with: {}, without: { settings: {} } })) {
  test(`without an instance of Mastra, the caller's answer tells its sub-agents' threads, ${kind} settings`, async () => {
    const prefix = `bare-${kind}:`;
    const prompt = { prompt: 'secret' };
    const remember = use('updateWorkingMemory', { memory: 'secret' });
    const answers = [use('agent-doctor', prompt), use('agent-lab', prompt), remember];
    const { agent, storage } = serverWith(answers, { prefix, ...options }, { hasUsage: false });
    storage.__registerMastra({});
    await agent.generate('secret', { memory: { resource: 'u-20', thread: 't' } });
    assert.deepEqual(await holders(prefix, 'secret'), ['resource', 'thread', 'thread', 'thread']);
    await eraseUser('u-20');
    assert.deepEqual(await holders(prefix, 'secret'), []);
  });
}

/** The holders of a sub-agent's words before and after an erasure, if its caller never answers. */
async function eraseBeforeAnswer(user: string, method: 'generate' | 'stream', kind: ServerKind) {
  const [provider, prefix] = [new Provider(new Dice(1)), `${user}:`];
  const held: string[][] = [];
  let calls = 0;
  async function model(request: ModelRequest): Promise<Response> {
    calls += 1;
    if (calls === 1) return provider.answer(request, [use('agent-doctor', { prompt: 'secret' })]);
    if (request.model.includes('sonnet')) return provider.answer(request, [DONE]);
    // A caller that dies here leaves the store as it is now.
    held.push(await holders(prefix, 'secret'));
    await eraseUser(user);
    held.push(await holders(prefix, 'secret'));
    return Response.json({}, { status: 400 });
  }
  const storage = new FastpacaStore({ prefix });
  const agent = startServer({ storage, model, features: ['doctor'], ...kind });
  const options = { memory: { resource: user, thread: 't' } };
  if (method === 'generate') await assert.rejects(agent.generate('Hi', options));
  else await (await agent.stream('Hi', options)).consumeStream();
  return held;
}

for (const unlisted of ['chosen', 'outside'] as const) {
  for (const method of ['generate', 'stream'] as const) {
    test(`an unlisted sub-agent writes as the user before its caller answers: ${unlisted}, ${method}`, async () => {
      const held = await eraseBeforeAnswer(`known-${unlisted}-${method}`, method, { unlisted });
      assert.deepEqual(held, [['thread'], []]);
    });

    test(`an unlisted sub-agent draws a warning if its caller lacks withUsage: ${unlisted}, ${method}`, async (t) => {
      const { mock } = t.mock.method(console, 'warn', () => {});
      const kind = { unlisted, hasUsage: false };
      await eraseBeforeAnswer(`unknown-${unlisted}-${method}`, method, kind);
      const warnings = mock.calls.map((call) => String(call.arguments[0])).join('\n');
      assert.match(warnings, /t-\S+ of \S+-doctor .* in withUsage/);
    });
  }
}

test('a listed sub-agent writes as the user without withUsage', async (t) => {
  const { mock } = t.mock.method(console, 'warn', () => {});
  const held = await eraseBeforeAnswer('listed', 'generate', { hasUsage: false });
  assert.deepEqual(held, [['thread'], []]);
  assert.equal(mock.callCount(), 0);
});

test("a sub-agent that a model invents takes no other user's thread", async () => {
  const { agent } = serverWith([use('agent-marie', { prompt: 'Hi' })], { prefix: 'invented:' });
  await agent.generate('Hi', { memory: { resource: 'eva', thread: 'chat' } });
  const memory = { resource: 'eva-marie', thread: `chat-${crypto.randomUUID()}` };
  await agent.generate('secret', { memory });
  await eraseUser('eva');
  assert.deepEqual(await holders('invented:', 'secret'), ['thread']);
  await eraseUser('eva-marie');
  assert.deepEqual(await holders('invented:', 'secret'), []);
});

test('another process lists a run that waits, and approves it', async () => {
  const { agent } = serverWith([use('refund')]);
  await agent.generate('Refund it.', { memory: { resource: 'ann', thread: 'elsewhere' } });
  const approve = promisify(execFile)(process.execPath, ['mastra-approve.ts', 'elsewhere']);
  assert.match((await approve).stdout, /^\[[^\n]*"tool_result"[^\n]*refunded/);
  assert.deepEqual((await agent.listSuspendedRuns({ threadId: 'elsewhere' })).runs, []);
});

test('of concurrent approvals on several servers, one resumes the run', async () => {
  const memory = { resource: 'ben', thread: 'twice' };
  const { runId = '' } = await serverWith([use('refund')]).agent.generate('Refund.', { memory });
  const servers = [serverWith([]), serverWith([]), serverWith([])];
  await Promise.allSettled(servers.map(({ agent }) => agent.approveToolCallGenerate({ runId })));
  assert.equal(servers.flatMap(({ provider }) => provider.requests).length, 1);
});

test('an answer that does not wait stores no run', async () => {
  const { agent } = serverWith([use('agent-doctor', { prompt: 'Hi' })], { prefix: 'plain:' });
  await agent.generate('Hi', { memory: { resource: 'r', thread: 't' } });
  assert.equal((await client.contexts({ prefix: 'plain:run:' }).next()).done, true);
});

test('a run whose request context refers to the store gets no other run', async () => {
  const { agent, storage } = serverWith([use('refund')]);
  const runs = (await storage.getStore('workflows')) ?? assert.fail();
  const snapshot = snapshotOf('other', 'running');
  await runs.persistWorkflowSnapshot({ workflowName: 'w', runId: 'other', snapshot });
  const requestContext = new RequestContext<unknown>([['runs', runs]]);
  const memory = { resource: 'cy', thread: 'context' };
  const { runId = '' } = await agent.generate('Refund.', { memory, requestContext });
  const stored = await runs.loadWorkflowSnapshot({ workflowName: 'agentic-loop', runId });
  assert.deepEqual([stored?.status, stored?.requestContext?.['runs']], ['suspended', {}]);
});

function snapshotOf(runId: string, status: WorkflowRunState['status']): WorkflowRunState {
  const paths = { activePaths: [], activeStepsPath: {}, suspendedPaths: {}, waitingPaths: {} };
  const rest = { value: {}, context: {}, serializedStepGraph: [], resumeLabels: {}, timestamp: 1 };
  return { runId, status, ...paths, ...rest };
}

test("answers 200 random calls on runs and thread state as Mastra's own store does", async () => {
  const [ours, theirs] = [new FastpacaStore({ prefix: 'runs:' }), new InMemoryStore()];
  const dice = new Dice(17);
  const varying = ['updatedAt', 'workflow_name', 'run_id'];
  const plain = (value: unknown): unknown =>
    JSON.parse(JSON.stringify([value], (key, each) => (varying.includes(key) ? undefined : each)));
  for (let step = 0; step < 200; step++) {
    const [workflowName, runId] = [dice.pick(['w', 'ü:']), dice.pick(['a', 'b:', 'c'.repeat(99)])];
    const [key, resourceId] = [{ workflowName, runId }, `of ${runId}`];
    const status = dice.pick(['running', 'suspended', 'success'] as const);
    const guard = dice.pick([{}, { expectedStatus: 'suspended' }] as const);
    const run = { ...key, resourceId, snapshot: snapshotOf(runId, status), ...guard };
    const result = {
      status: 'success',
      output: step,
      payload: 1,
      startedAt: 1,
      endedAt: 2,
    } as const;
    const filter = dice.pick([{}, { workflowName }, { resourceId }, { status }]);
    const paging = dice.pick([{}, { page: 1, perPage: 2 }]);
    const save = (runs: WorkflowsStorage) =>
      runs.persistWorkflowSnapshot({ ...run, createdAt: new Date(step) });
    const onRuns = dice.pick<(runs: WorkflowsStorage) => Promise<unknown>>([
      save,
      save,
      (runs) => runs.updateWorkflowState({ ...key, opts: { status, ...guard } }),
      (runs) => runs.updateWorkflowResults({ ...key, stepId: 's', result, requestContext: {} }),
      (runs) => runs.loadWorkflowSnapshot(key),
      (runs) => runs.loadWorkflowRunStatus(key),
      (runs) => runs.getWorkflowRunById(step % 2 === 0 ? key : { runId }),
      (runs) => runs.listWorkflowRuns({ ...filter, ...paging }),
      (runs) => runs.deleteWorkflowRunById(key),
    ]);
    const slot = { threadId: runId, type: workflowName };
    const change = dice.pick(['set', 'delete', 'none', 'none', 'none', 'none']);
    const answer = async (store: FastpacaStore) => {
      const state = (await store.getStore('threadState')) ?? assert.fail();
      if (change === 'set') await state.setState({ ...slot, value: [step] });
      if (change === 'delete') await state.deleteState(slot);
      const runs = (await store.getStore('workflows')) ?? assert.fail();
      return plain([step, await onRuns(runs), await state.getState(slot)]);
    };
    assert.deepEqual(await answer(ours), await answer(theirs));
  }
});

test('a report that fails leaves the answer alone', async (t) => {
  const logged = new Promise((resolve) => t.mock.method(console, 'error', resolve));
  const refusing = createClient({
    fetch: async (url, init) =>
      String(url).endsWith('/usage') ? new Response('{}', { status: 403 }) : fetch(url, init),
  });
  const { agent } = serverWith([], { client: refusing });
  const { text } = await agent.generate('Hi', { memory: { resource: 'r', thread: 'refused' } });
  assert.deepEqual([text, ((await logged) as { status: number }).status], ['Done.', 403]);
});

test('equal calls that save nothing are each billed, with the cache of the AI SDK 5', async () => {
  const model = {
    specificationVersion: 'v2',
    provider: 'anthropic.messages',
    modelId: 'claude',
    supportedUrls: {},
    doGenerate: async () => ({
      content: [DONE],
      finishReason: 'stop',
      usage: { inputTokens: 10, outputTokens: 2, cachedInputTokens: 300 },
      providerMetadata: { anthropic: { cacheCreationInputTokens: 50 } },
      warnings: [],
    }),
  } as never;
  const reports: Promise<unknown>[] = [];
  const own = new Memory({ storage: new FastpacaStore(), options: { readOnly: true } });
  const memory = withUsage(withUsage(own), { waitUntil: (work) => reports.push(work) });
  const agent = new Agent({ id: 'a', name: 'A', instructions: 'Answer.', model, memory });
  const counts = { input_tokens: 360, cached_tokens: 300, cache_write_tokens: 50 };
  const ledger = [];
  while (ledger.length < 3) {
    await agent.generate('Hi', { memory: { resource: 'r', thread: 'equal' } });
    ledger.push({ model: 'claude', ...counts, output_tokens: 2 });
    await Promise.all(reports);
    await assertSameBills([client.context('mastra:thread:equal')], ledger, 0);
  }
});

test('withUsage refuses a memory with another storage', async () => {
  const memory = withUsage(new Memory({ storage: new InMemoryStore() }));
  await assert.rejects(memory.getInputProcessors(), /Give it a FastpacaStore/);
});
