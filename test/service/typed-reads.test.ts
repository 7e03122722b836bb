/** Reads as values, from the replicas of this node and of another node. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { groupOf } from '../../src/base/context-id.ts';
import { parseDraft, settingsOf } from '../../src/ingest/index.ts';
import type { TypedReads } from '../../src/service/typed-reads.ts';
import { Mesh } from '../support/mesh.ts';

const ID = 'c';
const READING = { freshness: 'linearizable', client: () => '' } as const;
const TRAP = ',"messages":[],"used_tokens":1';

let mesh: Mesh;
/** Of a node with a replica, and of one without. */
let reads: { here: TypedReads; remote: TypedReads };

before(async () => {
  mesh = await Mesh.start(4, { groups: [groupOf(ID)] });
  const { store } = await mesh.leader(groupOf(ID));
  const remote = mesh.strangers(groupOf(ID))[0]?.store ?? assert.fail('every node has a replica');
  reads = { here: store.typed, remote: remote.typed };

  const policy = { strategy: 'skip_parts', config: { recall_tokens: 0, mask: true } };
  await store.put(ID, settingsOf({ policy, metadata: { user: 'u' }, ttl_seconds: 600 }));
  const messages = ['system', 'user', 'assistant', 'user'].map((role) => ({
    role,
    content: role + TRAP,
  }));
  await store.append(ID, Buffer.from(JSON.stringify({ messages })), null);
  const draft = Buffer.from('{"id":"d","metadata":{"request":"r"}}');
  await store.openDraft(ID, parseDraft(draft, { depthMax: 16 }));
});

after(() => mesh.close());

test('a context and its drafts have the values of their JSON', async () => {
  const info = await reads.here.info(ID, 'linearizable');
  assert.deepEqual(await reads.remote.info(ID, 'linearizable'), info);
  const { settings: _settings, people: _people, windowTokens: _tokens, ...shown } = info;
  const { body } = await (
    await mesh.leader(groupOf(ID))
  ).store.reads.read(ID, { verb: 'get' }, 'linearizable');
  assert.partialDeepStrictEqual(JSON.parse(String(body)), shown);
  for (const each of Object.values(reads)) {
    assert.partialDeepStrictEqual(await each.openDrafts(ID, 'linearizable'), [
      { draft: 'd', metadata: { request: 'r' } },
    ]);
  }
});

test('a window has the same fields and messages from any replica, also from its cache', async () => {
  for (const format of ['openai', 'openai-responses', 'anthropic'] as const) {
    for (const budgetTokens of [null, 20]) {
      const window = async (from: TypedReads) => {
        const choice = { format, budgetTokens, atVersion: null };
        const { fields, messages } = await from.windowParts(ID, choice, READING);
        const json = JSON.stringify({ ...fields, config_revision: undefined });
        return { fields: JSON.parse(json), messages: messages.map((each) => String(each.json)) };
      };
      const parsed = await window(reads.remote);
      assert.equal(parsed.fields.version, 4);
      assert.equal(parsed.fields.truncated, budgetTokens !== null);
      assert.match(parsed.messages.at(-1) ?? '', /"role":"user"/);
      for (const each of [reads.here, reads.here, reads.remote, reads.remote]) {
        assert.deepEqual(await window(each), parsed);
      }
    }
  }
});
