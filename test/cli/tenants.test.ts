/** The command line with keys, rights and tenants, against real nodes. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { createClient, type Client } from '../../sdk/src/index.ts';
import { ClusterProcesses, until } from '../e2e/processes.ts';
import { execute, type Ended } from '../e2e/programs.ts';

const OPERATOR = 'the-key-of-the-operator';
/** The secret of each key is its name. */
const KEYS = {
  acme: { tenant: 'acme', rights: ['read', 'write'] },
  reader: { tenant: 'acme', rights: ['read'] },
  support: { tenant: 'acme', rights: ['read', 'write'], contexts: ['t-*', 't-1*', 'u-*', 'chat'] },
  writer: { tenant: 'globex', rights: ['write'] },
  owner: { tenant: 'globex', rights: ['admin'] },
};
const ACME_IDS = ['chat', 'empty', 't-1', 't-2', 'u-1'];
const PHOTO = `data:image/png;base64,${Buffer.alloc(90_000, 'photo').toString('base64')}`;

const cwd = fs.mkdtempSync(join(tmpdir(), 'fastpaca-tenants-'));
const keysFile = join(cwd, 'keys.json');
const entries = Object.entries(KEYS).map(([name, grant]) => ({
  name,
  key_sha256: createHash('sha256').update(name).digest('hex'),
  ...grant,
}));
fs.writeFileSync(keysFile, JSON.stringify(entries));
const settings = { FASTPACA_API_KEY: OPERATOR, FASTPACA_KEYS_FILE: keysFile };
const cluster = await ClusterProcesses.start(1, settings);
const second = await ClusterProcesses.create(1, settings);
const { url } = cluster.node(0);

after(async () => {
  await Promise.all([cluster.stop(), second.stop()]);
  fs.rmSync(cwd, { recursive: true });
});

/** `line` has no spaces within an argument. */
function cli(key: string, line: string): Promise<Ended> {
  const env = { FASTPACA_URL: url, FASTPACA_API_KEY: key };
  return execute('cli/fastpaca.js', line.split(' '), { cwd, env });
}

async function output(key: string, line: string): Promise<string> {
  const { code, out, err } = await cli(key, line);
  assert.equal(code, 0, `${line}: ${err}`);
  return out;
}

async function assertRefused(key: string, line: string, reason: RegExp, exit = 1): Promise<void> {
  const { code, out, err } = await cli(key, line);
  assert.match(err, reason, line);
  assert.deepEqual([code, out], [exit, ''], line);
}

function idsIn(lines: string): string[] {
  return lines
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line).id);
}

function inTenant(tenant: string | undefined, baseUrl = url): Client {
  return createClient({ baseUrl, apiKey: OPERATOR, tenant });
}

/** All conversations, without the fields that docs/backup.md says an import does not bring back. */
async function contentOf(client: Client): Promise<{ id: string }[]> {
  const all = [];
  for await (const info of client.contexts()) {
    const { id, metadata, token_budget, trigger_ratio, policy, model, ttl_seconds } = info;
    const messages = [];
    for await (const { seq: _seq, ...message } of client.context(id).messages()) {
      messages.push(message);
    }
    all.push({ id, metadata, token_budget, trigger_ratio, policy, model, ttl_seconds, messages });
  }
  return all;
}

