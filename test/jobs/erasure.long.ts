/** Purges finished over real storage and Raft on three nodes in one process: what interrupts them only delays them. */
import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, describe, it } from 'node:test';
import { groupOf } from '../../src/base/context-id.ts';
import { PeerRequests, RequestKind, type PeerNetwork, type RequestHandler } from '../../src/transport/peer-network.ts';
import { Erasure } from '../../src/jobs/erasure.ts';
import { ExpiredRows } from '../../src/jobs/expired-rows.ts';
import { Sweeper } from '../../src/jobs/sweeper.ts';
import { ReplicaCleaner, type ErasureQuestion } from '../../src/jobs/replica-cleaner.ts';
import { CALL_FORMAT, COMMAND_FORMAT, copyCommand, decodeCommand, decodeMessageRow, encodeCommand, ledgerName, ledgerSpans, FACTS_FORMAT, type ArchiveErasure, type Command, type ContextHeader } from '../../src/contexts/index.ts';
import { ApiError } from '../../src/base/errors.ts';
import { parsePut } from '../../src/ingest/settings.ts';
import { madeCall } from '../models/calls/made-call.ts';
import { SILENT } from '../storage/stores.ts';
import { Mesh, until } from '../support/mesh.ts';
import type { MeshNode } from '../support/mesh.ts';

type ErasureArchive = ConstructorParameters<typeof Erasure>[0]['archive'];

const GROUP = groupOf('c');
const SECRET = 'heron-on-the-seventh-pier';

const NO_ARCHIVE: ErasureArchive = { isInUse: async () => false, erase: async () => true, cleanIndex: async () => undefined };

/** An archive that takes the erasures for which `takes` is true. */
function archiveOf(takes: (erasure: ArchiveErasure) => boolean): ErasureArchive {
  return { ...NO_ARCHIVE, isInUse: async () => true, erase: async (_group, erasures) => erasures.every(takes) };
}

