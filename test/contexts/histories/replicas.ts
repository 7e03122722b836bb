/** Two replicas of one group, the release and today's code, that must agree on every entry. */
import assert from 'node:assert/strict';
import { inspect, isDeepStrictEqual } from 'node:util';
import { EntryType, type Entry } from '../../../raft/types.ts';
import { groupOf } from '../../../src/base/context-id.ts';
import * as today from '../../../src/contexts/index.ts';
import type { Reply, RowKey, Rows, StoredRow, Table, Write } from '../../../src/contexts/index.ts';
import { Machine } from '../../../src/replication/machine.ts';
import type { Dice } from '../../providers/simulation/dice.ts';
import { MemoryStorage } from '../../replication/memory-storage.ts';
import { released, ReleasedMachine } from './release.ts';

export const GROUP = groupOf('c');

/** Keeps the state hash, the writes of the present entry, and the rows of each context. */
class RecordingStorage extends MemoryStorage {
  writes: Write[] = [];
  #hash = 0;
  readonly #contexts = new Map<string, Map<string, StoredRow>>();

  override put(group: number, write: Write): void {
    super.put(group, write);
    const { table, context, key, value } = plain(write);
    this.writes.push({ table, context, key, value });
    const rows = this.#contexts.getOrInsertComputed(context, () => new Map());
    if (value === null) rows.delete(`${table} ${key}`);
    else rows.set(`${table} ${key}`, { table, context, key, value });
  }

