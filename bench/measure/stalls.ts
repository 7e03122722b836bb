/** A node's state machine over real storage, which measures the event loop's work for a command. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { POSTPONED } from '../../raft/ports.ts';
import { EntryType, type Entry } from '../../raft/types.ts';
import type { Reply, Rows, Write } from '../../src/contexts/index.ts';
import { UNWRITTEN_BYTES_MAX } from '../../src/replication/long-commands.ts';
import { Machine, type StateRows } from '../../src/replication/machine.ts';
import { Storage } from '../../src/storage/index.ts';
import { confOf } from '../../test/storage/stores.ts';
import { GROUP, type Store } from '../../test/support/largest/index.ts';

export interface Stall {
  readonly cpuMs: number;
  readonly commandBytes: number;
  /** Until the command is applied, with the waits for the worker thread and the disk. */
  readonly totalMs: number;
  /** The most memory of the main thread beside the command itself; 0 if it reads too little to be sampled. */
  readonly heldBytes: number;
}

/** Memory is sampled whenever a command has read or written so many more bytes. */
const SAMPLED_BYTES = 32 * 1024 * 1024;
/** Counted for the objects around each row. */
const ROW_BYTES = 512;

setFlagsFromString('--expose-gc');
const collectGarbage: () => void = runInNewContext('gc');

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}

