/** Hand-written application on Redis: a list for each conversation, entries of "TOKENS JSON". */
import assert from 'node:assert/strict';
import { loadPackage } from '../packages/index.ts';
import { tokenCounters } from './tokens.ts';
import type { Application, Connection } from './types.ts';
import { batches, BUDGET_TOKENS, Workload, type ChatMessage } from './workload.ts';

/** Entries of one read: a full window of the default message size. */
const PAGE = 104;
const WAIT_MS = 10_000;

interface Redis {
  connect(): Promise<Redis>;
  rPush(key: string, entries: string[]): Promise<number>;
  lRange(key: string, from: number, to: number): Promise<string[]>;
  wait(replicas: number, ms: number): Promise<number>;
}

async function readWindow(redis: Redis, id: string): Promise<ChatMessage[]> {
  const messages: ChatMessage[] = [];
  for (let end = -1, left = BUDGET_TOKENS; left > 0; end -= PAGE) {
    const entries = await redis.lRange(id, end - PAGE + 1, end);
    for (const entry of entries.reverse()) {
      const space = entry.indexOf(' ');
      left -= Number(entry.slice(0, space));
      if (left < 0) break;
      messages.push(JSON.parse(entry.slice(space)));
    }
    if (entries.length < PAGE) break;
  }
  // Drops results whose call did not fit.
  while (messages.at(-1)?.role === 'tool') messages.pop();
  return messages.reverse();
}

/** RPUSH and WAIT are sent together. */
async function push(redis: Redis, id: string, entries: string[]): Promise<void> {
  const [, copies] = await Promise.all([redis.rPush(id, entries), redis.wait(1, WAIT_MS)]);
  if (copies < 1) throw new Error('no replica answered');
}

export async function open({ urls, workers, messageBytes }: Connection): Promise<Application> {
  const { createClient } = await loadPackage<{ createClient(options: object): Redis }>('redis');
  // Building all workers' histories can hold the thread for longer than the default timeout.
  const options = { url: urls[0], commandOptions: { timeout: undefined } };
  // WAIT blocks its connection, so each worker has one.
  const connect = (): Promise<Redis> => createClient(options).connect();
  const clients = await Promise.all(Array.from({ length: workers }, connect));
  const clientOf = (worker: number): Redis => clients[worker] ?? assert.fail('no connection');
  const workload = new Workload(messageBytes);
  const { count, cached } = tokenCounters();
  const encode = (messages: ChatMessage[], tokens = count): string[] =>
    messages.map((message) => `${tokens(message)} ${JSON.stringify(message)}`);
  return {
    async fill(id, length, worker) {
      const entries = encode(workload.history(length), cached);
      for (const batch of batches(entries)) await push(clientOf(worker), id, batch);
    },
    async perform(id, worker) {
      const redis = clientOf(worker);
      const messages = await readWindow(redis, id);
      await push(redis, id, encode([workload.question()]));
      await push(redis, id, encode(workload.answer()));
      return messages.length;
    },
  };
}
