/** A node with keys and the conversations of two tenants, for the test file that imports this. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { createClient, type Client } from '../../sdk/src/index.ts';
import { newDirectory } from '../storage/stores.ts';
import { startCluster } from '../support/processes.ts';
import { execute, type Ended } from '../support/programs.ts';

export const OPERATOR = 'the-key-of-the-operator';
/** The secret of each key is its name. */
const KEYS = {
  acme: { tenant: 'acme', rights: ['read', 'write'] },
  reader: { tenant: 'acme', rights: ['read'] },
  support: { tenant: 'acme', rights: ['read', 'write'], contexts: ['t-*', 't-1*', 'u-*', 'chat'] },
  writer: { tenant: 'globex', rights: ['write'] },
  owner: { tenant: 'globex', rights: ['admin'] },
};
export const ACME_IDS = ['chat', 'empty', 't-1', 't-2', 'u-1'];
export const PHOTO = `data:image/png;base64,${Buffer.alloc(90_000, 'photo').toString('base64')}`;

export const cwd = newDirectory();
export const keysFile = join(cwd, 'keys.json');
const entries = Object.entries(KEYS).map(([name, grant]) => ({
  name,
  key_sha256: createHash('sha256').update(name).digest('hex'),
  ...grant,
}));
fs.writeFileSync(keysFile, JSON.stringify(entries));
export const settings = { FASTPACA_API_KEY: OPERATOR, FASTPACA_KEYS_FILE: keysFile };
const cluster = await startCluster(1, settings);
export const { url } = cluster.node(0);

/** `line` has no spaces within an argument. */
export function cli(key: string, line: string): Promise<Ended> {
  const env = { FASTPACA_URL: url, FASTPACA_API_KEY: key };
  return execute('cli/fastpaca.js', line.split(' '), { cwd, env });
}

export async function output(key: string, line: string): Promise<string> {
  const { code, out, err } = await cli(key, line);
  assert.equal(code, 0, `${line}: ${err}`);
  return out;
}

export async function assertRefused(
  key: string,
  line: string,
  reason: RegExp,
  exit = 1,
): Promise<void> {
  const { code, out, err } = await cli(key, line);
  assert.match(err, reason, line);
  assert.deepEqual([code, out], [exit, ''], line);
}

export function idsIn(lines: string): string[] {
  return lines
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line).id);
}

export function inTenant(tenant: string | undefined, baseUrl = url): Client {
  return createClient({ baseUrl, apiKey: OPERATOR, tenant });
}

/** All conversations, without the fields that docs/backup.md says an import does not bring back. */
export async function contentOf(client: Client): Promise<{ id: string }[]> {
  const all = [];
  for await (const info of client.contexts()) {
    const { id, metadata, token_budget, trigger_ratio, policy, model, dialect, ttl_seconds } = info;
    const messages = [];
    for await (const { seq: _seq, version: _version, ...message } of client
      .context(id)
      .messages()) {
      messages.push(message);
    }
    const kept = { token_budget, trigger_ratio, policy, model, dialect, ttl_seconds };
    all.push({ id, metadata, kept, messages });
  }
  return all;
}

export const acme = inTenant('acme');
await acme.context('empty').update({ metadata: { title: 'Nothing yet' } });
await acme.context('chat').update({
  token_budget: 50_000,
  trigger_ratio: 0.9,
  policy: { strategy: 'skip_parts', config: { limit: 30, skip_kinds: ['reasoning'] } },
  model: 'gpt-4o',
  dialect: 'strict',
  ttl_seconds: 86_400,
  metadata: { user_id: 'u-17', tags: ['a', { b: null }] },
});
await acme.context('chat').append([
  { role: 'system', content: 'Be brief.', inserted_at: '2024-01-02T03:04:05.678Z' },
  { id: 'm-2', role: 'user', parts: [{ type: 'file', mediaType: 'image/png', url: PHOTO }] },
  { role: 'user', content: 'A mistake' },
  { role: 'assistant', parts: [{ type: 'tool_call', id: 'c1', name: 'find', payload: { n: 1 } }] },
  { role: 'tool', parts: [{ type: 'tool_result', id: 'c1', payload: 'found' }] },
  { role: 'critic', content: 'Grüße 👋', metadata: { score: 0.5 } },
]);
await acme.context('chat').remove(3);
for (const id of ['t-2', 'u-1', 't-1']) {
  await acme.context(id).append([{ role: 'user', content: `${id} of acme` }]);
}
for (const tenant of ['globex', undefined]) {
  for (const id of ['chat', 'other']) {
    const context = inTenant(tenant).context(id);
    await context.append([{ role: 'user', content: `${id} of ${tenant}` }]);
  }
}
