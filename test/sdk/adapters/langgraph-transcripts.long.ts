/** The transcripts of LangGraph's threads, by real graphs, and as the store's readers show them. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { AIMessage, HumanMessage, RemoveMessage, ToolMessage } from '@langchain/core/messages';
import {
  Annotation,
  Command,
  DeltaChannel,
  interrupt,
  MemorySaver,
  MessagesAnnotation,
  messagesDeltaReducer,
  messagesStateReducer,
  START,
  StateGraph,
} from '@langchain/langgraph';
import type { BaseCheckpointSaver } from '@langchain/langgraph-checkpoint';
import { createClient, type Message } from '../../../sdk/src/index.ts';
import { FastpacaSaver, type FastpacaSaverOptions } from '../../../sdk/src/langgraph.ts';
import { isCheckpointRow } from '../../../src/messages/roles.ts';
import { readableText } from '../../../src/messages/message-texts.ts';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { call, PATIENT, until } from '../../support/processes.ts';
import { execute, ROOT } from '../../support/programs.ts';
import { checkOutRelease, RELEASES } from '../../support/released.ts';

const { cluster, postgres } = await startArchivedCluster(1, {});
const { url } = cluster.node(0);
const client = createClient({ baseUrl: url, ...PATIENT });
// The last release whose threads have no transcript.
const source = join(checkOutRelease(['sdk/src'], RELEASES[11]), 'sdk/src');
const released: { createClient: typeof createClient; FastpacaSaver: typeof FastpacaSaver } = {
  ...(await import(join(source, 'index.ts'))),
  ...(await import(join(source, 'langgraph.ts'))),
};
const oldClient = released.createClient({ baseUrl: url, ...PATIENT });

const saver = (options: FastpacaSaverOptions = {}) =>
  new FastpacaSaver({ client, prefix: '', ...options });
const oldSaver = (options: FastpacaSaverOptions = {}) =>
  new released.FastpacaSaver({ client: oldClient, prefix: '', ...options });
const thread = (thread_id: string) => ({ configurable: { thread_id } });
const cli = (...args: string[]) =>
  execute('cli/fastpaca.js', args, { cwd: ROOT, env: { FASTPACA_URL: url } });

type State = Record<string, { content: unknown; id?: string }[]>;
type Node = (state: State) => object;
const listOf = (reducer: unknown) => Annotation({ reducer, default: () => [] } as never);
const CHANNELS = {
  list: () => listOf(messagesStateReducer),
  delta: () => new DeltaChannel(messagesDeltaReducer, { snapshotFrequency: 5 }),
  appended: () => listOf((all: unknown[], more: unknown[]) => [...all, ...more]),
};

/** By default, the node answers the newest message of the first channel. */
function chat(checkpointer: BaseCheckpointSaver, channels: object, node?: Node) {
  const [name = ''] = Object.keys(channels);
  const echo: Node = (state) => ({ [name]: [new AIMessage(`re ${state[name]?.at(-1)?.content}`)] });
  return new StateGraph(Annotation.Root(channels as typeof MessagesAnnotation.spec))
    .addNode('model', (node ?? echo) as never)
    .addEdge(START, 'model')
    .compile({ checkpointer });
}
const plainChat = (checkpointer: BaseCheckpointSaver, node?: Node) =>
  chat(checkpointer, MessagesAnnotation.spec, node);
const ask = (text: string) => ({ messages: [new HumanMessage(text)] });

async function messagesOf(id: string): Promise<Message[]> {
  const rows = await Array.fromAsync(client.context(id).messages());
  return rows.filter((row) => !isCheckpointRow(row));
}
const textsOf = async (id: string) => (await messagesOf(id)).map((one) => readableText(one.parts));
const turns = (...questions: string[]) => questions.flatMap((text) => [text, `re ${text}`]);

