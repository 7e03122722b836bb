/** The Claude Agent SDK with the tools of /mcp, whose scope is a token for one user's sessions. */
import assert from 'node:assert/strict';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { query } from '@anthropic-ai/claude-agent-sdk';
import { createClient } from '@fastpaca/client';
import { recallTools } from '@fastpaca/client/tools';
import { sendResponse, serveModel } from '../support/model/index.ts';
import { sessionsOf } from './claude-sample.ts';
import { recallOf } from './claude-tools-sample.ts';
import { playRecall, type Turn } from './recall-story.ts';

async function ask({ user, text, fetch: model }: Turn): Promise<void> {
  const { origin: url, close } = await serveModel(async (seen) =>
    sendResponse(seen, await model(seen.url, { body: seen.text || '{}' })),
  );
  after(close);
  const env = {
    ...process.env,
    ANTHROPIC_BASE_URL: url,
    ANTHROPIC_API_KEY: 'none',
    // The model's server refuses tunnels, so no request leaves this machine.
    HTTPS_PROXY: url,
    HTTP_PROXY: url,
    NO_PROXY: '127.0.0.1',
    CLAUDE_CONFIG_DIR: join(homedir(), 'recall'),
  };
  const options = { sessionStore: sessionsOf(user), tools: [], env, ...(await recallOf(user)) };
  for await (const message of query({ prompt: text, options })) {
    if (message.type === 'result') assert.equal(message.subtype, 'success');
  }
}

test('Claude recalls and reads over /mcp, and its lookups are not found again', () =>
  playRecall('recall-claude', {
    ask,
    run: (user, name, input) =>
      recallTools(createClient(), { prefix: `claude:${user}:` }).run(name, input),
  }));
