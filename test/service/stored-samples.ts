/** Data that must outlast archive, backup and upgrade: given times, a large text, costs. */
import assert from 'node:assert/strict';
import { createClient } from '../../sdk/src/index.ts';
import { call, type NodeProcess } from '../support/processes.ts';

export const TIMES = [
  '9999-12-31T23:59:59.000Z',
  '0001-01-01T00:00:00.000Z',
  '1969-07-20T20:17:40.123Z',
  '2024-03-01T09:30:00.001Z',
];
export const DATED = TIMES.map((time) => ({ role: 'user', content: 'brakes', inserted_at: time }));

export async function timesOf({ url }: NodeProcess, id: string): Promise<string[]> {
  const { messages } = JSON.parse((await call(`${url}/v1/contexts/${id}/messages`)).text);
  return messages.map((message: { inserted_at: string }) => message.inserted_at);
}

export const LARGE = {
  role: 'user',
  parts: [{ type: 'text', text: `${'größer "word"\n'.repeat(150_000)}heron` }],
};

/** The first message of the context is LARGE, in every read. */
export async function assertLarge({ url }: NodeProcess, id: string): Promise<void> {
  const context = `${url}/v1/contexts/${id}`;
  for (const path of ['/messages', '/tail?limit=1000', '/messages/1', '/context?at_version=1']) {
    const { text } = await call(context + path);
    assert.ok(text.includes(JSON.stringify(LARGE.parts)), `${path}: ${text.slice(0, 200)}`);
  }
  assert.match((await call(`${context}/find?q=heron&to_seq=1`)).text, /"seq":1,/);
}

/** A question, and the report of its call, sent twice. */
export async function ask({ url }: NodeProcess, id: string): Promise<void> {
  await call(`${url}/v1/contexts/${id}`, 'PUT', {});
  const chat = createClient({ baseUrl: url }).context(id);
  const { version } = await chat.append({ role: 'user', content: 'Hello', token_count: 500 });
  const usage = { version, input_tokens: 500 * version, cached_tokens: 500 * (version - 1) };
  await Promise.all([chat.usage(usage), chat.usage(usage)]);
}
