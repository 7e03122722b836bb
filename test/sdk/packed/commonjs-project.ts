/** The packed client in CommonJS projects, where frameworks have other declarations and classes. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { TEST_FLAGS } from '../../support/programs.ts';
import { app, url } from '../setup.ts';

const PROGRAM = `
import { createClient } from '@fastpaca/client';
import { createChatStore } from '@fastpaca/client/ai-sdk';
import { FastpacaSessionStore } from '@fastpaca/client/claude-agent-sdk';
import { FastpacaChatMessageHistory } from '@fastpaca/client/langchain';
import { FastpacaSaver } from '@fastpaca/client/langgraph';
import { FastpacaSession } from '@fastpaca/client/openai-agents';
import type { BaseListChatMessageHistory } from '@langchain/core/chat_history';
import { HumanMessage } from '@langchain/core/messages';
import { MessagesAnnotation, START, StateGraph } from '@langchain/langgraph';
import type { Session } from '@openai/agents';

const client = createClient({ baseUrl: '${url}' });
const sessionId = 'commonjs';
export const stores = [createChatStore(client), new FastpacaSessionStore({ client })];
export const session: Session = new FastpacaSession({ client, sessionId });
const history: BaseListChatMessageHistory = new FastpacaChatMessageHistory({ client, sessionId });
const graph = new StateGraph(MessagesAnnotation).addNode('idle', () => ({})).addEdge(START, 'idle')
  .compile({ checkpointer: new FastpacaSaver({ client }) });

void (async () => {
  const thread = { configurable: { thread_id: sessionId } };
  await history.addMessage(new HumanMessage('one'));
  await graph.invoke({ messages: await history.getMessages() }, thread);
  const { messages } = await graph.invoke({ messages: [new HumanMessage('two')] }, thread);
  console.log(messages.map((message) => message instanceof HumanMessage && message.text).join());
})();`;

export async function node(...args: string[]): Promise<string> {
  const fail = (error: { stdout: string; stderr: string }): never =>
    assert.fail(error.stdout + error.stderr);
  return (
    await promisify(execFile)(process.execPath, [...TEST_FLAGS, ...args], { cwd: app }).catch(fail)
  ).stdout;
}

/** `folder` selects the compiler: sdk/ has TypeScript 5, which still knows the old resolution. */
export async function compileCommonJs(folder: string, module: string): Promise<void> {
  const manifest = createRequire(join(import.meta.dirname, '../../..', folder, '/')).resolve(
    'typescript/package.json',
  );
  writeFileSync(join(app, 'commonjs.cts'), PROGRAM);
  const options = ['--strict', '--skipLibCheck', '--target', 'es2022', '--module', module];
  await node(join(manifest, '../bin/tsc'), ...options, 'commonjs.cts');
}
