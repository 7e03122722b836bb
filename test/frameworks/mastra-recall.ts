/** The tools `recall` and `read` in a Mastra agent whose threads are in the store. */
import { test } from 'node:test';
import { createAnthropic } from '@ai-sdk/anthropic';
import { createClient } from '@fastpaca/client';
import { FastpacaStore } from '@fastpaca/client/mastra';
import { recallTools } from '@fastpaca/client/tools';
import { Agent } from '@mastra/core/agent';
import { Memory } from '@mastra/memory';
import { playRecall, type Turn } from './recall-story.ts';

const client = createClient();
const toolsOf = (userId: string) => recallTools(client, { metadata: { user_id: userId } });

async function ask({ user, chat, text, fetch }: Turn) {
  const anthropic = createAnthropic({ apiKey: 'none', baseURL: 'http://127.0.0.1', fetch });
  const storage = new FastpacaStore({
    settings: ({ resourceId }) => ({ metadata: { user_id: resourceId } }),
  });
  const agent = new Agent({
    id: 'support',
    name: 'Support',
    instructions: 'Answer briefly.',
    model: anthropic('claude-haiku-4-5') as never,
    memory: new Memory({ storage }),
  });
  const toolsets = { fastpaca: toolsOf(user).mastra };
  await agent.generate(text, { memory: { resource: user, thread: chat }, toolsets });
}

test('a Mastra agent recalls and reads, and its lookups are not found again', () =>
  playRecall('recall-mastra', { ask, run: (user, name, input) => toolsOf(user).run(name, input) }));
