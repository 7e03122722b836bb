/** Conversations whose earlier messages change while they are flushed to a real Postgres and trimmed from hot storage. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import * as fc from 'fast-check';
import { ROUNDS } from '../support/seed.ts';
import { Backlog, ArchiveReads, openArchive, type Archive } from '../../archiver/index.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { setIntervalScale } from '../../src/base/jobs/interval-scale.ts';
import type { ContextHeader } from '../../src/contexts/index.ts';
import { ApiError } from '../../src/base/errors.ts';
import { Erasure } from '../../src/jobs/erasure.ts';
import { CountingMetrics, KeptLog } from '../support/archive/memory-archive.ts';
import { memoryCluster, meshNode } from '../support/archive/memory-positions.ts';
import { openDatabase, type TestDatabase } from '../support/postgres/postgres.ts';
import { Mesh, until, type MeshNode } from '../support/mesh.ts';
import { settingsOf } from '../../src/ingest/index.ts';

const GROUPS = 8;
const small = (limit = 6) => settingsOf({ token_budget: 1000, policy: { strategy: 'last_n', config: { limit } } });
const NOW = { budgetTokens: null, full: true, ifVersion: null, atVersion: null, provider: null, ifNoneMatch: null } as const;
let database: TestDatabase;
let mesh: Mesh;
let node: MeshNode;
let archive: Archive;
let erasure: Erasure;
/** Runs ahead, so that restored messages are trimmed again. */
let clockMs = Date.now();
const log = new KeptLog();

before(async () => {
  database = await openDatabase();
  const groups = meshNode(() => node);
  const config = { postgresUrl: database.url, poolSize: 4, flushIntervalMs: 5, graceMs: 0, batchSize: 7, migrateOnBoot: true };
  archive = await openArchive({ config, backlog: new Backlog(groups), metrics: new CountingMetrics(), log, random: Math.random }, groups, memoryCluster());
  mesh = await Mesh.start(1, { groups: Array.from({ length: GROUPS }, (_, group) => group), archive: new ArchiveReads(archive.reader), now: () => clockMs });
  node = mesh.node('node-1');
  archive.start('cluster');
  setIntervalScale('0.02');
  const erased = { isInUse: async () => true, erase: archive.erase.bind(archive), cleanIndex: async () => undefined };
  erasure = new Erasure({ ...node, self: node.name, nodeOf: () => node.name, mayHaveHosted: () => [], archive: erased, logger: log });
});
after(async () => {
  await erasure?.close();
  await archive?.close();
  await mesh?.close();
  await database?.close();
});

let contexts = 0;

/** A new id in a group that exists here. */
function unusedId(): string {
  let id = '';
  do id = `edited/${contexts++}`;
  while (groupOf(id) >= GROUPS);
  return id;
}

async function create(): Promise<string> {
  const id = unusedId();
  await node.store.put(id, small());
  return id;
}

const headerOf = (id: string): ContextHeader => node.machine.rowsOf(id).header(id) ?? assert.fail();
const said = (text: string): object => ({ role: 'user', parts: [{ type: 'text', text }] });
const bodyOf = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

async function append(id: string, texts: readonly string[]): Promise<void> {
  await node.store.append(id, bodyOf({ messages: texts.map(said) }), null);
}

/** Waits until all of the context is archived, and all is trimmed that may be. */
async function settled(id: string): Promise<void> {
  clockMs += 120_000;
  await until('all is archived', () => node.storage.listed(groupOf(id), 'unarchived', { limit: 1000 }).then((listed) => !listed.includes(id)));
}

interface Shown {
  readonly seq: number;
  readonly text: string;
}

async function inPostgres(id: string): Promise<Shown[]> {
  const rows = await database.query<{ body: Buffer }>('SELECT body FROM current_messages WHERE context_id = $1 ORDER BY seq', [id]);
  return rows.map(({ body }) => shown(JSON.parse(body.toString())));
}

function shown({ seq, parts }: { seq: number; parts: { text: string }[] }): Shown {
  return { seq, text: parts[0]?.text ?? '' };
}

