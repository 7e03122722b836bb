/** The keeper of losses over the context `c` in memory. */
import assert from 'node:assert/strict';
import {
  decodeCommand,
  IMAGE_TABLES,
  isCold,
  type Remains,
  type StoredRow,
} from '../../src/contexts/index.ts';
import { unpackCommand } from '../../src/ingest/index.ts';
import { Losses } from '../../src/jobs/losses.ts';
import { hasNumericKeys } from '../../src/storage/disk-format.ts';
import type { MemoryRows } from '../support/contexts-fixture.ts';

const context = 'c';
export const LATER = 1_800_000_000_000;

/** In the order of an image. */
export function imageRows({ stored }: MemoryRows): StoredRow[] {
  return IMAGE_TABLES.flatMap((table) =>
    [...stored]
      .flatMap(([name, value]) => {
        const [own, , key = ''] = name.split('|');
        if (own !== table) return [];
        return { table, context, key: hasNumericKeys(table) ? Number(key) : key, value };
      })
      .toSorted((a, b) => (a.key < b.key ? -1 : 1)),
  );
}

/** `commandsMax`: the node crashes after so many. */
export function nodeOver(rows: MemoryRows, commandsMax = Number.MAX_SAFE_INTEGER) {
  const logged: Record<string, unknown>[] = [];
  const log = (fields: object): void => void logged.push({ ...fields });
  let commands = 0;
  const proposeLed = async (_: number, bytes: Uint8Array): Promise<boolean> => {
    if (commands++ >= commandsMax) return false;
    rows.run(decodeCommand(unpackCommand(bytes) ?? bytes) ?? assert.fail(), LATER + 1);
    return true;
  };
  const losses = new Losses({
    storage: {
      async *allRows(_group, _context, tables) {
        yield* imageRows(rows).filter(({ table }) => tables.includes(table));
      },
    },
    router: { hasFormat: () => true, proposeLed },
    indexes: { update: async () => new Map() },
    rowsOf: () => rows,
    logger: { debug: log, info: log, warn: log, error: log },
    lostMessages: { inc: (count) => log({ count }) },
  });
  const salvage = (remains: Remains) =>
    losses.salvage(context, isCold(rows.head) ? rows.head : assert.fail(), remains);
  return { losses, salvage, logged };
}
