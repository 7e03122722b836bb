/** Mastra's memory on Postgres, without the agent: the reads and saves of `agent.generate()`. */
import { randomUUID } from 'node:crypto';
import { loadPackage } from '../packages/index.ts';
import type { Application, Connection } from './types.ts';
import { batches, TURN_MESSAGES, Workload } from './workload.ts';

/** About 8,000 tokens: Mastra keeps call, result and text in one message. */
const LAST_MESSAGES = 40;
const resourceId = 'u-1';

interface MemoryPackage {
  Memory: new (options: object) => {
    createThread(thread: object): Promise<unknown>;
    saveMessages(options: { messages: object[] }): Promise<unknown>;
    recall(thread: object): Promise<{ messages: unknown[] }>;
  };
}

interface StorePackage {
  PostgresStore: new (options: object) => { init(): Promise<void> };
}

export async function open({ urls, workers, messageBytes }: Connection): Promise<Application> {
  const { Memory } = await loadPackage<MemoryPackage>('@mastra/memory');
  const { PostgresStore } = await loadPackage<StorePackage>('@mastra/pg');
  const pool = { connectionString: urls[0], max: workers, idleTimeoutMillis: 3_600_000 };
  const storage = new PostgresStore({ id: 'turns', schemaName: 'mastra', ...pool });
  await storage.init();
  const memory = new Memory({ storage, options: { lastMessages: LAST_MESSAGES } });
  const workload = new Workload(messageBytes);
  // Mastra orders messages by their time.
  let clock = Date.now() - 1e9;
  const message = (threadId: string, role: string, parts: object[]): object => {
    const content = { format: 2, parts };
    return { id: randomUUID(), threadId, resourceId, role, createdAt: new Date(clock++), content };
  };
  const text = (): object => ({ type: 'text', text: workload.text() });
  const question = (id: string): object => message(id, 'user', [text()]);
  const answer = (id: string): object => {
    const call = { toolCallId: randomUUID(), toolName: 'search', args: workload.query() };
    const toolInvocation = { state: 'result', ...call, result: workload.text() };
    return message(id, 'assistant', [{ type: 'tool-invocation', toolInvocation }, text()]);
  };
  return {
    async fill(id, length) {
      await memory.createThread({ threadId: id, resourceId, title: id });
      const turns = Math.ceil(length / TURN_MESSAGES);
      const all = Array.from({ length: turns }, () => [question(id), answer(id)]).flat();
      for (const messages of batches(all, 250)) await memory.saveMessages({ messages });
    },
    async perform(id) {
      const { messages } = await memory.recall({ threadId: id, resourceId });
      await memory.saveMessages({ messages: [question(id)] });
      await memory.saveMessages({ messages: [answer(id)] });
      return messages.length;
    },
  };
}
