/** Backlog of the archive over real storage, state machine and Raft host. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Backlog, type ArchiveNode, type ContextSlice, type PendingContext } from '../../archiver/backlog.ts';
import { ArchiveReads } from '../../archiver/index.ts';
import { GroupWriter } from '../../archiver/positions/group-writer.ts';
import { TRIM_ROWS_AT_ONCE } from '../../archiver/trim-queue.ts';
import { restoreAndRepeat } from '../../src/service/restored-messages.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { encodeCommand, NO_POSITION, type ArchiveAck, type Reply } from '../../src/contexts/index.ts';
import { ApiError } from '../../src/base/errors.ts';
import { OWN_FORMATS } from '../../src/cluster/formats.ts';
import { memoryCluster, meshNode } from '../support/archive/memory-positions.ts';
import { Mesh } from '../support/mesh.ts';
import { settingsOf } from '../../src/ingest/index.ts';

const ALL = { fromSeq: 1, afterVersion: 0, countMax: 10_000, bytesMax: 64 * 1024 * 1024 };
const TAIL_KEEP = 5;
let trimmed = 0;
/** Commands proposed, by group. */
const proposed: number[] = [];
const elsewhere = new Set<number>();
let onPropose: ((group: number, commit: () => Promise<boolean>) => Promise<boolean>) | null = null;

/** Level-0 files of LevelDB; null: as they are. */
let level0Files: (() => number) | null = null;

const real = meshNode(() => node);
const groups: ArchiveNode = {
  ...real,
  storage: { ...real.storage, stats: () => ({ level0Files: level0Files?.() ?? 0 }) },
  leads: (group) => !elsewhere.has(group) && real.leads(group),
  propose: (group, command) => {
    proposed.push(group);
    const commit = (): Promise<boolean> => real.propose(group, command);
    return onPropose === null ? commit() : onPropose(group, commit);
  },
  tailKeep: TAIL_KEEP,
  trimmed: { inc: (count) => void (trimmed += count) },
};

function source(): Backlog {
  return new Backlog(groups);
}

/** Marks the contexts as a flush does. Returns the trim that follows the grace. */
async function mark(acks: readonly ArchiveAck[]): Promise<() => Promise<void>> {
  const parts = { node: groups, cluster: memoryCluster(), watch: { settledBefore: Number.MAX_SAFE_INTEGER, hasSeen: () => true } };
  const writerOf = (group: number): GroupWriter => new GroupWriter(parts, { group, term: groups.termLed(group) ?? 0, position: NO_POSITION, repair: null });
  const backlog = source();
  await backlog.ack(acks, new Map(groups.groups().map((group) => [group, writerOf(group)])));
  return () => backlog.trim({ missing: { among: async () => new Set() }, isClosed: () => false });
}

async function markAndTrim(acks: readonly ArchiveAck[]): Promise<void> {
  const trim = await mark(acks);
  await trim();
}

async function pending(): Promise<PendingContext[]> {
  return Array.fromAsync(source().pending(new Map()));
}

async function pendingIds(): Promise<string[]> {
  return (await pending()).map(({ context }) => context);
}

async function append(id: string, count: number, text = 'hello'): Promise<void> {
  const messages = Array.from({ length: count }, (_, i) => ({ role: 'user', parts: [{ type: 'text', text: `${text} ${i}` }] }));
  await node.store.append(id, Buffer.from(JSON.stringify({ messages })), null);
}

async function slice(id: string, options: Partial<typeof ALL> = {}): Promise<ContextSlice> {
  return (await source().read(id, { ...ALL, ...options })) ?? assert.fail(`${id} is not to be read`);
}

async function acksOf(ids: readonly string[]): Promise<ArchiveAck[]> {
  return Promise.all(ids.map(async (context) => {
    const { state } = await slice(context);
    return { context, upto: state.lastSeq, version: state.version, configRevision: state.configRevision };
  }));
}