function usedBytes(): number {
  // The second collection waits until the buffers of the first are freed.
  collectGarbage();
  collectGarbage();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

/** Clock and memory of one command. Its clock stands still during the benchmark's own work. */
class Meter {
  excludedMs = 0;
  #mostBytes = 0;
  #unsampledBytes = 0;

  async time(work: () => unknown): Promise<number> {
    const startMs = cpuMs() - this.excludedMs;
    await work();
    return cpuMs() - this.excludedMs - startMs;
  }

  exclude(work: () => void): void {
    const startMs = cpuMs();
    work();
    this.excludedMs += cpuMs() - startMs;
  }

  note(row: Uint8Array | null | undefined): void {
    this.#unsampledBytes += ROW_BYTES + (row?.length ?? 0);
    if (this.#unsampledBytes < SAMPLED_BYTES) return;
    this.#unsampledBytes = 0;
    this.exclude(() => {
      this.#mostBytes = Math.max(this.#mostBytes, usedBytes());
    });
  }

  /** Call this after the command has released its memory. */
  heldBytes(): number {
    return this.#mostBytes === 0 ? 0 : Math.max(0, this.#mostBytes - usedBytes());
  }
}

export class MeasuredMachine implements Store {
  /** Of the command that was measured last. */
  stall: Stall = { cpuMs: 0, totalMs: 0, commandBytes: 0, heldBytes: 0 };
  readonly #storage: Storage;
  readonly #machine: Machine;
  #meter: Meter | null = null;
  /** The rows that were written since `checkpoint`, with their values before that. */
  #originals: Map<string, Write> | null = null;
  #index = 1;

  private constructor(storage: Storage) {
    this.#storage = storage;
    const watched: StateRows = {
      keys: storage.keys.bind(storage),
      firstRows: storage.firstRows.bind(storage),
      stateHash: storage.stateHash.bind(storage),
      setStateHash: storage.setStateHash.bind(storage),
      get: (...name) => {
        const row = storage.get(...name);
        this.#meter?.note(row);
        return row;
      },
      put: (group, write) => storage.put(group, this.#noted(write)),
      putAhead: (group, write) => storage.putAhead(group, this.#noted(write)),
      get pendingBytes() {
        return storage.pendingBytes;
      },
    };
    this.#machine = new Machine(watched, (_, reason) => assert.fail(reason));
    this.#machine.subscribe({ workerFailed: (_, error) => assert.ifError(error) });
  }

  static async open(directory: string): Promise<MeasuredMachine> {
    const storage = await Storage.open(directory);
    const group = { group: GROUP, replica: 1, conf: confOf([1]), index: 1, term: 1 };
    if (storage.groups().length === 0) await storage.createGroups([group]);
    return new MeasuredMachine(storage);
  }

  async close(): Promise<void> {
    await this.#machine.close();
    await this.#storage.close();
  }

  get rows(): Rows {
    return this.#machine.rows(GROUP);
  }

  apply(data: Uint8Array): Reply {
    return this.#applied(this.#machine.apply(GROUP, this.#entryOf(data)));
  }

  /**
   * A node makes the command in one turn of its event loop, and its leader may try it in others.
   * Further turns decode it, load its rows, and serve the worker thread. Applying and writing may
   * share one, so they count together.
   */
  async measure(encode: () => Uint8Array): Promise<Reply> {
    const machine = this.#machine;
    await this.#flush();
    machine.restored(GROUP);
    const meter = new Meter();
    this.#meter = meter;
    const startMs = performance.now();
    let data: Uint8Array = new Uint8Array();
    const makingMs = await meter.time(() => (data = encode()));
    machine.restored(GROUP);
    const tryingMs = await this.#longestTurn(meter, async () => machine.screen(GROUP, data));
    machine.restored(GROUP);
    const entry = this.#entryOf(data);
    const loadingMs = await this.#longestTurn(meter, () => {
      const { promise, resolve } = Promise.withResolvers<void>();
      return machine.prepare(GROUP, entry, resolve) ? Promise.resolve() : promise;
    });
    const { reply, applyingMs } = await this.#applyAndWrite(entry, meter);
    const totalMs = performance.now() - startMs - meter.excludedMs;
    this.#meter = null;
    machine.restored(GROUP);
    const longestMs = Math.max(makingMs, tryingMs, loadingMs, applyingMs);
    const sizes = { commandBytes: data.length, heldBytes: meter.heldBytes() };
    this.stall = { cpuMs: longestMs, totalMs, ...sizes };
    return reply;
  }

  checkpoint(): void {
    this.#originals = new Map();
  }

  /** Takes back all writes since `checkpoint`. */
  async reset(): Promise<void> {
    for (const write of this.#originals?.values() ?? []) this.#storage.put(GROUP, write);
    this.#originals = null;
    this.#machine.restored(GROUP);
    await this.#flush();
  }

  async #applyAndWrite(entry: Entry, meter: Meter): Promise<{ reply: Reply; applyingMs: number }> {
    for (let applyingMs = 0; ;) {
      const { promise, resolve } = Promise.withResolvers<void>();
      let reply: Reply | undefined;
      const turnMs = await meter.time(async () => {
        const result = this.#machine.apply(GROUP, entry, resolve);
        if (result === POSTPONED) return;
        reply = this.#applied(result);
        await this.#flush();
      });
      applyingMs = Math.max(applyingMs, turnMs);
      if (reply !== undefined) return { reply, applyingMs };
      applyingMs = Math.max(applyingMs, await this.#longestTurn(meter, () => promise));
    }
  }

  /** The longest turn of the event loop until `work` ends. Writes the largest batches that occur. */
  async #longestTurn(meter: Meter, work: () => Promise<unknown>): Promise<number> {
    const state = { isDone: false };
    let working: Promise<unknown> | undefined;
    let longestMs = await meter.time(() => {
      working = work().finally(() => (state.isDone = true));
    });
    while (!state.isDone) {
      const isFull = this.#storage.pendingBytes >= UNWRITTEN_BYTES_MAX;
      longestMs = Math.max(longestMs, await meter.time(() => (isFull ? this.#flush() : sleep(1))));
    }
    await working;
    return longestMs;
  }

  #noted(write: Write): Write {
    this.#meter?.note(write.value);
    if (this.#meter === null) this.#keepOriginal(write);
    else this.#meter.exclude(() => this.#keepOriginal(write));
    return write;
  }

  #keepOriginal({ table, context, key }: Write): void {
    this.#originals?.getOrInsertComputed(`${table}\0${context}\0${key}`, () => {
      const row = this.#storage.get(GROUP, table, context, key);
      return { table, context, key, value: row === undefined ? null : Uint8Array.from(row) };
    });
  }

  #entryOf(data: Uint8Array): Entry {
    return { term: 1, index: ++this.#index, type: EntryType.normal, data };
  }

  #applied(reply: Reply | null): Reply {
    // There is no log, and storage refuses an index beyond its end.
    this.#storage.setApplied(GROUP, { index: 1, term: 1, conf: null });
    return reply ?? assert.fail();
  }

  #flush(): Promise<void> {
    return new Promise((resolve, reject) =>
      this.#storage.write([], (error) => (error === null ? resolve() : reject(error))),
    );
  }
}
