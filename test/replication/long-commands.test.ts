/** Commands over many stored bytes run on a worker thread, with the same result as on the main one. */
import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { POSTPONED } from '../../raft/ports.ts';
import { EntryType, type Entry } from '../../raft/types.ts';
import { COMMAND_FORMAT, encodeCommand, formerKey } from '../../src/contexts/index.ts';
import type { Command, Reply, RowKey, Table, Write } from '../../src/contexts/index.ts';
import { COMMAND_COST_MAX, UNWRITTEN_BYTES_MAX } from '../../src/replication/long-commands.ts';
import { Machine } from '../../src/replication/machine.ts';
import { build, CASES, CONTEXT, GROUP, play, Stage } from '../support/largest/index.ts';
import type { Conversation, Store } from '../support/largest/index.ts';
import { append, edit, fill, MESSAGE_BYTES, prose, put } from '../support/largest/requests.ts';
import { text, user } from '../support/largest/requests.ts';
import { times, type Fields } from '../support/largest/stage.ts';
import { until } from '../support/mesh.ts';
import { MemoryStorage } from './memory-storage.ts';

class CountingStorage extends MemoryStorage {
  bytes = 0;
  hash = 0;
  /** Copies stay pending, as on a disk that stands still. */
  isStalled = false;

  override get(group: number, table: Table, context: string, key: RowKey): Uint8Array | undefined {
    const row = super.get(group, table, context, key);
    this.bytes += row?.length ?? 0;
    return row;
  }

  override put(group: number, write: Write): void {
    this.bytes += write.value?.length ?? 0;
    super.put(group, write);
  }

  override putAhead(group: number, write: Write): void {
    if (this.isStalled) this.pendingBytes += write.value?.length ?? 0;
    this.put(group, write);
  }

  override stateHash(): number {
    return this.hash;
  }

  override setStateHash(_group?: number, hash = 0): void {
    this.hash = hash;
  }
}

function entryOf(data: Uint8Array): Entry {
  return { term: 1, index: 1, type: EntryType.normal, data };
}

function encoded(fields: Fields): Uint8Array {
  return encodeCommand({ context: CONTEXT, ...fields } as Command, COMMAND_FORMAT);
}

class Replica implements Store {
  readonly storage = new CountingStorage();
  readonly machine: Machine;
  /** The reply and the events of the measured command. */
  told: unknown[] = [];
  /** The most bytes that one call of the machine has read and written for that command. */
  mostBytes = 0;

  constructor(costMax = COMMAND_COST_MAX) {
    this.machine = new Machine(this.storage, (_, reason) => assert.fail(reason), { costMax });
    this.machine.subscribe({
      changed: (_, event) => void this.told.push(event),
      workerFailed: (_, error) => assert.ifError(error),
    });
    after(() => this.machine.close());
  }

  get rows() {
    return this.machine.rows(GROUP);
  }

  reset(rows: ReadonlyMap<string, Uint8Array>): void {
    this.storage.rows.clear();
    for (const [name, value] of rows) this.storage.rows.set(name, value);
    Object.assign(this.storage, { hash: 0, bytes: 0, pendingBytes: 0, isStalled: false });
    this.machine.restored(GROUP);
  }

  apply(data: Uint8Array): Reply {
    return this.machine.apply(GROUP, entryOf(data)) ?? assert.fail();
  }

  /** Applies the command as a Raft host does. */
  async measure(encode: () => Uint8Array): Promise<Reply> {
    const entry = entryOf(encode());
    this.told = [];
    this.mostBytes = 0;
    for (;;) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const { bytes } = this.storage;
      const reply = this.machine.apply(GROUP, entry, resolve) ?? assert.fail();
      this.mostBytes = Math.max(this.mostBytes, this.storage.bytes - bytes);
      if (reply !== POSTPONED) {
        this.told.push(reply);
        return reply;
      }
      await promise;
    }
  }
}

const onMain = new Replica(Number.MAX_SAFE_INTEGER);
const onWorker = new Replica(0);
const replica = new Replica();

describe('the worker gets the same rows, state hash, reply and events', () => {
  const size = { length: 100, share: 1 / 100 };
  const built = new Map<Conversation, Map<string, Uint8Array>>();
  const firstOfType = CASES.filter(({ type }, i) => type !== CASES[i - 1]?.type);
  const ofStored = CASES.filter(({ conversation }) => conversation.name.includes('MiB'));
  for (const one of new Set([...firstOfType, ...ofStored])) {
    test(one.title, async () => {
      const rows = built.getOrInsertComputed(one.conversation, (conversation) => {
        onMain.reset(new Map());
        build(conversation, onMain, size);
        return new Map(onMain.storage.rows);
      });
      for (const each of [onMain, onWorker]) {
        each.reset(rows);
        await play(one, each, size);
      }
      assert.deepEqual(onWorker.told, onMain.told);
      assert.equal(onWorker.storage.hash, onMain.storage.hash);
      assert.deepEqual(onWorker.storage.rows, onMain.storage.rows);
    });
  }
});

