/** Writes to a context with a draft, and opens its streams through nginx. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { call, until } from '../../support/processes.ts';

export const SLASHED = '/v1/contexts/team%2Fchat';

export async function create(context: string): Promise<void> {
  assert.equal((await call(context, 'PUT', {})).status, 201);
  assert.equal(
    (await call(`${context}/drafts`, 'POST', { id: 'd', ttl_seconds: 3600 })).status,
    201,
  );
}

/** Writes `word-N` as a message and as a chunk. */
export async function write(context: string, offset: number): Promise<void> {
  const text = `word-${offset}`;
  const message = { role: 'user', parts: [{ type: 'text', text }] };
  const key = { 'idempotency-key': text };
  await until(
    'an append',
    async () => (await call(`${context}/messages`, 'POST', { message }, key)).status < 300,
  );
  await until(
    'a chunk',
    async () =>
      (await call(`${context}/drafts/d`, 'POST', { offset, chunks: [text] })).status < 300,
  );
}

export async function openEvents(url: string): Promise<IncomingMessage> {
  const request = get(url, {
    rejectUnauthorized: false,
    agent: false,
    headers: { accept: 'text/event-stream' },
  });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return response.on('error', () => undefined).resume();
}