const acme = inTenant('acme');
await acme.context('empty').update({ metadata: { title: 'Nothing yet' } });
await acme.context('chat').update({
  token_budget: 50_000,
  trigger_ratio: 0.9,
  policy: { strategy: 'skip_parts', config: { limit: 30, skip_kinds: ['reasoning'] } },
  model: 'gpt-4o',
  ttl_seconds: 86_400,
  metadata: { user_id: 'u-17', tags: ['a', { b: null }] },
});
await acme.context('chat').append([
  { role: 'system', content: 'Be brief.', inserted_at: '2024-01-02T03:04:05.678Z' },
  { id: 'm-2', role: 'user', parts: [{ type: 'file', mediaType: 'image/png', url: PHOTO }] },
  { role: 'user', content: 'A mistake' },
  { role: 'assistant', parts: [{ type: 'tool_call', id: 'c1', name: 'find', payload: { n: 1 } }] },
  { role: 'tool', parts: [{ type: 'tool_result', id: 'c1', payload: 'found' }] },
  { role: 'critic', content: 'Grüße 👋', token_count: 77, metadata: { score: 0.5 } },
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

test('a generated key works with its rights, and gets narrower tokens', async () => {
  fs.chmodSync(keysFile, 0o640);
  const line = 'key new --rights read --tenant acme --contexts t-* --expires 2999-01-31';
  const key = (await output('', `${line} --file keys.json`)).trim();
  assert.equal(fs.statSync(keysFile).mode & 0o777, 0o640);
  assert.ok(!fs.readFileSync(keysFile, 'utf8').includes(key));
  const headers = { authorization: `Bearer ${key}` };
  await until('the new key', async () => (await fetch(`${url}/v1/access`, { headers })).ok);
  assert.match(
    await output(key, 'whoami'),
    /^Caller +key new\nTenant +acme\nRights +read\nContexts +t-\*\nExpires +2999-01-31T00:00/,
  );
  const token = (await output(key, 'token --contexts t-2 --expires 1h')).trim();
  assert.deepEqual(idsIn(await output(token, 'ls --json')), ['t-2']);

  fs.writeFileSync(join(cwd, 'notes'), 'a secret');
  await assertRefused('', 'key a --rights read --file notes', /not a JSON list of keys/);
  await assertRefused('', 'key a --rights read --expires 2999-02-30', /like 90d/, 2);
  assert.deepEqual(fs.readdirSync(cwd).toSorted(), ['keys.json', 'notes']);
  assert.equal(fs.readFileSync(join(cwd, 'notes'), 'utf8'), 'a secret');
});

test('a key with prefixes and ids lists, exports and checks each of its conversations once', async () => {
  const [listed, filtered, exported, checked] = await Promise.all([
    output('support', 'ls --json --order id --reverse'),
    output('support', 'ls --json --metadata user_id=u-17'),
    output('support', 'export --all'),
    cli('support', 'doctor t-1 empty'),
  ]);
  assert.deepEqual(idsIn(listed), ['u-1', 't-2', 't-1', 'chat']);
  assert.deepEqual(idsIn(filtered), ['chat']);
  assert.deepEqual(idsIn(exported).toSorted(), ['chat', 't-1', 't-2', 'u-1']);
  assert.deepEqual(checked, {
    code: 0,
    out: '1 conversation checked, no problems.\n',
    err: 'fastpaca: note: empty is skipped: the key does not cover it\n',
  });
});

test('a command that the key may not finish names the reason, and changes nothing', async () => {
  const before = await contentOf(acme);
  const messages = [{ role: 'user', content: 'Hi' }];
  const two = ['t-9', 'x'].map((id) => JSON.stringify({ id, messages }));
  fs.writeFileSync(join(cwd, 'two.jsonl'), two.join('\n'));
  await Promise.all([
    assertRefused('writer', 'show chat', /lacks the right "read"\. 'fastpaca whoami' shows/),
    assertRefused('reader', 'import two.jsonl', /lacks the right "write", which import needs/),
    assertRefused('support', 'import two.jsonl', /does not cover the conversation "x"/),
    assertRefused('support', 'rm t-1 empty --yes', /does not cover the conversation "empty"/),
    assertRefused('owner', 'backup refused', /lacks the right "read", which backup needs/),
    assertRefused(OPERATOR, 'backup refused --tenant acme', /for the whole cluster/, 2),
    assertRefused('owner', 'erase-tenant acme --yes', /cannot act in the tenant "acme"/),
    assertRefused(OPERATOR, 'erase-tenant acme', /needs --yes/, 2),
  ]);
  assert.deepEqual(await contentOf(acme), before);
  assert.ok(!fs.existsSync(join(cwd, 'refused')));
});

test('--tenant is refused if the node would ignore it', async (t) => {
  const older = createServer(({ url: path = '' }, response) => {
    response.writeHead(path === '/v1/access' ? 404 : 200, { 'content-type': 'application/json' });
    response.end('{"contexts":[],"next_cursor":null}');
  });
  t.after(() => older.close());
  await new Promise<void>((resolve) => older.listen(0, '127.0.0.1', resolve));
  const at = `--url http://127.0.0.1:${(older.address() as AddressInfo).port}`;
  assert.equal(await output('', `ls --json ${at}`), '');
  await assertRefused('', `rm chat --yes --tenant acme ${at}`, /ignores the tenant acme/);
});

test('export and import bring back all conversations of one tenant, and only those', async () => {
  // Left by an interrupted export without a tenant.
  fs.writeFileSync(join(cwd, 'acme.jsonl.fastpaca.part'), '{"id":"chat","messages":[]}\n');
  await output('reader', 'export --all --output acme.jsonl');
  await output(OPERATOR, 'import acme.jsonl --tenant copy');
  const copied = await contentOf(inTenant('copy'));
  assert.deepEqual(
    copied.map(({ id }) => id),
    ACME_IDS,
  );
  assert.deepEqual(copied, await contentOf(acme));
  assert.ok(JSON.stringify(copied).includes(PHOTO));
  assert.match(await output('acme', 'import acme.jsonl'), /5 conversations: 0 messages added/);
});

test('a backup of the cluster keeps the tenants apart', async () => {
  const node = second.node(0);
  await output(OPERATOR, 'backup all');
  const restored = await execute('cli/fastpaca.js', ['restore', 'all'], { cwd, env: node.env });
  assert.equal(restored.code, 0, restored.err);
  node.start();
  await node.ready();
  for (const tenant of ['acme', 'globex', undefined]) {
    assert.deepEqual(
      await contentOf(inTenant(tenant, node.url)),
      await contentOf(inTenant(tenant)),
    );
  }
  assert.deepEqual(idsIn(await output('acme', `ls --json --order id --url ${node.url}`)), ACME_IDS);
});

test('erase-tenant ends when nothing of the tenant is left, and spares the others', async () => {
  const others = (): Promise<unknown> => Promise.all([acme, inTenant(undefined)].map(contentOf));
  const before = await others();
  await output('writer', 'rm other --yes');
  assert.match(await output('owner', 'erase-tenant globex --yes'), /^Erased all conversations/);
  const again = await inTenant(undefined).request({ method: 'DELETE', path: '/tenants/globex' });
  assert.equal(again, null);
  assert.deepEqual(await contentOf(inTenant('globex')), []);
  assert.deepEqual(await others(), before);
  await assertRefused(OPERATOR, 'ls --tenant=', /A tenant has 1 to 64/, 2);
});