describe('erasure', () => {
  let mesh: Mesh;
  const erasures = new Map<string, Erasure>();

  afterEach(async () => {
    await Promise.all([...erasures.values()].map((erasure) => erasure.close()));
    erasures.clear();
    await mesh.close();
  });

  /** Gives the node its erasure job, like node.ts. */
  function equip(node: MeshNode, archive = NO_ARCHIVE): void {
    const nodeOf = (group: number, replica: number): string | undefined => mesh.topology.groups[group]?.replicas.find(({ id }) => id === replica)?.node;
    const { host, storage, router, network, name } = node;
    const erasure = new Erasure({ self: name, host, storage, router, network, nodeOf, mayHaveHosted: () => [], archive, logger: SILENT, retryMs: 20 });
    erasures.set(name, erasure);
  }

  async function start(archive = NO_ARCHIVE): Promise<MeshNode> {
    mesh = await Mesh.start(3, { groups: [GROUP] });
    for (const node of mesh.nodes.values()) equip(node, archive);
    return mesh.leader(GROUP);
  }

  /** Returns the name of the stopped node. */
  async function stopFollower(leader: MeshNode): Promise<string> {
    const name = [...mesh.nodes.keys()].find((other) => other !== leader.name) ?? assert.fail();
    await erasures.get(name)?.close();
    erasures.delete(name);
    await mesh.stop(name);
    return name;
  }

  async function converse(node: MeshNode): Promise<void> {
    await node.store.put('c', parsePut(Buffer.from(JSON.stringify({ metadata: { about: SECRET } })), { depthMax: 8 }));
    for (let i = 0; i < 12; i++) {
      const parts = [{ type: 'text', text: `${SECRET} ${i}` }, { type: 'tool_call', toolCallId: `${SECRET}-${i}` }];
      await node.store.append('c', Buffer.from(JSON.stringify({ message: { role: 'user', parts } })), `${SECRET}-${i}`);
    }
    await node.store.compact('c', Buffer.from(JSON.stringify({ replacement: [{ role: 'user', parts: [{ type: 'text', text: SECRET }] }] })));
  }

  async function nodesWith(text: string): Promise<string[]> {
    const found: string[] = [];
    for (const name of ['node-1', 'node-2', 'node-3']) {
      const directory = join(mesh.directoryOf(name), 'db');
      for (const file of await readdir(directory)) {
        // LevelDB's own log files name keys; each start replaces them.
        if (/^(LOG|MANIFEST)/.test(file)) continue;
        // One that is gone by now holds nothing.
        const bytes = await readFile(join(directory, file)).catch(() => Buffer.alloc(0));
        if (bytes.includes(text)) found.push(`${name}/${file}`);
      }
    }
    return found;
  }

  /** Asks for the purge and looks at its progress, as DELETE does and as onEvent does. */
  async function isPurged(): Promise<boolean> {
    const leader = await mesh.leader(GROUP);
    const { complete } = await leader.store.purge('c');
    erasures.get(leader.name)?.check(GROUP);
    return complete;
  }

  it('sweeps an expired context from every disk, after outages of the archive and of its leader', async (t) => {
    let aheadMs = 0;
    const now = (): number => Date.now() + aheadMs;
    mesh = await Mesh.start(3, { groups: [GROUP], now });
    for (const node of mesh.nodes.values()) equip(node);
    const first = await mesh.leader(GROUP);
    await converse(first);
    await first.store.put('c', { ttlSeconds: 1 });
    aheadMs = 2000;
    await first.router.propose(GROUP, encodeCommand({ type: 'expire', context: 'c' }, FACTS_FORMAT), 'essential');
    const deleteRows = ({ storage, router }: MeshNode, isArchiveUp: boolean): ExpiredRows => {
      const rows = new ExpiredRows({ leads: () => true, storage, router, archive: archiveOf(() => isArchiveUp), logger: SILENT });
      t.after(() => rows.job.close());
      rows.check(GROUP);
      return rows;
    };
    const { job } = deleteRows(first, false);
    await until('the refusal', () => job.report().state === 'failing');
    assert.equal(first.storage.get(GROUP, 'message', 'c', 1), undefined);
    await Promise.all([job.close(), erasures.get(first.name)?.close()]);
    await mesh.stop(first.name);

    const next = await mesh.leader(GROUP);
    const { host, storage, router } = next;
    const isUncleaned = (): boolean => storage.get(GROUP, 'uncleaned', 'c', '') !== undefined;
    deleteRows(next, true);
    await until('the deletion', isUncleaned);
    const sweeper = new Sweeper({ host, storage, router, erasure: erasures.get(next.name) ?? assert.fail(), archive: NO_ARCHIVE, logger: SILENT, now });
    aheadMs = 20 * 3_600_000;
    await sweeper.advance();
    assert.match(sweeper.job.report().error?.reason ?? '', new RegExp(`overdue.*${first.name}`));
    equip(await mesh.open(first.name));
    await until('the sweep', () => sweeper.advance().then(() => !isUncleaned()));
    assert.deepEqual(await nodesWith(SECRET), []);
    assert.equal(sweeper.job.report().state, 'ok');
  });

  it('takes single messages and their summaries from every disk, and all else stays', async () => {
    const asked: ArchiveErasure[] = [];
    const leader = await start(archiveOf((erasure) => asked.push(erasure) > 0));
    await leader.store.put('c', {});
    for (let i = 1; i <= 6; i++) await leader.store.append('c', Buffer.from(JSON.stringify({ message: { id: `${SECRET}-${i}-`, role: 'user', parts: [{ type: 'text', text: `${SECRET}-${i}-` }, { type: 'tool_call', toolCallId: `${SECRET}-${i}-` }] } })), null);
    await leader.store.compact('c', Buffer.from(JSON.stringify({ replacement: [{ role: 'user', parts: [{ type: 'text', text: `${SECRET}-summary-` }] }], keep_from_seq: 6 })));
    const run = (command: Command): Promise<unknown> => leader.router.propose(GROUP, encodeCommand(command, 1), 'normal');
    const nobody = new Uint8Array();
    const edit = { type: 'edit', context: 'c', idText: nobody, message: null, ifVersion: -1, model: '' } as const;
    await run({ ...edit, seq: 2, erase: true });
    await run({ type: 'append', context: 'c', messages: [], ifVersion: -1, idempotency: null, model: '', rewindTo: 4, erase: true, upsert: false, create: null });
    const header = (): ContextHeader => leader.machine.rowsOf('c').header('c') ?? assert.fail();
    assert.equal(header().erasing, true);
    // As the flush does.
    await run({ type: 'ack_archived', context: 'c', acks: [{ context: 'c', upto: 6, version: header().version, configRevision: 0 }], tailKeep: 10 });
    for (const erasure of erasures.values()) erasure.check(GROUP);
    await until('the erasure', async () => !header().erasing);
    for (const gone of ['2-', '5-', '6-', 'summary-']) assert.deepEqual(await nodesWith(`${SECRET}-${gone}`), [], gone);
    for (const kept of ['1-', '3-', '4-']) assert.ok((await nodesWith(`${SECRET}-${kept}`)).length >= 3, kept);
    const { body } = await leader.store.reads.read('c', { verb: 'window', query: { budgetTokens: null, full: true, ifVersion: null, atVersion: null, provider: null, ifNoneMatch: null } }, 'linearizable');
    assert.deepEqual(String(body).match(/"seq":\d+/g), ['"seq":1', '"seq":3', '"seq":4']);
    const ranges = asked.filter(({ kind }) => kind === 'messages').map(({ context, incarnation, from, upto }) => [context, incarnation, from, upto]);
    assert.deepEqual(ranges.slice(0, 2), [['c', 0, 2, 2], ['c', 0, 5, 6]]);
    assert.ok(!asked.some(({ kind }) => kind === 'context'), 'the context goes on');
    for (const node of mesh.nodes.values()) assert.deepEqual([node.fatals, node.damage], [[], []]);
  });

  it('completes a purge that comes while the erasure of a message waits for a flush', async () => {
    const asked = new Set<string>();
    const leader = await start(archiveOf(({ kind }) => asked.add(kind).size > 0));
    await converse(leader);
    await leader.router.propose(GROUP, encodeCommand({ type: 'edit', context: 'c', seq: 3, idText: new Uint8Array(), message: null, ifVersion: -1, model: '', erase: true }, 1), 'normal');
    erasures.get(leader.name)?.check(GROUP);
    await until('the round', async () => asked.has('messages'));
    await until('the purge', isPurged);
    assert.ok(asked.has('context'));
  });

  it('erases storage and archive at once, while an earlier erasure waits for a replica that is down', async () => {
    const asked: string[] = [];
    let failures = 2;
    const leader = await start(archiveOf(({ kind, from }) => {
      if (kind === 'context' && failures-- > 0) return false;
      asked.push(kind === 'messages' ? `message ${from}` : kind);
      return true;
    }));
    await converse(leader);
    await stopFollower(leader);
    for (const seq of [3, 4]) {
      await leader.router.propose(GROUP, encodeCommand({ type: 'edit', context: 'c', seq, idText: new Uint8Array(), message: null, ifVersion: -1, model: '', erase: true }, 1), 'normal');
      erasures.get(leader.name)?.check(GROUP);
      await until(`message ${seq}`, () => asked.includes(`message ${seq}`));
      assert.equal(decodeMessageRow(leader.machine.rowsOf('c').get('message', 'c', seq) ?? assert.fail())?.isErased, true);
    }
    assert.ok(!asked.includes('context'));
    assert.equal(await isPurged(), false);
    await until('the context', () => asked.includes('context'));
  });

  for (const [when, earlier] of [['during it', 1], ['before it, beyond its size', 64]] as const) {
    it(`moves all calls to the ledger while a round waits for a replica, of a context that is purged ${when}`, async () => {
      const leader = await start();
      const run = (command: Command): Promise<unknown> => leader.router.propose(GROUP, encodeCommand(command, CALL_FORMAT), 'normal');
      await leader.store.put('c', {});
      // All at once, the last calls could time out on a busy machine.
      for (let first = 0; first < 1100; first += 50) await Promise.all(Array.from({ length: 50 }, (_, i) => run({ type: 'model_call', context: 'c', ...madeCall({ id: `${first + i}`, inputTokens: 1 }) })));
      await stopFollower(leader);
      const others = Array.from({ length: 50_000 }, (_, i) => `a-${i}`).filter((id) => groupOf(id) === GROUP).slice(0, earlier);
      for (const id of others) await leader.store.put(id, {}).then(() => leader.store.purge(id));
      if (earlier === 1) {
        erasures.get(leader.name)?.check(GROUP);
        await until('the round', () => erasures.get(leader.name)?.job.report().backlog === 1);
      }
      assert.equal(await isPurged(), false);
      await until('the ledger', () => ledgerSpans(leader.machine.rowsOf('c'), ledgerName(''))[0]?.calls === 1100);
    });
  }

  it('frees the id of an unfinished fork, which the archive never had', async () => {
    const archived: string[] = [];
    const leader = await start(archiveOf(({ kind, context }) => kind !== 'context' || archived.push(context) > 0));
    await converse(leader);
    const rows = leader.machine.rowsOf('c');
    const [header, config] = [rows.header('c') ?? assert.fail(), rows.config('c') ?? assert.fail()];
    const to = Array.from({ length: 5000 }, (_, i) => `fork-${i}`).find((id) => groupOf(id) === GROUP) ?? assert.fail();
    const command = copyCommand({ rows, id: 'c', header, config }, { to, atSeq: null, version: null, fromSeq: 1, metadata: null });
    if ('ok' in command) assert.fail(command.code);
    await leader.router.propose(GROUP, encodeCommand({ ...command, isLast: false }, 1), 'normal');
    await assert.rejects(leader.store.reads.read(to, { verb: 'get' }, 'linearizable'), (error) => error instanceof ApiError && error.code === 'context_not_found');
    await leader.store.purge(to);
    for (const erasure of erasures.values()) erasure.check(GROUP);
    await until('the id to be free', async () => leader.machine.rowsOf(to).header(to) === undefined);
    assert.equal((await leader.store.put(to, {})).created, true);
    assert.deepEqual([archived, (await leader.storage.rows(GROUP, 'message', to, { limit: 9 })).length], [[], 0]);
  });

  it('waits for a replica that is down, and is complete when that has come back and forgotten too', async () => {
    const leader = await start();
    await converse(leader);
    const down = await stopFollower(leader);
    assert.equal(await isPurged(), false);
    await until('the rows to be gone', async () => (await leader.storage.rows(GROUP, 'message', 'c', { limit: 1 })).length === 0);
    // Long enough for many attempts.
    for (let i = 0; i < 20; i++) {
      await new Promise((resolve) => setTimeout(resolve, 20));
      assert.equal(await isPurged(), false, 'not while a disk has it');
    }
    assert.ok((leader.host.status(GROUP)?.firstIndex ?? 0) < 5, 'the log that it needs to catch up is there');
    equip(await mesh.open(down));
    await until('the purge', isPurged);
    assert.deepEqual(await nodesWith(SECRET), []);
  });

  it('deletes the rows of a context that was restored and purged again, after a completion of unknown outcome', async (t) => {
    const leader = await start();
    await leader.store.put('c', {});
    const { router, storage } = leader;
    const row = (table: 'header' | 'config'): Uint8Array => storage.get(GROUP, table, 'c', '') ?? assert.fail();
    const last = { header: row('header'), config: row('config'), erasures: new Uint8Array() };
    const propose = router.propose.bind(router);
    let isRestored = false;
    t.mock.method(router, 'propose', async (...given: Parameters<typeof propose>) => {
      if (isRestored || decodeCommand(given[1])?.type !== 'purge_done') return propose(...given);
      await propose(...given);
      await propose(GROUP, encodeCommand({ type: 'restore', context: 'c', source: 'a', run: 1, isFirst: true, rows: [{ table: 'keyed', key: 'k', value: Buffer.from(SECRET) }], last }, COMMAND_FORMAT), 'normal');
      await leader.store.purge('c');
      isRestored = true;
      throw new ApiError('timeout', 'The answer was lost.');
    });
    await until('the restore', async () => isPurged().then(() => isRestored));
    await until('the second purge', isPurged);
    assert.equal(storage.get(GROUP, 'keyed', 'c', 'k'), undefined);
  });

  it('goes on where the last leader was interrupted', async () => {
    const leader = await start();
    await converse(leader);
    // Nobody gets further than the steps: no question comes through.
    mesh.fate = (_from, _to, kind) => (kind === RequestKind.erase ? 'swallow' : 'deliver');
    assert.equal(await isPurged(), false);
    await until('the rows to be gone', async () => (await leader.storage.rows(GROUP, 'message', 'c', { limit: 1 })).length === 0);
    await erasures.get(leader.name)?.close();
    erasures.delete(leader.name);
    await mesh.stop(leader.name);
    mesh.fate = () => 'deliver';
    const next = await mesh.leader(GROUP);
    erasures.get(next.name)?.check(GROUP);
    equip(await mesh.open(leader.name));
    await until('the purge', isPurged);
    assert.deepEqual(await nodesWith(SECRET), []);
  });

  it('waits until the archive has stored the request to rebuild its index', async () => {
    let requests = 0;
    const leader = await start(archiveOf(({ kind }) => kind !== 'words' || ++requests >= 3));
    await leader.store.put('c', {});
    await until('the purge', isPurged);
    assert.equal(requests, 3);
  });

  it('waits for the archive, which is asked until it has erased, and then no more', async () => {
    let isDown = true;
    let erased = 0;
    const leader = await start(archiveOf(({ kind, context }) => {
      assert.notEqual(kind, 'messages', 'no message was erased');
      if (kind !== 'context') return true;
      assert.equal(context, 'c');
      if (!isDown) erased++;
      return !isDown;
    }));
    await converse(leader);
    await isPurged();
    await until('the disks to be clean', async () => (await nodesWith(SECRET)).length === 0);
    for (let i = 0; i < 10; i++) {
      await new Promise((resolve) => setTimeout(resolve, 20));
      assert.equal(await isPurged(), false, 'not while the archive has it');
    }
    isDown = false;
    await until('the purge', isPurged);
    assert.equal(erased, 1);
  });
});