describe('a transcript', () => {
  for (const [kind, channel] of Object.entries(CHANNELS)) {
    for (const durability of ['sync', 'async', 'exit'] as const) {
      test(`has each message once, in order: ${kind}, ${durability}`, async () => {
        const id = `${kind} ${durability}`;
        // Two processes take turns, and the person repeats herself.
        const graphs = [saver(), saver()].map((one) => chat(one, { messages: channel() }));
        const questions = ['a', 'yes', 'b', 'yes', 'yes', 'c'];
        for (const [index, text] of questions.entries()) {
          await graphs[index % 2]?.invoke(ask(text), { ...thread(id), durability });
        }
        assert.deepEqual(await textsOf(id), turns(...questions));
      });
    }

    test(`begins at the next step of a thread of 0.5.0: ${kind}`, async () => {
      const id = `released ${kind}`;
      const say = (by: BaseCheckpointSaver, text: string) =>
        chat(by, { messages: channel() }).invoke(ask(text), thread(id));
      for (const text of 'abcd') await say(oldSaver(), text);
      assert.deepEqual(await textsOf(id), []);
      await say(saver(), 'e');
      assert.deepEqual(await textsOf(id), turns(...'abcde'));
      await say(oldSaver(), 'f');
      await chat(saver(), { messages: channel() }).updateState(thread(id), ask('g'));
      assert.deepEqual(await textsOf(id), [...turns(...'abcdef'), 'g']);
    });

    test(`costs no call, and only the new messages: ${kind}`, async () => {
      const costs: { calls: number; sent: number }[] = [];
      for (const version of [released, { createClient, FastpacaSaver }]) {
        const cost = { calls: 0, sent: 0 };
        const counted: typeof fetch = (input, init) => {
          cost.calls++;
          cost.sent += String(init?.body).split('"id":"message:').length - 1;
          return fetch(input, init);
        };
        const options = {
          client: version.createClient({ baseUrl: url, fetch: counted, ...PATIENT }),
        };
        const config = { ...thread(`cost ${kind} ${costs.length}`), durability: 'exit' } as const;
        for (const text of 'abcdefg') {
          await chat(new version.FastpacaSaver(options), { messages: channel() }).invoke(
            ask(text),
            config,
          );
        }
        costs.push(cost);
      }
      assert.equal(costs[1]?.sent, 14);
      // The places of a checkpoint's several writes are random, and so is the number of reads.
      if (kind !== 'delta') assert.equal(costs[1]?.calls, costs[0]?.calls);
    });
  }

  for (const kind of ['list', 'delta'] as const) {
    test(`keeps what is trimmed, and follows a replacement: ${kind}`, async () => {
      const id = `edits ${kind}`;
      const graph = chat(saver(), { messages: CHANNELS[kind]() });
      const [question, answer] = (await graph.invoke(ask('a'), thread(id))).messages;
      const messages = [
        new RemoveMessage({ id: String(question?.id) }),
        new AIMessage({ id: String(answer?.id), content: 'better' }),
      ];
      await graph.updateState(thread(id), { messages });
      await client.context(id).patchMessageMetadata(`message:${answer?.id}`, { vote: 'up' });
      for (const text of 'bcd') await graph.invoke(ask(text), thread(id));
      assert.deepEqual(await textsOf(id), ['a', 'better', ...turns(...'bcd')]);
      assert.deepEqual((await messagesOf(id))[1]?.metadata, { vote: 'up' });
    });

    test(`has the messages of every branch once: ${kind}`, async () => {
      const id = `branches ${kind}`;
      const graph = chat(saver(), { messages: CHANNELS[kind]() });
      await graph.invoke(ask('a'), thread(id));
      const { config } = await graph.getState(thread(id));
      await graph.invoke(ask('b'), thread(id));
      await graph.invoke(ask('c'), config);
      assert.deepEqual(await textsOf(id), turns(...'abc'));
      await Promise.all([...'de'].map((text) => graph.invoke(ask(text), thread(id))));
      assert.deepEqual((await textsOf(id)).toSorted(), turns(...'abcde').toSorted());
    });

    test(`waits for an interrupted step, and has what a subgraph returns: ${kind}`, async () => {
      const id = `interrupted ${kind}`;
      const inner = new StateGraph(MessagesAnnotation)
        .addNode('ask', () => ({ messages: [new AIMessage(`got ${interrupt('Sure?')}`)] }))
        .addEdge(START, 'ask')
        .compile();
      const helper = plainChat(undefined as never);
      const graph = () =>
        new StateGraph(Annotation.Root({ messages: CHANNELS[kind]() as never }))
          .addNode('first', async () => {
            await helper.invoke(ask('private'));
            return { messages: [new AIMessage('meanwhile')] } as never;
          })
          .addNode('second', inner as never)
          .addEdge(START, 'first')
          .addEdge(START, 'second')
          .compile({ checkpointer: saver() });
      await graph().invoke(ask('a') as never, thread(id));
      assert.deepEqual(await textsOf(id), ['a']);
      await graph().invoke(new Command({ resume: 'yes' }) as never, thread(id));
      assert.deepEqual(await textsOf(id), ['a', 'meanwhile', 'got yes']);
    });
  }

  test('is of `messages`, or else of a channel with another name', async () => {
    const history = [['user', 'a'], { role: 'assistant', content: 'b' }, 17, { role: 'writes' }];
    const other = { history: CHANNELS.appended() };
    await chat(saver(), other, () => ({})).invoke({ history } as never, thread('named'));
    assert.deepEqual(await textsOf('named'), ['a', 'b']);
    const both = chat(saver(), { ...MessagesAnnotation.spec, ...other });
    await both.invoke({ ...ask('c'), history } as never, thread('both'));
    assert.deepEqual(await textsOf('both'), turns('c'));
  });

  test('makes no checkpoint fail, however many or odd its messages are', async () => {
    const many = Array.from({ length: 1100 }, (_, index) => String(index));
    const deep = Array.from({ length: 70 }).reduce((inner) => ({ inner }), {});
    const messages = [
      ...many.map((text) => new HumanMessage(text)),
      new AIMessage({ content: '', tool_calls: [{ id: 'c', name: 'f', args: { deep } }] }),
      new HumanMessage({ id: `\n${'é'.repeat(300)}`, content: 'odd id' }),
    ];
    const graph = plainChat(saver({ branching: false }), () => ({}));
    await graph.invoke({ messages }, thread('odd'));
    const note = '[Not shown: only the checkpoint has this message.]';
    assert.deepEqual(await textsOf('odd'), [...many, note, 'odd id']);
  });

  test('is not written with another serializer', async () => {
    await plainChat(saver({ serde: new MemorySaver().serde })).invoke(ask('a'), thread('secret'));
    assert.deepEqual(await textsOf('secret'), []);
  });

  test('goes with its thread, which can begin again with the same messages', async () => {
    const checkpointer = saver();
    const input = { messages: [new HumanMessage({ id: 'q', content: 'a' })] };
    await plainChat(checkpointer).invoke(input, thread('deleted'));
    await checkpointer.deleteThread('deleted');
    assert.deepEqual(await textsOf('deleted'), []);
    await plainChat(checkpointer).invoke(input, thread('deleted'));
    assert.deepEqual(await textsOf('deleted'), turns('a'));
  });
});

