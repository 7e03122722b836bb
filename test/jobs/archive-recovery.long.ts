/** Passes over all contexts, from a node that hosts only some groups. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import pg from 'pg';
import { sumOf } from '../../archiver/index.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { encodeCommand } from '../../src/contexts/index.ts';
import { ArchiveRecovery, type Cursor, type SurveyPage } from '../../src/jobs/archive-recovery.ts';
import { ALL_GROUPS } from '../../src/catalog/all-groups.ts';
import { renderMessage } from '../../src/queries/index.ts';
import { openTables } from '../archiver/tables.ts';
import { Mesh } from '../support/mesh.ts';
import { settingsOf } from '../../src/ingest/index.ts';

const { database, client } = await openTables();
const pool = new pg.Pool({ connectionString: database.url }).on('error', () => undefined);
after(() => pool.end());
const mesh = await Mesh.start(4, { groups: ALL_GROUPS });
after(() => mesh.close());

const unused = () => Promise.reject(new Error('not used'));
const STRAY = {
  state: 'empty',
  message: 'the database has no archive',
  nodes: [
    { node: 'node-1', state: 'empty' },
    { node: 'node-2', state: 'ok' },
  ],
} as const;
const settled: string[] = [];
const [recovery = assert.fail()] = [...mesh.nodes.values()].map(
  ({ storage, machine, router, network, host }) =>
    new ArchiveRecovery({
      control: { status: async () => STRAY, adopt: unused, detach: async () => undefined },
      node: {
        groupOf,
        renderMessage,
        rowsOf: (context) => machine.rowsOf(context),
        leads: (group) => host.isLeader(group),
      },
      settle: async (contexts) =>
        void settled.push(...contexts.filter((id) => host.isLeader(groupOf(id)))),
      db: pool,
      storage,
      router,
      network,
      timeoutMs: 20_000,
    }),
);

const { store, router } = mesh.node('node-1');
const ids = Array.from({ length: 20 }, (_, i) => `chat-${i}`);
assert.ok(ids.some((id) => !router.hosts(groupOf(id))));
for (const context of ids) {
  const policy = { strategy: 'last_n', config: { limit: 1, target_ratio: 1 } };
  await store.put(context, settingsOf({ policy, trigger_ratio: 1 }));
  const messages = ['one', 'two', 'three'].map((content) => ({ role: 'user', content }));
  await store.append(context, Buffer.from(JSON.stringify({ messages })), null);
  const acks = [{ context, upto: 3, version: 3, configRevision: 0 }];
  const ack = encodeCommand({ type: 'ack_archived', context, acks, tailKeep: 1 }, 8);
  await router.propose(groupOf(context), ack, 'essential');
}

async function pass(page: (from: Cursor) => Promise<SurveyPage>) {
  const pages: SurveyPage[] = [];
  for (let at: Cursor | null = { group: 0, after: '' }; at; at = pages.at(-1)?.next ?? null)
    pages.push(await page(at));
  return sumOf(pages);
}

test('every lost context is listed once', async () => {
  const { lost } = await pass((from) => recovery.losses(from));
  const found = lost.map(({ context, messages }) => `${context} ${messages}`);
  assert.deepEqual(found.toSorted(), ids.map((id) => `${id} 2`).toSorted());
});

test(`one node's empty database is not the state of the cluster, and is not adopted`, async () => {
  assert.equal((await recovery.status()).state, 'differs');
  await assert.rejects(recovery.adopt(), { code: 'conflict' });
});

test('a detachment reaches every context on its leader', async () => {
  await pass((from) => recovery.detach(from));
  assert.deepEqual(settled.toSorted(), ids.toSorted());
});

test(`unknown contexts and a stranger's with a known id are counted, and stay`, async () => {
  await client.query(`
    INSERT INTO contexts (id, status, version, config_revision, last_seq, created_at) SELECT 'chat-' || n, 'active', 1, 0, 1, '2020-01-01' FROM generate_series(0, 1199) n;
    INSERT INTO messages (context_id, seq, version, inserted_at, token_count, body, row_head) SELECT id, 1, 1, now(), 1, '', '' FROM contexts`);
  const { lost, surplus } = await pass((from) => recovery.surplus(from));
  assert.deepEqual(surplus, {
    contexts: 1200,
    messages: 1200,
    compactions: 0,
    calls: 0,
    images: 0,
  });
  assert.deepEqual(lost.map(({ context }) => context).toSorted(), ids.toSorted());
  assert.equal((await client.query('SELECT FROM messages')).rowCount, 1200);
});
