/** With `recall_tokens`, each adapter gives its model the passages, and none stores or lists them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HumanMessage } from '@langchain/core/messages';
import { Agent, Runner, Usage, user, type Model } from '@openai/agents';
import { isStepCount, jsonSchema, tool } from 'ai';
import { createChatStore } from '../../../sdk/src/ai-sdk.ts';
import { createClient, type Context } from '../../../sdk/src/index.ts';
import { FastpacaChatMessageHistory } from '../../../sdk/src/langchain.ts';
import { FastpacaSession } from '../../../sdk/src/openai-agents.ts';
import { calls, says, scripted } from '../../chat/scripted-model.ts';
import { startCluster } from '../../support/processes.ts';

const cluster = await startCluster(1);
const client = createClient({ baseUrl: cluster.node(0).url });

const QUESTION = 'Which locker is mine?';
const PASSAGES = /<earlier_messages>[^<]*B-204[^<]*<\/earlier_messages>.*Which locker/;
const OPENING = '<earlier_messages>';

/** Its first message has left the window. Only `recall_tokens` differs from the defaults. */
async function longChat(id: string): Promise<Context> {
  const policy = { strategy: 'last_n', config: { recall_tokens: 300 } } as const;
  const texts = ['My locker is B-204.', ...Array<string>(59).fill(' word'.repeat(100))];
  await client
    .context(id, { policy })
    .append(texts.map((content, i) => ({ role: i % 2 === 0 ? 'user' : 'assistant', content })));
  return client.context(id);
}

async function assertNotStored(chat: Context): Promise<void> {
  assert.ok(!JSON.stringify(await Array.fromAsync(chat.messages())).includes(OPENING));
}

function asked(id: string, text = QUESTION) {
  return { id, role: 'user' as const, parts: [{ type: 'text' as const, text }] };
}

test("the AI SDK's tool loop has the same passages in each step, also after a checkpoint", async () => {
  const [chat, store] = [await longChat('loop'), createChatStore(client)];
  const model = scripted(calls('read'), says('B-204'));
  const execute = () => ' page'.repeat(3000);
  const tools = { read: tool({ inputSchema: jsonSchema({ type: 'object' }), execute }) };
  const turn = { id: chat.id, message: asked('q'), model, tools, stopWhen: isStepCount(2) };
  await (await store.answer(turn)).text();
  const shown = model.doStreamCalls.map(({ prompt }) => PASSAGES.exec(JSON.stringify(prompt))?.[0]);
  assert.ok(shown[0] !== undefined);
  assert.deepEqual(shown, [shown[0], shown[0]]);
  const history = await store.loadChat(chat.id);
  assert.deepEqual([history.length, JSON.stringify(history).includes(OPENING)], [62, false]);
  await assertNotStored(chat);
});

test('answer() marks for the prompt cache only what the next turn has too', async () => {
  const [chat, store] = [await longChat('marks'), createChatStore(client)];
  const prefixes: string[][] = [];
  for (const id of ['a', 'b', 'c']) {
    const model = scripted(says(`Answer ${id}`));
    await (await store.answer({ id: chat.id, message: asked(id), model, cache: '5m' })).text();
    const prompt = model.doStreamCalls[0]?.prompt ?? [];
    const upTo = (end: number) => JSON.stringify(prompt.slice(0, end).map((one) => one.content));
    assert.match(JSON.stringify(prompt), PASSAGES);
    prefixes.push(prompt.flatMap((one, i) => (one.providerOptions ? upTo(i + 1) : [])));
  }
  // Each turn reads what the turn before has written.
  assert.ok(prefixes[1]?.[0] === prefixes[0]?.[1] && prefixes[2]?.[0] === prefixes[1]?.[1]);
  assert.equal(prefixes.flat().length, 6);
});

test("LangChain's history has the passages, and leaves them out when they are added back", async () => {
  const context = await longChat('langchain');
  const history = new FastpacaChatMessageHistory({ context });
  await history.addUserMessage(QUESTION);
  const messages = await history.getMessages();
  assert.match(JSON.stringify(messages.slice(-2).map(({ text }) => text)), PASSAGES);
  await history.clear();
  await history.addMessages(messages.slice(-2).map((one) => new HumanMessage({ ...one })));
  await history.addMessages(messages.slice(-2, -1));
  assert.deepEqual(
    (await history.getMessages()).map(({ text }) => text),
    [QUESTION],
  );
});

test('a run of the Agents SDK has the passages of a question that was stored first', async () => {
  const context = await longChat('agents');
  const session = new FastpacaSession({ context, reportUsage: false });
  const inputs: string[] = [];
  const model: Model = {
    async getResponse({ input }) {
      inputs.push(JSON.stringify(input));
      const content = [{ type: 'output_text' as const, text: 'That one.' }];
      const answer = { type: 'message', role: 'assistant', status: 'completed' } as const;
      return { usage: new Usage(), output: [{ ...answer, content }] };
    },
    getStreamedResponse: () => assert.fail(),
  };
  await session.addItems([user(QUESTION)]);
  await new Runner({ tracingDisabled: true }).run(new Agent({ name: 'a', model }), [], { session });
  assert.match(inputs.join(), PASSAGES);
  assert.equal((await session.getItems(Infinity)).length, 62);
  const kept = (await session.getItems()).slice(-3);
  await session.clearSession();
  await session.addItems(kept);
  await assertNotStored(context);
  assert.equal((await session.getItems()).length, 2);
});