  rowsOf(context: string): StoredRow[] {
    return [...(this.#contexts.get(context)?.values() ?? [])];
  }

  /** In the order of LevelDB, without a scan of the other contexts. */
  override async keys(
    ...[, table, context, { after, limit }]: Parameters<MemoryStorage['keys']>
  ): Promise<RowKey[]> {
    const keys = this.rowsOf(context).flatMap((row) => (row.table === table ? row.key : []));
    const later = keys.filter((key) => after === null || key > after);
    return later.sort((a, b) => (a < b ? -1 : 1)).slice(0, limit);
  }

  override stateHash(): number {
    return this.#hash;
  }

  override setStateHash(_group = 0, hash = 0): void {
    this.#hash = hash;
  }
}

/** The write of a header has its bytes in a getter, which a comparison does not read. */
function plain({ table, context, key, value }: Write): Write {
  return { table, context, key, value: value && new Uint8Array(value) };
}

function plainRows(code: typeof today, storage: MemoryStorage): Rows {
  const decoder = <T>(table: Table, decode: (row: Uint8Array) => T | null) => {
    const decoded = new WeakMap<Uint8Array, T | null>();
    return (context: string): T | undefined => {
      const row = storage.get(GROUP, table, context, '');
      return row && (decoded.getOrInsertComputed(row, decode) ?? undefined);
    };
  };
  const header = decoder('header', code.decodeHeader);
  const config = decoder('config', code.decodeConfig);
  return {
    header,
    config: (context) => (code.isVisible(header(context)) ? config(context) : undefined),
    get(table, context, key) {
      const row = storage.get(GROUP, table, context, key);
      if (row === undefined && code.hasLeft(header(context), table))
        throw new Error(`the table ${table} of a cold context was read`);
      return row;
    },
  };
}

class Replica {
  readonly storage = new RecordingStorage();
  readonly machine: Machine;
  /** The stored rows, without any cache. */
  readonly rows: Rows;
  readonly #code: typeof today;
  #notices: unknown[] = [];

  constructor(code: typeof today, MachineClass: typeof Machine) {
    this.#code = code;
    this.machine = new MachineClass(this.storage, (_, reason) => assert.fail(reason));
    this.rows = plainRows(code, this.storage);
    const note = (...notice: unknown[]): void => void this.#notices.push(notice);
    this.machine.subscribe({
      changed: (_, event) => note('changed', event),
      draftRenewed: (context, draft) => note('draftRenewed', context, draft),
      applied: (_, context, next, call) => note('applied', context, this.#bytesOf(next), call),
      advanced: (_, index) => note('advanced', index),
      reported: (_, context, index) => note('reported', context, index),
      cooled: (_, bytes) => note('cooled', bytes),
    });
  }

  /** The outcome of `apply` on the stored rows. Changes nothing. */
  decide(data: Uint8Array) {
    const { apply, decodeCommand, encodeConfig, formatOf, stampOf } = this.#code;
    const command = decodeCommand(data) ?? assert.fail('the command does not decode');
    const outcome = apply(this.rows, stampOf(data), command, formatOf(data));
    return {
      reply: outcome.reply,
      writes: outcome.writes.map(plain),
      events: outcome.events,
      header: this.#bytesOf(outcome.header),
      config: outcome.config && encodeConfig(outcome.config),
      headers: [...(outcome.headers ?? [])].map(([id, next]) => [id, this.#bytesOf(next)]),
      call: outcome.call,
    };
  }

  apply(entry: Entry) {
    const writes: Write[] = (this.storage.writes = []);
    const notices: unknown[] = (this.#notices = []);
    const reply = this.machine.apply(GROUP, entry) ?? assert.fail('the entry has no reply');
    return { reply, writes, notices, hash: this.storage.stateHash() };
  }

  /** Header and settings as readers get them, through the cache. */
  cached(context: string) {
    const rows = this.machine.rows(GROUP);
    const config = rows.config(context);
    return {
      header: this.#bytesOf(rows.header(context)),
      config: config && this.#code.encodeConfig(config),
    };
  }

  #bytesOf(header: today.ContextHeader | null | undefined) {
    return header && this.#code.encodeHeader(header);
  }
}

export class Replicas {
  readonly #old = new Replica(released, ReleasedMachine);
  readonly #new = new Replica(today, Machine);
  readonly #dice: Dice;
  readonly #contexts: readonly string[];
  index = 0;

  constructor(dice: Dice, contexts: readonly string[]) {
    this.#dice = dice;
    this.#contexts = contexts;
  }

  /** The rows that have left a cold context read as absent. */
  get rows(): Rows {
    const { rows, storage } = this.#old;
    return { ...rows, get: (table, context, key) => storage.get(GROUP, table, context, key) };
  }

  rowsOf(context: string): StoredRow[] {
    return this.#old.storage.rowsOf(context);
  }

  /** Compares what an encoded command would do. Changes nothing. */
  probe(data: Uint8Array): void {
    this.#compare('apply', (replica) => replica.decide(data));
  }

  /** Applies an encoded command on both replicas. Throws at the first difference. */
  async apply(data: Uint8Array): Promise<{ reply: Reply; writes: readonly Write[] }> {
    const dice = this.#dice;
    const entry = { term: 1, index: ++this.index, type: EntryType.normal, data };
    const { machine } = this.#new;
    // As after a restart or a snapshot.
    if (dice.chance(0.03)) machine.restored(GROUP);
    if (dice.chance(0.3)) this.probe(data);
    if (dice.chance(0.2)) this.#screen(data);
    if (dice.chance(0.5)) {
      const loaded = Promise.withResolvers<void>();
      if (!machine.prepare(GROUP, entry, loaded.resolve)) await loaded.promise;
    }
    const applied = this.#compare('the machine', (replica) => replica.apply(entry));
    for (const context of this.#contexts.filter(() => dice.chance(0.2)))
      this.#compare(`the cache of ${context}`, (replica) => replica.cached(context));
    return applied;
  }

  #screen(data: Uint8Array): void {
    const reply = inRelease(() => this.#old.machine.screen(GROUP, data));
    assert.ok(!(reply instanceof Promise));
    // Only leaders of the release keep to a fence that is not final.
    if (reply?.ok === false && reply.code === 'write_fenced') return;
    this.#compare('the leader', (replica) => ({ reply: replica.machine.screen(GROUP, data) }));
  }

  #compare<T extends Record<string, unknown>>(place: string, read: (replica: Replica) => T): T {
    // First, because today's code must not throw even where the release does.
    const actual = read(this.#new);
    const expected = inRelease(() => read(this.#old));
    for (const name of Object.keys(expected)) {
      if (!isDeepStrictEqual(actual[name], expected[name]))
        assert.fail(`${place} differs in ${name}${difference(expected[name], actual[name])}`);
    }
    return expected;
  }
}

/** The release has thrown, so its replicas stop at this entry, and there is nothing to compare. */
export class ReleaseError extends Error {}

function inRelease<T>(read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw new ReleaseError(`the release throws ${String(cause)}`, { cause });
  }
}

/** Of two lists, the first differing element, and the names of all rows. */
function difference(expected: unknown, actual: unknown): string {
  const pair = (a: unknown, b: unknown) => `\nrelease: ${show(a)}\ntoday:   ${show(b)}`;
  if (!Array.isArray(expected) || !Array.isArray(actual)) return pair(expected, actual);
  const longer: unknown[] = expected.length > actual.length ? expected : actual;
  const at = longer.findIndex((_, i) => !isDeepStrictEqual(expected[i], actual[i]));
  const names = (all: unknown[]) =>
    all.filter(isWrite).map(({ table, key, value }) => `${value ? '' : '-'}${table}:${key}`);
  const order = isWrite(longer[at]) ? pair(names(expected).join(' '), names(actual).join(' ')) : '';
  return `, first at ${at}${pair(readable(expected[at]), readable(actual[at]))}${order}`;
}

function isWrite(value: unknown): value is Write {
  return typeof value === 'object' && value !== null && 'table' in value;
}

function readable(value: unknown): unknown {
  if (!isWrite(value) || value.value === null) return value;
  if (value.table === 'header') return { ...value, value: today.decodeHeader(value.value) };
  if (value.table === 'config') return { ...value, value: today.decodeConfig(value.value) };
  return value;
}

/** On one line, with bytes as text. */
export function show(value: unknown): string {
  const options = { depth: 8, breakLength: Infinity, compact: true, maxArrayLength: 20 };
  return inspect(withTexts(value), { ...options, maxStringLength: 2000 });
}

function withTexts(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('latin1');
  if (Array.isArray(value)) return value.map(withTexts);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, withTexts(each)]));
}
