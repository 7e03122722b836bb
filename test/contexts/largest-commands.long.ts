/**
 * The rows that a command reads do not grow with its conversation, and grow at most linearly with
 * its own size. `npm run bench -- stalls` measures the time of the same cases at full size.
 */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import {
  apply,
  decodeCommand,
  formatOf,
  MessageIds,
  stampOf,
  type Reply,
} from '../../src/contexts/index.ts';
import { MemoryRows } from '../support/contexts-fixture.ts';
import { build, CASES, play } from '../support/largest/index.ts';
import type { Conversation, NamedCase, Size, Store } from '../support/largest/index.ts';

/** The lengths differ by whole blocks of the index of ids and of the list of removals. */
const SHORT = { length: 256, share: 1 / 100 };
const LONG = { ...SHORT, length: SHORT.length + 1024 };
const LARGE = { ...SHORT, share: 4 * SHORT.share };
/** A binary search reads a few more rows of a longer conversation, and an index more blocks. */
const GROWTH_BY_LENGTH = 1.25;
const SPARE_ROWS = 24;

class CountingStore extends MemoryRows implements Store {
  readonly rows = this;
  rowsRead = 0;
  /** As in a node, a command builds the index of ids once. */
  readonly #ids = new Map<string, MessageIds>();

  ids(context: string): MessageIds {
    return this.#ids.getOrInsertComputed(context, () => new MessageIds());
  }

  apply(data: Uint8Array): Reply {
    const command = decodeCommand(data) ?? assert.fail('the command does not decode');
    const { reply, writes } = apply(this, stampOf(data), command, formatOf(data));
    for (const { table, context, key, value } of writes) {
      if (value === null) this.stored.delete(`${table}|${context}|${key}`);
      else this.stored.set(`${table}|${context}|${key}`, value);
    }
    this.#ids.clear();
    return reply;
  }

  async measure(encode: () => Uint8Array): Promise<Reply> {
    this.reads.clear();
    const reply = this.apply(encode());
    this.rowsRead = this.reads.values().reduce((sum, count) => sum + count, 0);
    return reply;
  }
}

const built = new Map<Size, Map<Conversation, CountingStore>>();

async function rowsRead(one: NamedCase, size: Size): Promise<number> {
  const original = built.getOrInsert(size, new Map()).getOrInsertComputed(one.conversation, () => {
    const store = new CountingStore();
    build(one.conversation, store, size);
    return store;
  });
  const store = new CountingStore();
  for (const [name, value] of original.stored) store.stored.set(name, value);
  await play(one, store, size);
  return store.rowsRead;
}

describe('the rows that a command reads follow its size', () => {
  for (const one of CASES) {
    test(one.title, async () => {
      const few = await rowsRead(one, SHORT);
      const assertGrowth = async (size: Size, factor: number, what: string): Promise<void> => {
        const many = await rowsRead(one, size);
        assert.ok(many <= few * factor + SPARE_ROWS, `${few} rows, and ${many} with ${what}`);
      };
      const longer = one.followsLength ? LONG.length / SHORT.length : 1;
      await assertGrowth(LONG, longer * GROWTH_BY_LENGTH, 'five times the conversation');
      // A quadratic command reads 16 times as many.
      await assertGrowth(LARGE, 6, 'four times the command');
    });
  }
});