async function fromApi(id: string): Promise<Shown[]> {
  const { body } = await node.store.reads.read(id, { verb: 'messages', query: { fromSeq: 1, toSeq: null, afterVersion: null, limit: 1000, all: false } }, 'linearizable');
  const { messages }: { messages: Parameters<typeof shown>[0][] } = JSON.parse(body.toString());
  return messages.map(shown);
}

type Step = { readonly what: 'append'; readonly count: number } | { readonly what: 'replace' | 'remove' | 'erase' | 'rewind' | 'fork'; readonly at: number } | { readonly what: 'upsert' | 'compact' | 'settings' | 'draft' | 'settle' };
/** Place of a message in the log, from 0 to 1. */
const share = fc.integer({ min: 0, max: 1000 }).map((part) => part / 1000);
const anyStep: fc.Arbitrary<Step> = fc.oneof(
  { weight: 6, arbitrary: fc.record({ what: fc.constant('append'), count: fc.integer({ min: 1, max: 9 }) }) },
  { weight: 4, arbitrary: fc.record({ what: fc.constantFrom('replace', 'replace', 'remove', 'erase'), at: share }) },
  { weight: 1, arbitrary: fc.record({ what: fc.constantFrom('rewind', 'rewind', 'fork'), at: share }) },
  { weight: 4, arbitrary: fc.record({ what: fc.constantFrom('upsert', 'compact', 'settings', 'draft', 'settle', 'settle') }) },
);

