/** The read verbs through the store: tags, models, other nodes, byte for byte what was sent. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { after, before, beforeEach, describe, it } from 'node:test';
import { ApiError } from '../../src/base/errors.ts';
import { parsePut } from '../../src/ingest/index.ts';
import type { ContextService } from '../../src/service/contexts.ts';
import { GROUP, Mesh } from '../support/mesh.ts';
import type { WindowQuery } from '../../src/queries/queries.ts';

interface Window {
  readonly used_tokens: number;
  readonly prefix_hash: string;
}

const WINDOW: WindowQuery = { budgetTokens: null, full: false, ifVersion: null, atVersion: null, provider: null, ifNoneMatch: null };
const EMPTY_HASH = createHash('sha256').digest('hex');

function refusal(code: string, fields: Record<string, unknown> = {}): (error: unknown) => boolean {
  return (error) => error instanceof ApiError && error.code === code && Object.entries(fields).every(([name, value]) => error.fields[name] === value);
}

describe('reads', () => {
  let mesh: Mesh;
  let store: ContextService;
  let contexts = 0;
  let id = '';

  before(async () => {
    // Every id below lives in one of these, so that contexts cost nothing.
    mesh = await Mesh.start(1, { groups: Array.from({ length: 256 }, (_, group) => group) });
    store = mesh.node('node-1').store;
  });
  after(() => mesh.close());
  beforeEach(async () => {
    id = `context ${++contexts}`;
    await store.put(id, { tokenBudget: 1000 });
  });

  const append = async (count: number): Promise<void> => {
    const messages = Array.from({ length: count }, () => ({ role: 'user', parts: [], token_count: 1 }));
    await store.append(id, Buffer.from(JSON.stringify({ messages })), null);
  };
  const windowQuery = (query: Partial<WindowQuery>): WindowQuery => ({ ...WINDOW, ...query });
  const window = async (query: Partial<WindowQuery> = {}): Promise<Window> => JSON.parse((await store.reads.read(id, { verb: 'window', query: windowQuery(query) }, 'linearizable')).body.toString()) as Window;

  it('parts, metadata and id come back as the bytes that were sent', async () => {
    const parts = '[{"type":"text","text":"\\u00e9\\ud83d\\ude00","n":1.50e+3,"deep":{"b":1,"a":[ ]}} , {"type":"x"}]';
    const metadata = '{ "z":1, "a":12345678901234567890 }';
    const body = `{"message":{"role":"us\\u0065r","id":"m\\n1","parts":${parts},"metadata":${metadata}}}`;
    await store.append(id, Buffer.from(body), null);
    const text = (await store.reads.read(id, { verb: 'tail', offset: 0, limit: 1 }, 'linearizable')).body.toString();
    assert.ok(text.startsWith('{"messages":[{"seq":1,"version":1,"id":"m\\n1","role":"us\\u0065r","parts":'), text);
    assert.ok(text.includes(`"parts":${parts},"token_count":`), text);
    assert.match(text, new RegExp(`"metadata":${metadata.replace(/[{}]/g, '\\$&')},"inserted_at":"\\d{4}-\\d\\d-\\d\\dT\\d\\d:\\d\\d:\\d\\d\\.\\d{3}Z"}]}\n$`));
    const shown = (await store.reads.read(id, { verb: 'window', query: windowQuery({}) }, 'linearizable')).body.toString();
    assert.ok(shown.includes(`"parts":${parts},`) && shown.includes(`"metadata":${metadata},`));
  });

  it('prefix_hash covers all messages but the newest, as they are shown', async () => {
    assert.equal((await window()).prefix_hash, EMPTY_HASH);
    await append(1);
    assert.equal((await window()).prefix_hash, EMPTY_HASH);
    await append(2);
    const { body } = await store.reads.read(id, { verb: 'window', query: windowQuery({}) }, 'linearizable');
    const text = body.toString();
    const shown = /"messages":\[(.*)\],"used_tokens"/.exec(text)?.[1] ?? '';
    const messages = shown.split(/(?<=Z"\}),/);
    assert.equal(messages.length, 3);
    assert.equal((JSON.parse(text) as Window).prefix_hash, createHash('sha256').update(messages.slice(0, 2).join('')).digest('hex'));
  });

  it('a tag holds until version, revision or query change, and 304 comes without a body', async () => {
    await append(3);
    const first = await store.reads.read(id, { verb: 'window', query: windowQuery({}) }, 'linearizable');
    assert.match(first.etag, /^"[^"]+"$/);
    const ask = async (ifNoneMatch: string, query: Partial<WindowQuery> = {}): Promise<boolean> => {
      const answer = await store.reads.read(id, { verb: 'window', query: windowQuery({ ...query, ifNoneMatch }) }, 'linearizable');
      assert.equal(answer.body.length === 0, answer.notModified);
      return answer.notModified;
    };
    for (const same of [first.etag, `W/${first.etag}`, `"other", ${first.etag}`, '*', ' * ']) assert.equal(await ask(same), true, same);
    for (const other of ['"other"', '', first.etag.slice(1, -1)]) assert.equal(await ask(other), false, other);
    assert.equal(await ask(first.etag, { budgetTokens: 10 }), false);
    assert.equal(await ask(first.etag, { full: true }), false);
    // A condition that no longer holds comes first.
    await assert.rejects(store.reads.read(id, { verb: 'window', query: windowQuery({ ifVersion: 2, ifNoneMatch: first.etag }) }, 'linearizable'), refusal('conflict', { expected: 2, found: 3 }));
    await store.patchMetadata(id, { a: 1 });
    assert.equal(await ask(first.etag), false, 'a new revision');
    const second = await store.reads.read(id, { verb: 'window', query: windowQuery({}) }, 'linearizable');
    await append(1);
    assert.equal(await ask(second.etag), false, 'a new version');
  });

  it('a stale read says how far the replica is, a linearizable one need not', async () => {
    const { appliedIndex } = await store.reads.read(id, { verb: 'get' }, 'stale');
    assert.ok(appliedIndex !== null && appliedIndex > 1);
    assert.equal((await store.reads.read(id, { verb: 'get' }, 'linearizable')).appliedIndex, null);
    await append(1);
    assert.ok(((await store.reads.read(id, { verb: 'get' }, 'stale')).appliedIndex ?? 0) > appliedIndex);
  });

  it('a message is counted for the model of its context, whatever this node believed', async () => {
    const text = 'Donaudampfschifffahrtsgesellschaft '.repeat(20);
    const body = Buffer.from(JSON.stringify({ message: { role: 'user', parts: [{ type: 'text', text }] } }));
    const replacement = Buffer.from(JSON.stringify({ replacement: [{ role: 'user', parts: [{ type: 'text', text }] }] }));
    const tokens = async (): Promise<[number, number]> => {
      const { token_estimate } = JSON.parse((await store.append(id, body, null)).body.toString()) as { token_estimate: number };
      await store.compact(id, replacement);
      return [token_estimate, (await window()).used_tokens];
    };
    const [o200k, compactedO200k] = await tokens();
    await store.put(id, { model: 'gpt-4' });
    const [cl100k, compactedCl100k] = await tokens();
    assert.notEqual(o200k, cl100k);
    assert.deepEqual([compactedO200k, compactedCl100k], [o200k, cl100k]);
  });

  it('a model that is not listed counts as its family, else by default, and the context says which', async () => {
    const message = Buffer.from(JSON.stringify({ message: { role: 'user', content: 'Donaudampfschifffahrtsgesellschaft '.repeat(20) } }));
    const use = async (model: string): Promise<{ tokenizer: unknown; tokens: number }> => {
      const { body } = await store.put(id, parsePut(Buffer.from(JSON.stringify({ model })), { depthMax: 8 }));
      const { token_estimate: tokens } = JSON.parse((await store.append(id, message, null)).body) as { token_estimate: number };
      return { tokenizer: (JSON.parse(body.toString()) as { tokenizer?: unknown }).tokenizer, tokens };
    };
    for (const [encoding, source, models] of [
      ['o200k_base', 'family', ['gpt-5.1', 'gpt-5.2', 'gpt-5.4-mini', 'gpt-5.6-sol', 'gpt-6', 'gpt-10', 'gpt-4.5', 'o5-pro', 'ft:gpt-5.1:org::id', 'openai/gpt-oss-20b']],
      ['cl100k_base', 'family', ['openai/gpt-4', 'azure/GPT-35-Turbo', 'gpt-3.5', 'text-embedding-4']],
      ['o200k_base', 'default', ['claude-x', 'gtp-4o', 'llama3:8b', 'ft:', 'a"b']],
    ] as const) {
      const { tokens } = await use(encoding);
      for (const model of models) assert.deepEqual(await use(model), { tokenizer: { encoding, source }, tokens }, model);
    }
    for (const model of ['gpt-5', 'gpt-4o', 'ft:gpt-4:org::id']) assert.equal((await use(model)).tokenizer, undefined, model);
    for (const model of ['', 'a b', 'gpt-4\n', 'é', 'x'.repeat(129)]) await assert.rejects(use(model), refusal('invalid_request', { path: 'model' }));
  });

  it('concurrent writers of settings undo nothing of each other', async () => {
    await Promise.all(Array.from({ length: 8 }, (_, i) => store.patchMetadata(id, { [`k${i}`]: i })));
    const { metadata, config_revision } = JSON.parse((await store.reads.read(id, { verb: 'get' }, 'linearizable')).body.toString()) as { metadata: Record<string, number>; config_revision: number };
    assert.equal(Object.keys(metadata).length, 8);
    assert.equal(config_revision, 8);
  });

  it('every answer ends with a line break', async () => {
    const post = (body: object): Buffer => Buffer.from(JSON.stringify(body));
    const message = { role: 'user', parts: [] };
    const claimed = await store.claim(id, { ttlSeconds: 60, token: new Uint8Array(16) });
    const answers: Record<string, { body: Buffer | string }> = {
      claimed,
      put: await store.put(id, {}),
      one: await store.append(id, post({ message }), null),
      many: await store.append(id, post({ messages: [message] }), null),
      patched: await store.patchMetadata(id, {}),
      usage: await store.usage(id, { version: 2, inputTokens: 5, outputTokens: 1, cachedTokens: 0, toolTokens: 0 }),
      get: await store.reads.read(id, { verb: 'get' }, 'linearizable'),
      tail: await store.reads.read(id, { verb: 'tail', offset: 0, limit: 5 }, 'linearizable'),
      older: await store.reads.read(id, { verb: 'tail', offset: 1, limit: 5 }, 'linearizable'),
      messages: await store.reads.read(id, { verb: 'messages', query: { fromSeq: 1, toSeq: null, afterVersion: null, limit: 5 } }, 'linearizable'),
      window: await store.reads.read(id, { verb: 'window', query: WINDOW }, 'linearizable'),
      forProvider: await store.reads.read(id, { verb: 'window', query: { ...WINDOW, provider: 'openai' } }, 'linearizable'),
      explained: await store.reads.read(id, { verb: 'explain', query: { ...WINDOW, fromSeq: 1, limit: 5 } }, 'linearizable'),
      compactions: await store.reads.read(id, { verb: 'compactions', query: { fromVersion: 0, limit: 5 } }, 'linearizable'),
    };
    for (const [name, { body }] of Object.entries(answers)) assert.match(body.toString(), /^\{[^\n]*\}\n$/, name);
  });
});

describe('reads between nodes', () => {
  let mesh: Mesh;
  before(async () => {
    mesh = await Mesh.start(5, { groups: [GROUP], timeoutMs: 1500 });
    await mesh.node('node-1').store.put('c', {});
  });
  after(() => mesh.close());

  const append = async (store: ContextService): Promise<void> => void (await store.append('c', Buffer.from('{"message":{"role":"user","parts":[]}}'), null));

  it('a node without a replica writes and reads as the others do', async () => {
    for (const node of mesh.nodes.values()) {
      await append(node.store);
      const bodies = await Promise.all([...mesh.nodes.values()].map(async ({ store }) => (await store.reads.read('c', { verb: 'get' }, 'linearizable')).body.toString()));
      assert.equal(new Set(bodies).size, 1);
    }
    const [stranger] = mesh.strangers(GROUP);
    assert.ok(stranger);
    assert.ok(((await stranger.store.reads.read('c', { verb: 'get' }, 'stale')).appliedIndex ?? 0) > 0);
    await assert.rejects(stranger.store.reads.read('c', { verb: 'window', query: { ...WINDOW, ifVersion: 99 } }, 'linearizable'), refusal('conflict', { expected: 99, found: 5 }));
    const { etag } = await stranger.store.reads.read('c', { verb: 'window', query: WINDOW }, 'linearizable');
    const again = await stranger.store.reads.read('c', { verb: 'window', query: { ...WINDOW, ifNoneMatch: etag } }, 'linearizable');
    assert.deepEqual([again.notModified, again.etag], [true, etag]);
  });

  it('a host that is cut off from its leader does not keep others from answering', async () => {
    const [stranger] = mesh.strangers(GROUP);
    assert.ok(stranger);
    const order = stranger.router.hostsOf(GROUP);
    const [first = ''] = order;
    for (const name of order.slice(1)) mesh.cut(first, name);
    assert.equal((await stranger.store.reads.read('c', { verb: 'get' }, 'linearizable')).appliedIndex, null);
    mesh.heal();
    await mesh.leader(GROUP);
  });

  it('a host that says that it is cut off or busy is passed over', async () => {
    const [stranger] = mesh.strangers(GROUP);
    assert.ok(stranger);
    for (const code of ['raft_unavailable', 'overloaded']) {
      const head = Buffer.from(JSON.stringify({ etag: '', notModified: false, appliedIndex: null, error: { code, message: 'no', fields: {} } }));
      const host = mesh.node(stranger.router.hostsOf(GROUP)[0] ?? '');
      let asked = 0;
      host.answering = (_kind, _body, reply) => {
        asked++;
        reply(Buffer.concat([Buffer.from([0, 0, 0, head.length]), head]));
      };
      await stranger.store.reads.read('c', { verb: 'get' }, 'linearizable');
      assert.equal(asked, 1);
      host.answering = null;
    }
  });

  it('a malformed answer makes the reader ask the next host', async () => {
    const [stranger] = mesh.strangers(GROUP);
    assert.ok(stranger);
    for (const text of ['', 'x', '\0\0\0\u0002{}', '\0\0\0\u00ff{}']) {
      const host = mesh.node(stranger.router.hostsOf(GROUP)[0] ?? '');
      host.answering = (_kind, _body, reply) => reply(Buffer.from(text));
      await stranger.store.reads.read('c', { verb: 'get' }, 'linearizable');
      host.answering = null;
    }
  });

  it('says that nothing can be reached rather than wait for ever', async () => {
    const [stranger] = mesh.strangers(GROUP);
    assert.ok(stranger);
    mesh.fate = () => 'swallow';
    await assert.rejects(stranger.store.reads.read('c', { verb: 'get' }, 'linearizable'), refusal('raft_unavailable', { outcome: undefined }));
    // A write that could not read the settings it changes has done nothing.
    await assert.rejects(stranger.store.put('c', {}), refusal('raft_unavailable', { outcome: 'not_applied' }));
    mesh.fate = () => 'deliver';
  });

  it('a change that was made never reads as if nothing had been, though the answer to it is lost', async () => {
    const [stranger] = mesh.strangers(GROUP);
    assert.ok(stranger);
    let asked = 0;
    // The first read tells the settings in force; the one after the change is lost.
    mesh.fate = (from, _to, kind) => (from === stranger.name && kind === 2 && ++asked > 1 ? 'swallow' : 'deliver');
    await assert.rejects(stranger.store.put('c', { tokenBudget: 4321 }), refusal('timeout', { outcome: 'unknown' }));
    mesh.fate = () => 'deliver';
    assert.match((await stranger.store.reads.read('c', { verb: 'get' }, 'linearizable')).body.toString(), /"token_budget":4321/);
  });
});