test('a command of many steps leaves the main thread only if they take long', async (t) => {
  const clock = { user: 0, system: 0, step: 0 };
  t.mock.method(process, 'threadCpuUsage', () => ({ ...clock, user: (clock.user += clock.step) }));
  const { mock } = t.mock.method(replica.machine, 'apply');
  const one = CASES.find(({ title }) => title.startsWith('call_end: most removals'));
  const size = { length: 100, share: 1 / 4 };
  for (const step of [0, 1_000_000]) {
    clock.step = step;
    replica.reset(new Map());
    build(one?.conversation ?? assert.fail(), replica, size);
    await play(one ?? assert.fail(), replica, size);
    const results: unknown[] = mock.calls.map(({ result }) => result);
    assert.equal(results.includes(POSTPONED), step > 0);
  }
});

describe('a small command over large messages', () => {
  const count = 40;
  const storedBytes = count * MESSAGE_BYTES;
  const messages = (content: string) =>
    times(count, (i) => ({ ...user(text(content)), id: `m${i}`, author: 'ada', token_count: 1 }));
  let stored: ReadonlyMap<string, Uint8Array> | undefined;

  function open(): Stage {
    replica.reset(stored ?? new Map());
    const stage = new Stage(replica, { length: count, share: 1 });
    if (stored !== undefined) return stage;
    stage.run(put({}));
    fill(stage, [...messages(prose(MESSAGE_BYTES - 1024)), user(text())]);
    stored = new Map(replica.storage.rows);
    return open();
  }

  const clearing = (stage: Stage) => append(stage, messages('[cleared]'), { upsert: true });
  const hasFormer = (seq: number) =>
    replica.rows.get('former', CONTEXT, formerKey(seq, 0)) !== undefined;
  const compaction = { replacement: [], ifVersion: -1, keepFromSeq: 1, claim: null };

  for (const [name, commandOf] of Object.entries<(stage: Stage) => Fields>({
    'an upsert': clearing,
    'a compaction': () => ({ type: 'compact', ...compaction }),
    'a rewind': (stage) => append(stage, [], { rewindTo: 1 }),
  })) {
    test(`${name} reads and writes a bounded number of bytes at once`, async () => {
      const stage = open();
      await stage.measure(commandOf(stage));
      assert.ok(replica.mostBytes <= COMMAND_COST_MAX + MESSAGE_BYTES, `${replica.mostBytes}`);
    });
  }

  test('an upsert reads each message for itself and for its copy, and writes it once', async () => {
    const stage = open();
    await stage.measure(clearing(stage));
    const { bytes } = replica.storage;
    assert.ok(bytes < 4 * storedBytes + 2 * COMMAND_COST_MAX, `${bytes / storedBytes} times`);
  });

  async function stalledUpsert() {
    const stage = open();
    const { storage, machine } = replica;
    const { version } = stage.header;
    storage.isStalled = true;
    const entry = entryOf(encoded(clearing(stage)));
    const { promise, resolve } = Promise.withResolvers<void>();
    assert.equal(machine.apply(GROUP, entry, resolve), POSTPONED);
    await until('the copies to wait', () => storage.pendingBytes >= UNWRITTEN_BYTES_MAX);
    assert.ok(storage.pendingBytes < UNWRITTEN_BYTES_MAX + MESSAGE_BYTES);
    assert.deepEqual(
      [hasFormer(1), hasFormer(count), stage.header.version],
      [true, false, version],
    );
    return { entry, ready: promise };
  }

  test('copies wait for the disk, and stop if a snapshot replaces the state', async () => {
    const { ready } = await stalledUpsert();
    open();
    await ready;
    assert.deepEqual(replica.storage.rows, stored);
  });

  test('an entry that is applied again after some of its copies has the same result', async () => {
    const { entry, ready } = await stalledUpsert();
    replica.reset(new Map(replica.storage.rows));
    await ready;
    await replica.measure(() => entry.data);
    onMain.reset(stored ?? assert.fail());
    onMain.apply(entry.data);
    assert.equal(replica.storage.hash, onMain.storage.hash);
    assert.deepEqual(replica.storage.rows, onMain.storage.rows);
  });

  test('after an erasure, its trial runs on the worker, and keeps a refusal out of the log', async () => {
    const stage = open();
    stage.run(edit(count + 1, null, true));
    const { machine, storage } = replica;
    storage.bytes = 0;
    const refusal = machine.screen(GROUP, encoded(append(stage, messages('[cleared]'))));
    assert.ok(storage.bytes <= COMMAND_COST_MAX + MESSAGE_BYTES);
    assert.partialDeepStrictEqual(await refusal, { code: 'message_exists' });
    assert.equal(await machine.screen(GROUP, encoded(clearing(stage))), null);
    assert.equal(hasFormer(1), false);
  });

  test('a trial starts over if its conversation changes meanwhile', async (t) => {
    const stage = open();
    stage.run(edit(count + 1, null, true));
    const { machine, storage } = replica;
    const verdict = machine.screen(GROUP, encoded(clearing(stage)));
    const get = storage.get.bind(storage);
    const reading = Promise.withResolvers<void>();
    t.mock.method(storage, 'get', (...name: Parameters<typeof get>) => {
      if (name[1] === 'message') reading.resolve();
      return get(...name);
    });
    await reading.promise;
    stage.run({ type: 'purge' });
    assert.partialDeepStrictEqual(await verdict, { code: 'context_purged' });
  });
});