const trimmedSeq = (id: string): number => node.machine.rowsOf(id).header(id)?.trimmedSeq ?? 0;
const small = settingsOf({ token_budget: 1000, policy: { strategy: 'last_n', config: { limit: 3 } } });
const byGroup = (a: string, b: string): number => groupOf(a) - groupOf(b) || Buffer.compare(Buffer.from(a), Buffer.from(b));

const mesh = await Mesh.start(1, { groups: Array.from({ length: 256 }, (_, group) => group) });
let node = mesh.node('node-1');
after(() => mesh.close());

describe('the contexts of the groups led here', () => {
  const ids = Array.from({ length: 40 }, (_, i) => `a context/${i}`).sort(byGroup);

  it('are pending in one order, each once, without those led elsewhere', async () => {
    for (const id of ids) {
      await node.store.put(id, small);
      await append(id, 3);
    }
    assert.deepEqual(await pendingIds(), ids);
    elsewhere.add(groupOf(ids[3] ?? ''));
    assert.deepEqual(await pendingIds(), ids.filter((id) => !elsewhere.has(groupOf(id))));
    assert.equal(await source().read(ids[3] ?? '', ALL), null);
    elsewhere.clear();
    const [first] = await pending();
    assert.deepEqual(first, { context: ids[0], version: 3, lastSeq: 3, archivedSeq: 0, tailSize: 3, windowTokens: first?.windowTokens });
  });

  it('are confirmed together, one entry a group, and are pending no more; what comes next makes them pending again', async () => {
    proposed.length = 0;
    await markAndTrim(await acksOf(ids));
    assert.deepEqual([...proposed].sort(), [...new Set(ids.map(groupOf))].sort());
    assert.deepEqual(await pendingIds(), []);
    const [id = ''] = ids;
    await append(id, 20);
    assert.deepEqual(await pendingIds(), [id]);
    assert.equal((await slice(id)).messages[0]?.seq, 4);
    await markAndTrim(await acksOf([id]));
    assert.equal(trimmed, 23 - TAIL_KEEP);
    assert.deepEqual(await pendingIds(), []);
  });

  it('are trimmed by few commands at a time when there is much to trim; small trims wait for none of it', async () => {
    const big = Array.from({ length: 6 }, (_, i) => `big/${i}`);
    assert.equal(new Set([...big, 'small'].map(groupOf)).size, 7);
    for (const id of [...big, 'small']) {
      await node.store.put(id, small);
      await append(id, id === 'small' ? 6 : 505);
    }
    const acks = await acksOf([...big, 'small']);
    const trim = await mark(acks);
    const under: number[] = [];
    let most = 0;
    const order: number[] = [];
    onPropose = async (group, commit) => {
      order.push(group);
      under.push(group);
      most = Math.max(most, under.filter((one) => one !== groupOf('small')).length);
      const done = await commit();
      under.splice(under.indexOf(group), 1);
      return done;
    };
    await trim();
    onPropose = null;
    assert.equal(order[0], groupOf('small'));
    assert.deepEqual(order.toSorted(), acks.map(({ context }) => groupOf(context)).toSorted());
    assert.equal(most, Math.floor(TRIM_ROWS_AT_ONCE / 500));
    for (const id of big) assert.equal(trimmedSeq(id), 500);
  });

  it('are trimmed to the tail by as many commands as that takes', async () => {
    await node.store.put('long', small);
    for (let i = 0; i < 4; i++) await append('long', 400);
    await markAndTrim(await acksOf(['long']));
    assert.equal(trimmedSeq('long'), 1600 - TAIL_KEEP);
  });

  it('are marked at once on a busy disk, stay pending with what is left to trim, and are trimmed after a bounded wait', async (t) => {
    await node.store.put('busy', small);
    for (let i = 0; i < 2; i++) await append('busy', 400);
    let looks = 0;
    t.after(() => (level0Files = null));
    level0Files = () => (looks++, 6);
    const trim = await mark(await acksOf(['busy']));
    assert.deepEqual([looks, trimmedSeq('busy')], [0, 0]);
    assert.deepEqual((await pending()).map(({ context, lastSeq, archivedSeq }) => [context, lastSeq - archivedSeq]), [['busy', 0]]);
    await trim();
    assert.ok(looks > 10);
    assert.equal(trimmedSeq('busy'), 800 - TAIL_KEEP);
    assert.deepEqual(await pendingIds(), []);
  });

  it('stay pending when their marks are not applied', async () => {
    const [id = ''] = ids;
    await append(id, 1);
    const acks = [{ context: id, upto: 24, version: 24, configRevision: 0 }];
    elsewhere.add(groupOf(id));
    node.router.close();
    await markAndTrim(acks);
    elsewhere.clear();
    assert.deepEqual(await pendingIds(), [id]);
  });
});

