/**
 * A model of Raft over the real state machine. A group has one state, and a log of entries that
 * are not committed yet: a new leader keeps some of them, and a read does not wait for them.
 */
import { applyToRecord, type ArchiveRecord, type RecordCommand } from '../../../archiver/index.ts';
import {
  decodeCommand,
  type Command,
  type Reply,
  type RowKey,
  type StoredRow,
  type Table,
} from '../../../src/contexts/index.ts';
import { MemoryRows } from '../../support/contexts-fixture.ts';
import type { Scheduler } from './scheduler.ts';

export class Group {
  readonly rows = new MemoryRows();
  term = 1;
  readonly #scheduler: Scheduler;
  #log: { readonly command: Command; reply?: Reply }[] = [];

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Commits it at once, after the entries before it. */
  run(command: Command): Reply {
    this.#commit(this.#log.length);
    return this.rows.run(command, this.#scheduler.now).reply;
  }

  /** Undefined if it was refused, or if its fate is unknown: it may then commit later. */
  async propose(term: number, bytes: Uint8Array, mayTimeOut: boolean): Promise<Reply | undefined> {
    const command = decodeCommand(bytes);
    if (command === null) throw new Error('the command does not decode');
    const entry: { command: Command; reply?: Reply } = { command };
    if (term === this.term) this.#log.push(entry);
    await this.#scheduler.pause();
    if (!mayTimeOut) this.#commit(this.#log.indexOf(entry) + 1);
    return entry.reply;
  }

  /** Returns the new term. */
  elect(): number {
    this.#commit(this.#scheduler.below(this.#log.length + 1));
    this.#log = [];
    return ++this.term;
  }

  /** The ids that have a row in this table. */
  listed(table: Table): string[] {
    const names = [...this.rows.stored.keys()].filter((name) => name.startsWith(`${table}|`));
    return names.map((name) => name.split('|')[1] ?? '').sort();
  }

  rowsOf(context: string, tables: readonly Table[]): StoredRow[] {
    return tables.flatMap((table) => {
      const prefix = `${table}|${context}|`;
      return [...this.rows.stored]
        .filter(([name]) => name.startsWith(prefix))
        .map(([name, value]) => ({ table, context, key: keyOf(name.slice(prefix.length)), value }));
    });
  }

  #commit(count: number): void {
    for (const entry of this.#log.splice(0, count))
      entry.reply = this.rows.run(entry.command, this.#scheduler.now).reply;
  }
}

function keyOf(text: string): RowKey {
  return /^\d+$/.test(text) ? Number(text) : text;
}

/** All that the volumes of a cluster have. */
export class Volumes {
  record: ArchiveRecord | null = null;
  readonly groups: ReadonlyMap<number, Group>;
  readonly #scheduler: Scheduler;

  constructor(scheduler: Scheduler, groups: readonly number[]) {
    this.#scheduler = scheduler;
    this.groups = new Map(groups.map((id) => [id, new Group(scheduler)]));
  }

  group(id: number): Group {
    const group = this.groups.get(id);
    if (group === undefined) throw new Error(`there is no group ${id}`);
    return group;
  }

  /** True if it has changed the record. */
  apply(command: RecordCommand): boolean {
    const before = this.record;
    this.record = applyToRecord(before, command);
    return this.record !== before;
  }

  snapshot(): Volumes {
    const copy = new Volumes(this.#scheduler, [...this.groups.keys()]);
    copy.record = this.record;
    for (const [id, { term, rows }] of this.groups) {
      copy.group(id).term = term;
      for (const [name, value] of rows.stored) copy.group(id).rows.stored.set(name, value);
    }
    return copy;
  }
}
