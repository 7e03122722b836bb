/** Rows in memory, all in group 0, for the scans of listings and erasures. */
import type { Command, RowKey, Table } from '../../../src/contexts/index.ts';
import type { ListedRows } from '../../../src/catalog/context-scan.ts';
import { compareIds } from '../../../src/queries/cursor.ts';
import { MemoryRows, put } from '../../support/contexts-fixture.ts';

type Range = Parameters<ListedRows['contexts']>[1];

export class OneGroup implements ListedRows {
  readonly state = new MemoryRows();
  /** Ids that range reads have returned. */
  readonly scanned: string[] = [];
  #nowMs = 1_700_000_000_000;

  run(command: Command): ReturnType<MemoryRows['run']> {
    return this.state.run(command, ++this.#nowMs);
  }

  create(id: string, metadata: object = {}, ttlSeconds = 0): void {
    const metadataText = Buffer.from(JSON.stringify(metadata));
    this.run({ ...put({ metadataText, ttlSeconds }), context: id });
  }

  get(group: number, table: Table, context: string, key: RowKey): Uint8Array | undefined {
    // Listings render a context from the group of its id.
    const isHere = group === 0 || table === 'header' || table === 'config';
    return isHere ? this.state.get(table, context, key) : undefined;
  }

  async contexts(group: number, range: Range): ReturnType<ListedRows['contexts']> {
    return this.#scan(group, ['header|', '|'], range).map((context) => ({
      context,
      header: this.get(group, 'header', context, '') ?? new Uint8Array(),
    }));
  }

  async contextsOfTerm(group: number, term: string, range: Range): Promise<string[]> {
    return this.#scan(group, [`metadata|${term}|`, ''], range);
  }

  async rows(group: number, table: Table, context: string, { gte = 0, lt = 0 }) {
    const keys = Array.from({ length: lt - gte }, (_, i) => gte + i);
    return keys.flatMap((key) => {
      const value = this.get(group, table, context, key);
      return value === undefined ? [] : [{ key, value }];
    });
  }

  async listed(group: number, table: Table, range: Pick<Range, 'after' | 'limit'>) {
    return this.#scan(group, [`${table}|`, '|'], range);
  }

  /** `start` and `end` surround the id in the name of a row. */
  #scan(group: number, [start, end]: [string, string], range: Partial<Range>): string[] {
    if (group !== 0) return [];
    const { prefix, after, descending, limit } = range;
    const compare = (a: string, b: string): number => (descending ? -1 : 1) * compareIds(a, b);
    const ids = [...this.state.stored.keys()]
      .filter((name) => name.startsWith(start + (prefix ?? '')))
      .map((name) => name.slice(start.length, name.length - end.length))
      .filter((id) => (prefix === '' ? id >= ' ' : id !== ''))
      .filter((id) => after === undefined || compare(id, after) > 0)
      .toSorted(compare)
      .slice(0, limit);
    for (const id of ids) this.scanned.push(id);
    return ids;
  }
}

/** A node that hosts all groups. */
export const ALONE = {
  router: {
    hosts: () => true,
    readsHere: () => true,
    hostsOf: () => [],
    barrier: async () => true,
  },
  network: { request: () => undefined, handle: () => undefined },
  timeoutMs: 60_000,
};
