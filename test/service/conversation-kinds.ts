/** Conversations with every kind of stored state, and all answers about them, to compare two clusters byte for byte. */
import assert from 'node:assert/strict';
import { call } from '../support/processes.ts';

const text = (words: string): object => ({ role: 'user', parts: [{ type: 'text', text: words }] });
const FILE = `data:image/png;base64,${Buffer.concat([Buffer.from('89504e470d0a1a0a', 'hex'), Buffer.alloc(80_000, 'pixels')]).toString('base64')}`;
const KEYED = { message: text('sent once') };

/** Creates the conversations; returns their ids. `tenant`: the header that names one. */
export async function createKinds(url: string, tenant: Record<string, string> = {}): Promise<string[]> {
  const send = async (method: string, path: string, body?: unknown, headers: Record<string, string> = {}): Promise<void> => {
    const answer = await call(`${url}/v1/contexts/${path}`, method, body, { ...tenant, ...headers });
    assert.ok(answer.status < 300, `${method} ${path}: ${answer.text}`);
  };
  const talk = (id: string, count: number): Promise<void> => send('POST', `${id}/messages`, { messages: Array.from({ length: count }, (_, i) => ({ ...text(`${id} says ${i}`), id: `m-${i}`, metadata: { i } })), create: true });

  await send('PUT', 'settings', { token_budget: 1234, trigger_ratio: 0.9, policy: { strategy: 'skip_parts', config: { limit: 7 } }, metadata: { user: 'u-1' }, ttl_seconds: 86_400, model: 'gpt-4o' });
  await talk('edited', 8);
  await send('PUT', 'edited/messages/3', { message: text('better') });
  await send('DELETE', 'edited/messages/by-id/m-5');
  await send('POST', 'edited/rewind', { to_seq: 7, messages: [text('another end')] });
  await talk('compacted', 30);
  await send('POST', 'compacted/compact', { replacement: [text('a summary')], keep_from_seq: 25 });
  await send('POST', 'compacted/usage', { version: 31, input_tokens: 900 });
  await send('POST', 'file/messages', { message: { role: 'user', parts: [{ type: 'file', mediaType: 'image/png', url: FILE }] }, create: true });
  await send('POST', 'edited/fork', { id: 'fork', at_seq: 4 });
  await talk('draft', 1);
  await send('POST', 'draft/drafts', { id: 'open', ttl_seconds: 3600 });
  await send('POST', 'draft/drafts/open', { offset: 0, chunks: ['half an', ' answer'] });
  await send('POST', 'keyed/messages', { ...KEYED, create: true }, { 'idempotency-key': 'k' });
  await talk('ended', 2);
  await send('DELETE', 'ended');
  await talk('purged', 2);
  await send('DELETE', 'purged?purge=true');
  return ['settings', 'edited', 'compacted', 'file', 'fork', 'draft', 'keyed', 'ended', 'purged'];
}

/** Every answer about the contexts, by path. */
export async function answersAbout(url: string, ids: readonly string[], tenant: Record<string, string> = {}): Promise<Record<string, string>> {
  const paths = ids.flatMap((id) => ['', '/context', '/context?for=openai', '/context?explain=true', '/messages?include=all&limit=1000', '/compactions', '/drafts'].map((path) => `/${id}${path}`));
  const answers: Record<string, string> = {};
  for (const path of ['?metadata.user=u-1', ...paths]) {
    const { status, headers, text: body } = await call(`${url}/v1/contexts${path}`, 'GET', undefined, tenant);
    answers[path] = `${status} ${headers.get('etag') ?? ''} ${body}`;
  }
  return answers;
}

/** The answer to an append that was made before is repeated. */
export async function assertReplayed(url: string): Promise<void> {
  const { status, headers } = await call(`${url}/v1/contexts/keyed/messages`, 'POST', { ...KEYED, create: true }, { 'idempotency-key': 'k' });
  assert.deepEqual([status, headers.get('idempotent-replayed')], [201, 'true']);
}
