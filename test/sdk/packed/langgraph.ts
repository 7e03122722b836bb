/** The checkpointer of the packed client: its makers' conformance suite, and a graph. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { promisify } from 'node:util';
import { Annotation, Command, INTERRUPT, interrupt, MemorySaver, Send, START, StateGraph } from '@langchain/langgraph';
import { emptyCheckpoint, type BaseCheckpointSaver } from '@langchain/langgraph-checkpoint';
import { until, PATIENT } from '../../support/processes.ts';
import { importAdapters } from '../package.ts';
import { app, client, sdk, url } from '../setup.ts';

const run = promisify(execFile);
/** The suite needs the global functions of a runner like this one. */
const VITEST = '../node_modules/vitest/vitest.mjs';

const { langgraph } = await importAdapters(app);
const PHOTO = crypto.getRandomValues(new Uint8Array(65_536));
const REVIEWS = 10;
const META = { source: 'update', step: -1, parents: {} } as const;
const list = Annotation<string[]>({ reducer: (all, more) => [...all, ...more], default: () => [] });
const State = Annotation.Root({ file: Annotation<{ readonly photo: Uint8Array }>, log: list });

/** A graph whose reviews run at the same time, until one of them asks a person. `open`: called for each step, as if by another process. */
async function story(open: () => BaseCheckpointSaver): Promise<unknown> {
  let reviews = 0;
  const graph = () =>
    new StateGraph(State)
      .addNode('write', () => ({ file: { photo: PHOTO.slice(0, 100) }, log: ['written'] }))
      .addNode('review', ({ number }: { number: number }) => {
        reviews++;
        return { log: [number === 7 ? `7: ${interrupt('Is it good?')}` : `${number}: good`] };
      })
      .addEdge(START, 'write')
      .addConditionalEdges('write', () => Array.from({ length: REVIEWS }, (_, number) => new Send('review', { number })), ['review'])
      .compile({ checkpointer: open() });
  const thread = { configurable: { thread_id: 'story' } };
  await graph().invoke({ log: ['asked'] }, thread);
  const waiting = await graph().getState(thread);
  const answered = await graph().invoke(new Command({ resume: 'yes' }), thread);
  const fork = await graph().updateState(waiting.config, { log: ['edited'] }, 'write');
  await graph().invoke(null, fork);
  const edited = await graph().invoke(new Command({ resume: 'no' }), thread);
  const history: unknown[] = [];
  for await (const { values, next, metadata, tasks } of graph().getStateHistory(thread)) history.push([values, next, metadata, tasks.map(({ name, interrupts }) => [name, interrupts.length])]);
  return { reviews, answered, edited, history };
}