describe('a slice', () => {
  before(async () => {
    // The router of the test above is closed.
    await mesh.stop('node-1');
    node = await mesh.open('node-1');
    for (let group = 0; group < 256; group++) await mesh.leader(group);
  });

  it('holds messages as the API returns them, from where it is asked, in bounds of number and bytes', async () => {
    const id = 'slices';
    await node.store.put(id, small);
    await append(id, 60, 'x'.repeat(1000));
    const lines = JSON.parse((await node.store.reads.read(id, { verb: 'tail', offset: 0, limit: 100 }, 'stale')).body.toString()) as { messages: { seq: number }[] };
    const whole = await slice(id);
    assert.deepEqual(whole.compactions, [], 'cuts of the policy are no compactions');
    assert.deepEqual(whole.messages.map(({ body }) => JSON.parse(Buffer.from(body).toString()) as unknown), lines.messages);
    const seqs = async (options: Partial<typeof ALL>): Promise<number[]> => (await slice(id, options)).messages.map(({ seq }) => seq);
    assert.deepEqual(await seqs({ fromSeq: 50 }), Array.from({ length: 11 }, (_, i) => 50 + i));
    assert.deepEqual(await seqs({ fromSeq: 58 }), [58, 59, 60]);
    assert.deepEqual(await seqs({ fromSeq: 61 }), []);
    assert.deepEqual(await seqs({ fromSeq: 3, countMax: 30 }), Array.from({ length: 30 }, (_, i) => 3 + i));
    assert.deepEqual(await seqs({ fromSeq: 3, countMax: 2 }), [3, 4]);
    const size = whole.messages[0]?.body.length ?? 0;
    assert.equal((await seqs({ bytesMax: size * 20 })).length, 20);
    assert.deepEqual(await seqs({ bytesMax: 1 }), [1]);
  });

  it('is the same whether messages were appended together or one by one, wherever it begins and ends', async () => {
    await node.store.put('runs', {});
    for (const count of [3, 100, 1, 200, 20]) await append('runs', count, 'as good as any other text that is said again and again in all of them');
    const told = ({ seq, body, rowHead }: ContextSlice['messages'][number]): string => `${seq} ${Buffer.from(rowHead).toString('hex')} ${Buffer.from(body).toString()}`;
    const all = (await slice('runs')).messages;
    assert.deepEqual(all.map(({ seq }) => seq), Array.from({ length: 324 }, (_, i) => i + 1));
    const api = await node.store.reads.read('runs', { verb: 'messages', query: { fromSeq: 1, toSeq: null, afterVersion: null, limit: 1000 } }, 'linearizable');
    const { messages }: { messages: { parts: { text: string }[] }[] } = JSON.parse(api.body.toString());
    all.forEach(({ body }, i) => assert.ok(body.toString().includes(`${messages[i]?.parts[0]?.text}"`), `message ${i + 1}`));
    for (const fromSeq of [1, 2, 40, 63, 64, 65, 66, 104, 105, 200, 300, 324]) {
      for (const countMax of [1, 9, 20, 64, 100, 1000]) {
        const { messages } = await slice('runs', { fromSeq, countMax });
        assert.deepEqual(messages.map(told), all.slice(fromSeq - 1, fromSeq - 1 + countMax).map(told), `${countMax} from ${fromSeq}`);
      }
      const bytesMax = 30 * (all[0]?.body.length ?? 0);
      const some = (await slice('runs', { fromSeq, bytesMax })).messages;
      assert.deepEqual(some.map(told), all.slice(fromSeq - 1, fromSeq - 1 + some.length).map(told));
      assert.ok(some.length >= Math.min(25, 325 - fromSeq) && some.length <= 31, `${some.length} messages in ${bytesMax} bytes`);
    }
  });

  it('holds the compactions that are not confirmed, and the state with them', async () => {
    const id = 'compacted';
    await node.store.put(id, { metadataText: Buffer.from('{"a": 1.0}') });
    for (let round = 0; round < 3; round++) {
      await append(id, 2);
      await node.store.compact(id, Buffer.from('{"replacement":[{"role":"user","parts":[]}]}'));
    }
    const { state, compactions } = await slice(id);
    assert.deepEqual(compactions.map(({ version, fromSeq, toSeq }) => [version, fromSeq, toSeq]), [[3, 1, 2], [6, 1, 4], [9, 1, 6]]);
    assert.deepEqual([state.status, state.version, Buffer.from(state.metadataText).toString()], ['active', 9, '{"a": 1.0}']);
    assert.match(state.policyText, /^\{"strategy":"last_n","config":\{"limit":400/);
    await markAndTrim([{ context: id, upto: 0, version: 6, configRevision: 0 }]);
    assert.deepEqual((await slice(id)).compactions.map(({ version }) => version), [9]);
    await node.store.remove(id);
    assert.equal((await slice(id)).state.status, 'tombstoned');
  });

  for (const later of [1, 20]) {
    it(`holds a compaction that ${later} edits follow`, async () => {
      const id = `compacted-before-${later}`;
      await node.store.put(id, {});
      await append(id, 2);
      await node.store.compact(id, Buffer.from('{"replacement":[{"role":"user","parts":[]}]}'));
      await append(id, later);
      for (let seq = 3; seq < 3 + later; seq++) await node.store.removeMessage(id, { seq, id: '' }, { ifVersion: -1, erase: false });
      assert.deepEqual((await slice(id)).compactions.map(({ version }) => version), [3]);
    });
  }

  it('holds the calls of an earlier release, and a late one that comes during a flush', async (t) => {
    const [id, before] = ['called', mesh.topology];
    t.after(() => void (mesh.topology = before));
    mesh.topology = { ...before, formats: { ...OWN_FORMATS, command: 4 } };
    const report = async (version: number, inputTokens: number, format: number) => {
      const usage = { version, inputTokens, outputTokens: 0, cachedTokens: 0, toolTokens: 0 };
      assert.ok(await node.router.proposeLed(groupOf(id), encodeCommand({ type: 'model_call', context: id, ...usage }, format)));
    };
    const flush = async (meanwhile = async () => {}) => {
      const { state, calls } = await slice(id);
      await meanwhile();
      await markAndTrim([{ context: id, upto: 3, version: 3, configRevision: state.configRevision + 1, ...(calls && { calls: calls.ack }) }]);
      return calls?.rows.map(({ usage, ordinal, model }) => [usage.version, ordinal, model].join());
    };
    await node.store.put(id, { model: 'm' });
    await append(id, 3);
    await report(3, 1, 4);
    mesh.topology = before;
    await markAndTrim([{ context: id, upto: 3, version: 3, configRevision: 9 }]);
    assert.equal(node.storage.get(groupOf(id), 'unarchived', id, ''), undefined);
    assert.ok((await pendingIds()).includes(id));
    assert.deepEqual(await flush(() => report(2, 1, 5)), ['3,1,m']);
    assert.deepEqual(await flush(), ['2,1,m', '3,1,m']);
    assert.ok(!(await pendingIds()).includes(id));
    await report(3, 2, 5);
    assert.ok((await pendingIds()).includes(id));
    assert.deepEqual([await flush(), await flush()], [['3,2,m'], undefined]);
  });

  it('holds what changed in archived messages, in bounds too, and says where the next slice begins', async () => {
    const id = 'changed';
    await node.store.put(id, {});
    await append(id, 10);
    await markAndTrim(await acksOf([id]));
    const said = (text: string): Buffer => Buffer.from(JSON.stringify({ message: { role: 'user', parts: [{ type: 'text', text }] } }));
    await node.store.replaceMessage(id, { seq: 7, id: '' }, said('seven'));
    await node.store.replaceMessage(id, { seq: 3, id: '' }, said('three'));
    await node.store.replaceMessage(id, { seq: 7, id: '' }, said('seven again'));
    await node.store.removeMessage(id, { seq: 9, id: '' }, { ifVersion: -1, erase: false });
    await append(id, 3);
    await node.store.rewind(id, Buffer.from('{"to_seq":8}'), { idempotencyKey: null, erase: false });
    const told = async (bounds: Partial<typeof ALL>): Promise<unknown[]> => {
      const { state, messages, removed, next } = await slice(id, bounds);
      return [state.version, messages.map(({ seq, editedVersion, removedVersion }) => [seq, editedVersion, removedVersion]), removed.map(({ fromSeq, toSeq, version }) => [fromSeq, toSeq, version]), next];
    };
    assert.deepEqual(await told({}), [18, [[3, 12, 0], [7, 13, 0], [11, 0, 18], [12, 0, 18], [13, 0, 18]], [[9, 9, 14], [10, 10, 18]], null]);
    assert.match((await slice(id)).messages[1]?.body.toString() ?? '', /seven again/);
    assert.deepEqual(await told({ countMax: 1 }), [11, [[7, 13, 0]], [], { fromSeq: 11, afterVersion: 11 }]);
    assert.deepEqual(await told({ countMax: 2, afterVersion: 11 }), [13, [[3, 12, 0], [7, 13, 0]], [], { fromSeq: 11, afterVersion: 13 }]);
    assert.deepEqual(await told({ countMax: 3, afterVersion: 13 }), [18, [[11, 0, 18]], [[9, 9, 14], [10, 10, 18]], { fromSeq: 12, afterVersion: 18 }]);
    assert.deepEqual(await told({ fromSeq: 12, afterVersion: 18 }), [18, [[12, 0, 18], [13, 0, 18]], [], null]);
  });

  it('of a trimmed message cannot change without the archive: nothing is applied', async () => {
    const id = 'trimmed';
    await node.store.put(id, small);
    await append(id, 30);
    await markAndTrim(await acksOf([id]));
    assert.equal(trimmedSeq(id), 25);
    const isRefused = (error: unknown): boolean => error instanceof ApiError && error.code === 'archive_unavailable' && error.fields['outcome'] === 'not_applied';
    await assert.rejects(node.store.removeMessage(id, { seq: 3, id: '' }, { ifVersion: -1, erase: false }), isRefused);
    await assert.rejects(node.store.rewind(id, Buffer.from('{"to_seq":10}'), { idempotencyKey: null, erase: false }), isRefused);
    assert.equal(node.machine.rowsOf(id).header(id)?.version, 30);
    // Nothing stays that would need an archived message.
    await node.store.rewind(id, Buffer.from('{"to_seq":0}'), { idempotencyKey: null, erase: false });
    assert.equal(node.machine.rowsOf(id).header(id)?.removedCount, 30);
  });

  it('is restored for a change that needs at most 32,768 trimmed messages', async () => {
    for (const [count, code] of [[32_768, 'archive_unavailable'], [32_769, 'payload_too_large']] as const) {
      const propose = async (): Promise<Reply> => ({ ok: false, code: 'rows_needed', ranges: [1, 1 + count], erasedVersion: 0, incarnation: 0 });
      await assert.rejects(restoreAndRepeat('c', await propose(), { repeat: propose, archive: new ArchiveReads(null), deadline: Infinity, thaw: () => assert.fail(), restore: () => assert.fail() }), { code });
    }
  });

  it('is none of a context that was purged, and such a one is not pending', async () => {
    const id = 'purged';
    await node.store.put(id, small);
    await append(id, 2);
    await node.store.purge(id);
    assert.equal(await source().read(id, ALL), null);
    assert.ok(!(await pendingIds()).includes(id));
  });
});
