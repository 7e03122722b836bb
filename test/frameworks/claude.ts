/** The session store with the Claude Agent SDK: its conformance suite, and the documented agent. */
import assert from 'node:assert/strict';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import * as claude from '@anthropic-ai/claude-agent-sdk';
import { runSessionStoreConformance } from '@anthropic-ai/claude-agent-sdk/testing';
import { createClient } from '@fastpaca/client';
import { FastpacaSessionStore } from '@fastpaca/client/claude-agent-sdk';
import './claude-oracle.ts';
import './claude-recall.ts';
import { ask, sessionsOf } from './claude-sample.ts';
import { eraseUser } from './erase-user.ts';
import { startModel } from './model.ts';

const input = { file_path: join(import.meta.dirname, 'package.json') };
const model = await startModel({ name: 'Read', arguments: input });
Object.assign(process.env, { ANTHROPIC_BASE_URL: model, ANTHROPIC_API_KEY: 'none' });
// The model's server refuses tunnels, so no request leaves this machine.
Object.assign(process.env, { HTTPS_PROXY: model, HTTP_PROXY: model, NO_PROXY: '127.0.0.1' });

let stores = 0;
runSessionStoreConformance(() => new FastpacaSessionStore({ prefix: `suite-${stores++}:` }), {
  test,
});

test('the documented agent resumes on another server, and only for its user', async () => {
  process.env['CLAUDE_CONFIG_DIR'] = join(homedir(), 'first');
  const { text, sessionId } = (await ask('ada', 'My name is Ada.')) ?? assert.fail();
  assert.equal(text, 'Hello Ada!');
  await assert.rejects(ask('bob', 'What is my name?', sessionId), /Unknown session/);
  process.env['CLAUDE_CONFIG_DIR'] = join(homedir(), 'second');
  assert.equal((await ask('ada', 'What is my name?', sessionId))?.text, 'Your name is Ada.');

  const client = createClient();
  const { value: found } = await client.contexts({ metadata: { user_id: 'ada' } }).next();
  const { messages } = await client.context(found?.id ?? '').window({ for: 'openai' });
  const roles = (messages as { role: string }[]).map(({ role }) => role);
  assert.deepEqual(roles, ['user', 'assistant', 'tool', 'assistant', 'user', 'assistant']);
  assert.match(JSON.stringify(messages[2]), /fastpaca-framework-tests/);

  const options = { sessionStore: sessionsOf('ada') };
  const fork = await claude.forkSession(sessionId, options);
  await claude.renameSession(fork.sessionId, 'Names', options);
  await claude.deleteSession(sessionId, options);
  assert.deepEqual(
    (await claude.listSessions(options)).map(({ summary }) => summary),
    ['Names'],
  );
  assert.equal((await claude.getSessionMessages(fork.sessionId, options)).length, 6);
  await eraseUser('ada');
  assert.deepEqual(await claude.listSessions(options), []);
});