describe('edits of archived conversations', () => {
  test('Postgres and the API show the messages that a list would have, and every earlier window stays as it was, or goes with its erased content', async () => {
    let restored = 0;
    const gone = { withMessage: 0, withSummary: 0 };
    await fc.assert(
      fc.property(fc.array(anyStep, { minLength: 25, maxLength: 45 }), async (steps) => {
        let id = await create();
        let list: Shown[] = [];
        let lastSeq = 0;
        /** Seq of the message with an id. */
        let named = 0;
        const windows = new Map<number, string>();
        const erased: number[] = [];
        /** The last seq that each summary may retell, and the summaries that went with an erasure. */
        const summaries = new Map<string, number>();
        const lost = new Set<string>();
        for (const [i, step] of steps.entries()) {
          clockMs += 20_000;
          const before = headerOf(id);
          const seq = 'at' in step ? Math.round(step.at * lastSeq) : 0;
          const isThere = list.some((one) => one.seq === seq);
          const refused = (error: unknown): void => assert.ok(!isThere && error instanceof ApiError && error.code === 'message_not_found', String(error));
          if (step.what === 'append') {
            const texts = Array.from({ length: step.count }, (_, n) => `${i}.${n}`);
            await append(id, texts);
            list.push(...texts.map((text) => ({ seq: ++lastSeq, text })));
          } else if (step.what === 'replace') {
            await node.store.replaceMessage(id, { seq, id: '' }, bodyOf({ message: said(`${i} instead`) })).catch(refused);
            list = list.map((one) => (one.seq === seq ? { seq, text: `${i} instead` } : one));
          } else if (step.what === 'remove' || step.what === 'erase') {
            const erase = step.what === 'erase';
            if (erase) erased.push(seq);
            if (erase && seq > 0) for (const [text, last] of summaries) if (last >= seq) lost.add(text);
            await node.store.removeMessage(id, { seq, id: '' }, { ifVersion: -1, erase }).catch((error: unknown) => (erase && seq > 0 ? assert.fail(String(error)) : refused(error)));
            list = list.filter((one) => one.seq !== seq);
          } else if (step.what === 'rewind') {
            await node.store.rewind(id, bodyOf({ to_seq: seq, messages: [said(`${i} again`)] }), { idempotencyKey: null, erase: false });
            list = [...list.filter((one) => one.seq <= seq), { seq: ++lastSeq, text: `${i} again` }];
          } else if (step.what === 'fork') {
            const copy = unusedId();
            await node.store.fork(id, { id: copy, atSeq: seq, metadata: null });
            id = copy;
            list = list.filter((one) => one.seq <= seq);
            named = list.findIndex((one) => one.seq === named) + 1;
            list = list.map(({ text }, n) => ({ seq: n + 1, text }));
            lastSeq = list.length;
            windows.clear();
            erased.length = 0;
            lost.clear();
            for (const text of summaries.keys()) summaries.set(text, lastSeq);
          } else if (step.what === 'upsert') {
            const place = named === 0 || !list.some((one) => one.seq === named) ? ++lastSeq : named;
            await node.store.append(id, bodyOf({ messages: [{ ...said(`${i} upserted`), id: 'named' }], upsert: true }), null);
            list = [...list.filter((one) => one.seq !== place), { seq: place, text: `${i} upserted` }].sort((a, b) => a.seq - b.seq);
            named = place;
          } else if (step.what === 'draft') {
            await node.store.openDraft(id, { draft: `${i}`, ttlSeconds: 60, metadataText: bodyOf({}) });
            await node.store.addToDraft(id, `${i}`, { offset: 0, lines: bodyOf('chunk') }, () => '');
            await node.store.append(id, bodyOf({ message: said(`${i} finished`) }), null, () => '', { draft: `${i}` });
            list.push({ seq: ++lastSeq, text: `${i} finished` });
          } else if (step.what === 'settings') {
            await node.store.put(id, small(3 + (i % 8)));
          } else if (step.what === 'compact') {
            summaries.set(`summary ${i}`, lastSeq);
            await node.store.compact(id, bodyOf({ replacement: [said(`summary ${i}`)] }));
          } else {
            await settled(id);
          }
          if (headerOf(id).restoredAt > before.restoredAt) restored++;
          windows.set(headerOf(id).version, (await node.store.reads.read(id, { verb: 'window', query: NOW }, 'linearizable')).body.toString());
        }
        assert.deepEqual(await fromApi(id), list);
        erasure.check(groupOf(id));
        await until('the erasures', () => !headerOf(id).erasing);
        await settled(id);
        assert.deepEqual(await inPostgres(id), list);
        assert.deepEqual(await fromApi(id), list);
        for (const [atVersion, window] of windows) {
          const read = await node.store.reads.read(id, { verb: 'window', query: { ...NOW, atVersion, revision: JSON.parse(window).config_revision } }, 'linearizable').then(({ body }) => body.toString(), String);
          const hasMessage = erased.some((seq) => window.includes(`"seq":${seq},`));
          const hasSummary = lost.values().some((text) => window.includes(`"${text}"`));
          if (hasMessage || hasSummary) {
            assert.match(read, new RegExp(`Version ${atVersion} is no longer available`));
            gone[hasMessage ? 'withMessage' : 'withSummary']++;
          } else {
            assert.equal(read, window, `version ${atVersion}`);
          }
        }
      }),
      { numRuns: 16 * ROUNDS, endOnFailure: true },
    );
    assert.ok(restored > 10, `only ${restored} changes needed the archive`);
    assert.ok(gone.withMessage > 0 && gone.withSummary > 0, JSON.stringify(gone));
    assert.deepEqual(log.lines.filter(({ type }) => type !== 'archive_not_durable' && type !== 'erased'), []);
  });

  test('votes on a trimmed message reach Postgres, and are no edits', async () => {
    const id = await create();
    await append(id, Array.from({ length: 30 }, (_, n) => `${n}`));
    const name = { seq: 2, id: '' };
    for (const vote of ['up', 'down']) {
      await settled(id);
      assert.equal(node.storage.get(groupOf(id), 'message', id, 2), undefined);
      await node.store.patchMessage(id, name, { patchText: bodyOf({ vote }), bytesMax: 1000 });
      await until('the vote is archived', () => headerOf(id).archivedVersion === headerOf(id).version);
      assert.deepEqual(await database.query('SELECT metadata, edited_at FROM messages WHERE context_id = $1 AND seq = 2', [id]), [{ metadata: { vote }, edited_at: null }]);
    }
    await settled(id);
    const { metadata, edited_at: editedAt } = JSON.parse((await node.store.reads.read(id, { verb: 'message', ...name }, 'linearizable')).body.toString());
    assert.deepEqual([metadata, editedAt], [{ vote: 'down' }, undefined]);
  });
});