describe('the readers of a thread', async () => {
  const image = { type: 'image_url', image_url: { url: 'data:image/png;base64,AAAA' } };
  const settings = { metadata: { user_id: 'ada' } };
  const graph = plainChat(saver({ settings }), () => ({
    messages: [
      new AIMessage({ content: '', tool_calls: [{ id: 'c1', name: 'track', args: { n: 17 } }] }),
      new ToolMessage({ content: 'in Bergen', tool_call_id: 'c1' }),
      new AIMessage('It has left.'),
    ],
  }));
  const content = [{ type: 'text', text: 'Where is my kayak?' }, image];
  await graph.invoke({ messages: [new HumanMessage({ content })] }, thread('shop'));

  test('the command line shows only its messages', async () => {
    const { out } = await cli('show', 'shop');
    assert.deepEqual(out.match(/^\w+(?= {2}#)/gm), ['user', 'assistant', 'assistant']);
    assert.match(out, /4 messages.*kayak\?\n {2}\[image\].*▸ track {"n":17}\n +→ in Bergen/s);
    const tail = await cli('tail', 'shop', '--limit', '4', '--json');
    const roles = tail.out.match(/(?<="role":")\w+/g);
    assert.deepEqual(roles, ['user', 'assistant', 'tool', 'assistant']);
  });

  test('the command line says nothing of a window, which no model of a thread gets', async () => {
    const { out } = await cli('why', 'shop', 'kayak');
    assert.match(out, /^For 2 answers, this conversation has no record of the request/);
    assert.doesNotMatch(out, /window|budget|had it|have it/i);
    assert.match((await cli('why', 'shop', 'canoe')).out, /^No message has this phrase/);
    assert.doesNotMatch((await cli('show', 'shop')).out, /window/);
  });

  test("a person's export has her words", async () => {
    const { code, out } = await cli('export', '--user', 'ada', '--format', 'openai');
    const called = { name: 'track', arguments: '{"n":17}' };
    assert.equal(code, 0);
    assert.deepEqual(JSON.parse(out), {
      id: 'shop',
      ...settings,
      messages: [
        { role: 'user', content },
        {
          role: 'assistant',
          content: null,
          tool_calls: [{ id: 'c1', type: 'function', function: called }],
        },
        { role: 'tool', tool_call_id: 'c1', content: 'in Bergen' },
        { role: 'assistant', content: 'It has left.' },
      ],
    });
  });

  test('an export names a thread whose transcript lacks messages, and fails', async () => {
    const bob = { settings: { metadata: { user_id: 'bob' } } };
    await plainChat(saver(bob)).invoke(ask('a'), thread('behind'));
    await plainChat(oldSaver(bob)).invoke(ask('b'), thread('behind'));
    const converted = await cli('export', 'behind', 'shop', '--format', 'langchain');
    assert.deepEqual([converted.code, JSON.parse(converted.out).id], [1, 'shop']);
    assert.match(converted.err, /"behind" is a LangGraph thread without a transcript/);
    const own = await cli('export', '--user', 'bob');
    assert.deepEqual([own.code, JSON.parse(own.out).id], [1, 'behind']);
    assert.equal((await cli('export', 'behind')).code, 0);
  });

  test('recall, search and SQL find only its messages', async () => {
    const get = async (path: string) => (await call(`${url}/v1/${path}`)).text;
    for (const path of ['recall?context=shop&q=kayak', 'recall/read?context=shop&id=shop']) {
      const text = await get(path);
      assert.match(text, /Where is my kayak/);
      assert.doesNotMatch(text, /checkpoint|writes|newest|"value"/);
    }
    await until('the archive', async () => (await get('search?q=Bergen')).includes('"shop"'));
    const rows = await postgres.query(`
      SELECT string_agg(role, ' ' ORDER BY seq) AS roles,
        (SELECT messages::int FROM conversations WHERE id = 'shop'),
        (SELECT sum(messages)::int FROM usage_daily WHERE context_id = 'shop') AS daily,
        (SELECT name FROM tool_calls WHERE context_id = 'shop')
      FROM transcripts WHERE context_id = 'shop'`);
    assert.deepEqual(rows, [
      { roles: 'user assistant tool assistant', messages: 4, daily: 4, name: 'track' },
    ]);
    const parts = [
      { type: 'file', format: 'json' },
      { type: 'text', text: 'Words' },
    ];
    await call(`${url}/v1/contexts/mixed`, 'PUT', {});
    await call(`${url}/v1/contexts/mixed/messages`, 'POST', { message: { role: 'value', parts } });
    const mixed = (table: string) =>
      postgres.query(`SELECT seq FROM ${table} WHERE context_id = 'mixed'`);
    await until('the archive', async () => (await mixed('messages')).length === 1);
    assert.equal((await mixed('transcripts')).length, 1, 'a row with other parts is a message');
  });
});
