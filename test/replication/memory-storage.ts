/** Stand-ins for tests of a Machine: its storage, and the rows that it must end with. */
import { setImmediate as turn } from 'node:timers/promises';
import { type RowKey, type Table, type Write } from '../../src/contexts/index.ts';
import { MemoryRows } from '../support/contexts-fixture.ts';

/** Rows of all groups in memory, as Machine needs them of Storage. */
export class MemoryStorage {
  readonly rows = new Map<string, Uint8Array>();
  reads = 0;
  pendingBytes = 0;

  get(_group: number, table: Table, context: string, key: RowKey): Uint8Array | undefined {
    this.reads++;
    return this.rows.get(`${table}|${context}|${key}`);
  }

  put(_group: number, { table, context, key, value }: Write): void {
    if (value === null) this.rows.delete(`${table}|${context}|${key}`);
    else this.rows.set(`${table}|${context}|${key}`, Uint8Array.from(value));
  }

  putAhead(group: number, write: Write): void {
    this.put(group, write);
  }

  async keys(
    _group: number,
    table: Table,
    context: string,
    { after, limit }: { after: RowKey | null; limit: number },
  ): Promise<RowKey[]> {
    const prefix = `${table}|${context}|`;
    const keys = [...this.rows.keys()]
      .filter((name) => name.startsWith(prefix))
      .map((name) => name.slice(prefix.length));
    return keys
      .sort()
      .filter((key) => after === null || key > after)
      .slice(0, limit);
  }

  /** As of the call, like an iterator. */
  async firstRows(
    _group: number,
    table: Table,
    context: string,
    { from, limit }: { from: RowKey; limit: number },
  ): Promise<{ key: RowKey; value: Uint8Array }[]> {
    const prefix = `${table}|${context}|`;
    const keyOf = (name: string): RowKey =>
      (typeof from === 'number' ? Number : String)(name.slice(prefix.length));
    const rows = [...this.rows]
      .filter(([name]) => name.startsWith(prefix))
      .map(([name, value]) => ({ key: keyOf(name), value }));
    await turn();
    return rows
      .filter(({ key }) => key >= from)
      .sort((a, b) => (a.key < b.key ? -1 : 1))
      .slice(0, limit);
  }

  stateHash(): number {
    return 0;
  }

  setStateHash(): void {
    // Other tests compare hashes.
  }
}

/** What a Machine stores, without its cache. All entries of these tests have the index 1. */
export class PlainRows extends MemoryRows {
  protected override readonly index = 1;
}
