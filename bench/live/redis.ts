/** Live answers on Redis: a stream for each answer, and a channel for its reader. */
import { loadPackage } from '../packages/index.ts';
import { QUESTION } from './turn.ts';
import type { Connection, LiveApplication } from '../applications/types.ts';

const DRAFT_SECONDS = 60;

export interface Redis {
  connect(): Promise<Redis>;
  get(key: string): Promise<string | null>;
  set(key: string, value: string): Promise<unknown>;
  del(key: string): Promise<unknown>;
  expire(key: string, seconds: number): Promise<unknown>;
  rPush(key: string, entry: string): Promise<unknown>;
  lRange(key: string, from: number, to: number): Promise<string[]>;
  xAdd(key: string, id: string, fields: Record<string, string>): Promise<unknown>;
  publish(channel: string, text: string): Promise<unknown>;
  subscribe(channel: string, listener: (text: string) => void): Promise<void>;
  unsubscribe(channel: string): Promise<void>;
}

/** All turns share two connections, on which the package pipelines their commands. */
export async function connect({
  urls,
}: Connection): Promise<Record<'publisher' | 'subscriber', Redis>> {
  const { createClient } = await loadPackage<{ createClient(options: object): Redis }>('redis');
  const next = (): Promise<Redis> => createClient({ url: urls[0] }).connect();
  return { publisher: await next(), subscriber: await next() };
}

/** Appends a message and reads the conversation, in one round trip. */
export async function ask<M>(redis: Redis, id: string, message: M): Promise<M[]> {
  const [, entries] = await Promise.all([
    redis.rPush(id, JSON.stringify(message)),
    redis.lRange(id, 0, -1),
  ]);
  return entries.map((entry) => JSON.parse(entry));
}

export async function open(connection: Connection): Promise<LiveApplication> {
  const { publisher, subscriber } = await connect(connection);
  return async (turn) => {
    const [id, draft] = [turn.id, `${turn.id}:draft`];
    await ask(publisher, id, { role: 'user', content: QUESTION });
    await subscriber.subscribe(id, (text) => turn.reader.read(JSON.parse(text).delta));
    let failure: unknown;
    const fail = (error: unknown): void => void (failure ??= error);
    const content = await turn.generate((chunk) => {
      const text = JSON.stringify(chunk);
      publisher.xAdd(draft, '*', { text }).catch(fail);
      publisher.publish(id, text).catch(fail);
    });
    await Promise.all([
      publisher.rPush(id, JSON.stringify({ role: 'assistant', content })),
      publisher.expire(draft, DRAFT_SECONDS),
    ]);
    // The reply comes after all that was published.
    await subscriber.unsubscribe(id);
    if (failure !== undefined) throw failure;
  };
}
