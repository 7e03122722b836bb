/** Programs of the Messages API talk to a real llama-server through the gateway, for ten times its context. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../support/processes.ts';
import { PROGRAMS } from './anthropic-programs.ts';
import { serveModel } from './llama-server.ts';
import { assertLongChat, CONTEXT_TOKENS, MODEL, questions, result, steer } from './long-chat.ts';
import { post, type Json } from './server-formats.ts';

// The AI SDK warns of each thinking block without a signature, and llama-server signs none.
Object.assign(globalThis, { AI_SDK_LOG_WARNINGS: false });

/** The texts, calls and results of a message of Anthropic, the AI SDK or the store. */
function linesOf({ role, content, parts }: Json): string[] {
  if (role === 'system') return [];
  if (typeof content === 'string') return [`${role}: ${content}`];
  return (content ?? parts).flatMap((block: Json) => {
    switch (block.type) {
      case 'text':
        return `${role}: ${block.text}`;
      case 'tool_use':
      case 'tool-call':
        return `call ${block.id ?? block.toolCallId}: ${JSON.stringify(block.input)}`;
      case 'tool_result':
        return `result ${block.tool_use_id}: ${block.content}`;
      case 'tool-result':
        return `result ${block.toolCallId}: ${block.output.value}`;
      default:
        return [];
    }
  });
}

test('programs of the Messages API that change only their URL', async (t) => {
  const server = await serveModel(t, MODEL, CONTEXT_TOKENS);
  const upstream = await steer(t, server);
  const cluster = await startCluster(1, { FASTPACA_UPSTREAM_URL: upstream.url }, t);
  const { url } = cluster.node(0);
  const task = { model: MODEL.name, questions, result };

  async function assertStored(id: string, conversation: Json): Promise<void> {
    const lines = conversation.flatMap(linesOf);
    const { messages } = await post(`${url}/v1/contexts/${id}/messages?limit=1000`);
    assert.deepEqual(messages.flatMap(linesOf), lines);
    await assertLongChat(`${url}/v1/contexts/${id}`, lines, upstream);
  }

  t.beforeEach(() => upstream.statuses.splice(0));
  for (const [i, [name, program]] of Object.entries(PROGRAMS).entries()) {
    await t.test(`${name} sends its whole history to an application`, async () => {
      const baseURL = `${url}/v1/apps/shop-${i}`;
      const conversation = await program({ ...task, baseURL, sendsHistory: true });
      const { contexts } = await post(`${url}/v1/contexts?metadata.app=shop-${i}`);
      assert.equal(contexts.length, 1);
      await assertStored(contexts[0].id, conversation);
    });

    await t.test(`${name} sends only new messages to a context`, async () => {
      const baseURL = `${url}/v1/contexts/chat-${i}`;
      await assertStored(`chat-${i}`, await program({ ...task, baseURL, sendsHistory: false }));
    });
  }
});