describe('the checkpointer for LangGraph', () => {
  test('passes the conformance suite of LangGraph', async () => {
    writeFileSync(join(app, 'conformance.test.mjs'), `
      import { createClient } from '@fastpaca/client';
      import { FastpacaSaver } from '@fastpaca/client/langgraph';
      import { deltaChannelHistoryTests, validate } from '@langchain/langgraph-checkpoint-validation';
      const client = createClient();
      let savers = 0;
      const initializer = { checkpointerName: 'FastpacaSaver', createCheckpointer: () => new FastpacaSaver({ client, prefix: \`conformance-\${savers++}:\` }) };
      validate(initializer);
      deltaChannelHistoryTests(initializer);   // not part of the default suite
    `);
    const { stdout } = await run(process.execPath, [VITEST, 'run', '--globals', '--testTimeout=60000', '--hookTimeout=60000'], { cwd: app, env: { ...process.env, FASTPACA_URL: url, NO_COLOR: '1' } })
      .catch((error: { stdout: string; stderr: string }) => assert.fail(error.stdout + error.stderr));
    assert.match(stdout, /Tests +726 passed \(726\)/);
  });

  test('continues a graph in other processes and goes back in time, as one in memory does', async () => {
    const memory = new MemorySaver();
    const stored = await story(() => new langgraph.FastpacaSaver({ client: sdk.createClient({ baseUrl: url }) }));
    assert.deepEqual(stored, await story(() => memory));
    assert.partialDeepStrictEqual(stored, { reviews: 2 * (REVIEWS + 1), answered: { file: { photo: PHOTO.slice(0, 100) } } });
  });

  test('sends as much for a step of a long thread as for one of a short thread', async () => {
    let calls = 0;
    let bytes = 0;
    const counted: typeof fetch = (input, init) => {
      calls++;
      bytes += String(init?.body ?? '').length;
      return fetch(input, init);
    };
    const checkpointer = new langgraph.FastpacaSaver({ client: sdk.createClient({ baseUrl: url, fetch: counted, ...PATIENT }) });
    const graph = new StateGraph(Annotation.Root({ photo: Annotation<Uint8Array>, count: Annotation<number> })).addNode('add', ({ count }) => ({ count: count + 1 })).addEdge(START, 'add').compile({ checkpointer });
    const step = async (input: object): Promise<{ calls: number; bytes: number }> => {
      [calls, bytes] = [0, 0];
      await graph.invoke(input, { configurable: { thread_id: 'long' } });
      return { calls, bytes };
    };
    await step({ photo: PHOTO, count: 0 });
    const early = await step({ count: 1 });
    for (let i = 0; i < 25; i++) await step({ count: i });
    const late = await step({ count: 1 });
    assert.equal(late.calls, early.calls);
    assert.ok(late.bytes < 1.1 * early.bytes && late.bytes < PHOTO.length / 2, JSON.stringify({ early, late }));
    assert.deepEqual((await graph.getState({ configurable: { thread_id: 'long' } })).values, { photo: PHOTO, count: 2 });
  });

  test('keeps the writes of tasks that end at the same time, however often they are sent', async () => {
    const savers = [client, sdk.createClient({ baseUrl: url })].map((one) => new langgraph.FastpacaSaver({ client: one }));
    const [saver = assert.fail()] = savers;
    const saved = await saver.put({ configurable: { thread_id: 'writes' } }, emptyCheckpoint(), META, {});
    const tasks = Array.from({ length: 30 }, (_, i) => `task ${i + 10}`);
    const send = (text: string): Promise<unknown> => Promise.all(savers.flatMap((one) => tasks.map((task) => one.putWrites(saved, [['log', `${text} ${task}`], ['log', null]], task))));
    await send('first');
    const { message_count } = await client.context('langgraph:writes').info();
    await send('second');
    assert.equal((await client.context('langgraph:writes').info()).message_count, message_count);
    for (const question of ['one', 'two']) await saver.putWrites(saved, [[INTERRUPT, question]], 'task 10');
    const writes = tasks.flatMap((task) => [[task, 'log', `first ${task}`], [task, 'log', null]]);
    assert.deepEqual((await saver.getTuple(saved))?.pendingWrites, [['task 10', INTERRUPT, 'two'], ...writes]);
  });

  test('erases a thread, whose id can be used again', async () => {
    const saver = new langgraph.FastpacaSaver({ client });
    const config = { configurable: { thread_id: 'erased' } };
    await saver.deleteThread('erased');
    const first = { ...emptyCheckpoint(), channel_versions: { video: 1 } };
    const video = Buffer.concat(Array.from({ length: 40 }, () => PHOTO));
    const saved = await saver.put(config, { ...first, channel_values: { video } }, META, { video: 1 });
    await saver.putWrites(saved, [['video', video]], 'task');
    const stored = await saver.getTuple(config);
    assert.deepEqual([stored?.checkpoint.channel_values['video'], stored?.pendingWrites], [new Uint8Array(video), [['task', 'video', new Uint8Array(video)]]]);
    await saver.deleteThread('erased');
    assert.equal(await saver.getTuple(config), undefined);
    const context = client.context('langgraph:erased');
    await until('the erasure', async () => (await context.info()).erasing === undefined);
    for await (const message of context.messages({ include: 'all' })) assert.deepEqual(message.parts, []);
    await saver.put(config, { ...first, channel_values: { video } }, META, {});
    assert.partialDeepStrictEqual(await saver.getTuple(saved), { checkpoint: { channel_values: {} }, pendingWrites: [] });
  });
});