describe('many purges at once', () => {
  const pause = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 1));

  it('are cleaned in turn: a group with a stream of new purges does not block the others', async () => {
    const cleaned: number[] = [];
    const host = { trimLog: () => undefined, status: () => ({ firstIndex: 1000, fetchingSnapshot: false }) };
    const cleaner = new ReplicaCleaner({
      host,
      storage: {
        durableApplied: () => 1000,
        purgeDeleted: async (traces) => {
          await pause();
          cleaned.push(...traces.map(({ group }) => group));
          cleaner.answer({ ask: 'clean', group: 1, upTo: 100 + cleaned.length, contexts: ['c'] });
          return traces.map(({ group }) => group);
        },
      },
      logger: SILENT,
    });
    // More than one batch.
    const groups = Array.from({ length: 20 }, (_, i) => i + 1);
    for (const group of groups) cleaner.answer({ ask: 'clean', group, upTo: 1, contexts: ['c'] });
    await until('a second turn', async () => cleaned.length > groups.length);
    await cleaner.job.close();
    assert.deepEqual(cleaned.slice(0, groups.length + 1), [...groups, 1]);
  });

  it('are not reported while disks are cleaned; a node that is away is reported once for all groups', async (t) => {
    const lines: unknown[] = [];
    const asked = { clean: 0, applied: 0 };
    let isAway = false;
    let serve: RequestHandler | null = null;
    const network: Pick<PeerNetwork, 'request' | 'handle' | 'isUp'> = {
      isUp: () => !isAway,
      handle: (_kind, handler) => (serve ??= handler),
      request: (_node, _kind, body, _timeoutMs, done) => {
        if (isAway) done('link_down', null);
        else void Promise.resolve(serve?.(body, () => undefined)).then((answer) => done(null, answer ?? null));
      },
    };
    // node-2; it never finishes cleaning.
    new PeerRequests<ErasureQuestion, { isTrue: boolean }>(network, RequestKind.erase, ({ ask }) => {
      asked[ask]++;
      return { isTrue: ask === 'applied' };
    });
    const conf = { voters: [1, 2], votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };
    const erasure = new Erasure({
      self: 'node-1',
      // The log never moves, so this replica never finishes.
      host: { isLeader: () => true, trimLog: () => undefined, status: () => ({ applied: 10, conf, firstIndex: 1, fetchingSnapshot: false }) },
      storage: { listed: async () => ['c'], get: () => undefined, keys: async () => [], durableApplied: () => 10, purgeDeleted: async () => [] },
      router: { hasFormat: () => true, barrier: async () => true, propose: async () => undefined },
      network,
      nodeOf: (_group, replica) => `node-${replica}`,
      mayHaveHosted: () => [],
      archive: NO_ARCHIVE,
      logger: { info: () => undefined, warn: (fields) => void lines.push(fields['waits_for']) },
      retryMs: 1,
      heldUpMs: 0,
    });
    t.after(() => erasure.close());
    for (const group of [1, 2, 3]) erasure.check(group);
    await until('many rounds', async () => asked.clean > 50);
    assert.deepEqual(lines, []);
    isAway = true;
    await until('the report', async () => lines.length > 0);
    await new Promise((resolve) => setTimeout(resolve, 50));
    assert.deepEqual(lines, [['node-2']]);
  });
});
