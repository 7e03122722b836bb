/** Salvage and loss marks, on generated conversations in memory. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { textOf } from '../../src/base/codec.ts';
import {
  billedCalls,
  decodeCommand,
  decodeMessageRow,
  hadVersion,
  hasPromisedRows,
  IMAGE_TABLES,
  isCold,
  isLost,
  listCosts,
  messageOf,
  referenceText,
  Removals,
  windowAt,
  type Command,
  type ContextConfig,
  type Remains,
  type StoredRow,
} from '../../src/contexts/index.ts';
import { unpackCommand } from '../../src/ingest/index.ts';
import { Losses } from '../../src/jobs/losses.ts';
import { hasNumericKeys } from '../../src/storage/disk-format.ts';
import {
  append,
  assistant,
  call,
  codeOf,
  compact,
  created,
  message,
  policy,
  text,
  TOMBSTONE,
  tool,
  user,
  type MemoryRows,
} from '../support/contexts-fixture.ts';
import { ROUNDS } from '../support/seed.ts';

const context = 'c';
const LATER = 1_800_000_000_000;
const said = (content: string) => message('user', [text(content)]);
const edit = { type: 'edit', context, idText: new Uint8Array(), ifVersion: -1, model: '' } as const;
const report = (version: number, inputTokens: number): Command => {
  const counts = { inputTokens, outputTokens: 1, cachedTokens: 0, toolTokens: 0 };
  return { type: 'model_call', context, version, ...counts };
};

function imageRows({ stored }: MemoryRows): StoredRow[] {
  return IMAGE_TABLES.flatMap((table) =>
    [...stored].flatMap(([name, value]) => {
      const [own, , key = ''] = name.split('|');
      if (own !== table) return [];
      return { table, context, key: hasNumericKeys(table) ? Number(key) : key, value };
    }),
  );
}

/** Makes the context cold, and returns what the tables would have. */
function cool(rows: MemoryRows): Remains & { messages: Map<number, never> } {
  const { lastSeq: upto, version, configRevision, costKeys: { end = 0 } = {} } = rows.head;
  const messages = new Map();
  for (let seq = 1; seq <= upto; seq++) {
    const isRemoved = new Removals(rows, context).versionOf(seq) > 0;
    messages.set(seq, { row: decodeMessageRow(rows.get('message', context, seq)), isRemoved });
  }
  rows.run({ type: 'erase_done', context, version });
  const ack = { context, upto, version, configRevision, calls: { upto: end, end } };
  rows.run({ type: 'ack_archived', context, acks: [ack], tailKeep: 10_000 });
  rows.run({ type: 'cool_begin', context, idleBefore: LATER }, LATER);
  const sweep = { image: LATER, rows: imageRows(rows), bytes: 0, isLast: true };
  rows.run({ type: 'cool', context, digest: 'lost', ...sweep });
  assert.ok(isCold(rows.head));
  return { messages: messages as Map<number, never>, calls: [], version };
}

/** `commandsMax`: the node crashes after so many. */
function nodeOver(rows: MemoryRows, commandsMax = Number.MAX_SAFE_INTEGER) {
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

/** The texts of the current messages, by seq. */
function currentOf(rows: MemoryRows): Record<number, string> {
  const current: Record<number, string> = {};
  for (let seq = 1; seq <= rows.head.lastSeq; seq++) {
    const row = decodeMessageRow(rows.get('message', context, seq)) ?? assert.fail();
    if (new Removals(rows, context).versionOf(seq) === 0)
      current[seq] = `${row.stampMs} ${textOf(row.bytes.subarray(row.roleStart))}`;
  }
  return current;
}

const STEPS = {
  say: (_: number, i: number) => append([said(`said ${i}`), assistant()]),
  name: (seq: number, i: number) =>
    append([{ ...said(`named ${i}`), idText: Buffer.from(`"${seq % 3}"`) }], { upsert: true }),
  call: (_: number, i: number) => append([assistant(call(`t${i}`)), tool(`t${i}`)]),
  replace: (seq: number, i: number) => ({ ...edit, seq, message: said(`new ${i}`), erase: false }),
  remove: (seq: number) => ({ ...edit, seq, message: null, erase: false }),
  erase: (seq: number) => ({ ...edit, seq, message: null, erase: true }),
  rewind: (seq: number) => append([user()], { rewindTo: seq }),
  compact: () => compact([said('summary')]),
  report: (seq: number, i: number) => report(seq, 100 + i),
} satisfies Record<string, (seq: number, i: number) => Command>;

const SETTINGS: Partial<ContextConfig>[] = [
  {},
  { tokenBudget: 100 },
  { policy: policy({ strategy: 'manual' }) },
  { tokenBudget: 100, policy: policy({ strategy: 'summary' }) },
];

test('a salvage gives back the current messages and the bill, and reuses no version', async () => {
  const step = fc.tuple(fc.constantFrom(...Object.values(STEPS)), fc.nat());
  const property = fc.asyncProperty(
    fc.constantFrom(...SETTINGS),
    fc.array(step, { maxLength: 40, size: 'max' }),
    fc.boolean(),
    async (settings, steps, isDeleted) => {
      const rows = created(settings, [user()]);
      for (const [i, [make, seq]] of steps.entries())
        rows.run(make(1 + (seq % rows.head.lastSeq), i), 1_700_000_000_001 + i);
      if (isDeleted) rows.run(TOMBSTONE);
      const query = { version: 0, skip: 0, limit: 100 };
      const totalOf = () => ({ ...listCosts(rows, context, query).total, extra: 0 });
      const [before, current, total] = [rows.head, currentOf(rows), totalOf()];
      const window = rows.shown();
      assert.equal(await nodeOver(rows).salvage(cool(rows)), true);
      const after = rows.head;
      assert.deepEqual([currentOf(rows), totalOf()], [current, total]);
      assert.deepEqual([after.status, after.updatedAt], [before.status, before.updatedAt]);
      assert.ok(hasPromisedRows(after, imageRows(rows)));
      if (after.version === before.version) assert.equal(rows.shown(), window);
      for (let version = 1; version <= after.version; version++) {
        const isFormer = after.version > before.version && version <= before.version;
        assert.equal(hadVersion(rows, context, version), !isFormer);
        assert.equal('code' in (windowAt(rows, context, version) ?? {}), isFormer);
      }
      rows.run({ type: 'undelete', context });
      for (const make of Object.values(STEPS))
        assert.match(codeOf(rows.run(make(1, 99)).reply), /^(ok|\w+_not_(found|kept))$/);
    },
  );
  await fc.assert(property, { numRuns: 100 * ROUNDS });
});

test('a conversation that was only appended to gets its rows back byte for byte', async () => {
  const rows = created({}, [user(), assistant(call('a'))]);
  rows.run(append([tool('a')]), 1_700_000_000_500);
  const before = imageRows(rows);
  await nodeOver(rows).salvage(cool(rows));
  assert.deepEqual(imageRows(rows), before);
  assert.deepEqual([rows.head.version, rows.head.salvagedVersion], [3, undefined]);
});

test('a removed message gets no content back if anything was erased', async () => {
  const rows = created({}, [said('kept'), said('secret')]);
  rows.run({ ...edit, seq: 2, message: null, erase: true });
  await nodeOver(rows).salvage(cool(rows));
  assert.doesNotMatch(
    imageRows(rows)
      .map(({ value }) => Buffer.from(value))
      .join(),
    /secret/,
  );
});

test('messages that the tables lack keep their seqs, and are logged and counted', async () => {
  const rows = created({}, [said('first'), said('second'), said('third')]);
  const remains = cool(rows);
  for (const seq of [2, 3]) remains.messages.delete(seq);
  const { salvage, logged } = nodeOver(rows);
  await salvage(remains);
  rows.run(append([user()]));
  assert.equal(rows.shown(), '1,4');
  assert.deepEqual(logged[0], { count: 2 });
  assert.deepEqual([logged[1]?.['type'], logged[1]?.['lost_messages']], ['context_lost', 2]);
});

test('a file becomes a note', async () => {
  const sha = 'a'.repeat(64);
  const rows = created();
  rows.run({ type: 'attach', context, sha, bytes: 1, piece: 0, content: Uint8Array.of(1) });
  const url = JSON.parse(`"data:image/png;base64,iVBOR${referenceText(sha)}"`) as string;
  rows.run(append([message('user', [text('look'), { type: 'file', url }])]));
  await nodeOver(rows).salvage(cool(rows));
  const row = decodeMessageRow(rows.get('message', context, 1)) ?? assert.fail();
  const note = text('[A file or a very long text was lost here.]');
  assert.deepEqual(JSON.parse(textOf(messageOf(row).partsText)), [text('look'), note]);
});

test('a salvage that crashes between any two steps leaves nothing behind', async () => {
  const long = Array.from({ length: 5 }, (_, i) => said(`${i}`.repeat(200_000)));
  for (let commands = 0; commands < 3; commands++) {
    const rows = created({}, long);
    const remains = cool(rows);
    await assert.rejects(nodeOver(rows, commands).salvage(remains));
    assert.equal(codeOf(rows.run(append([user()])).reply), 'image_needed');
    const late = { type: 'thaw', context, image: LATER, page: 0, rows: [], isLast: true } as const;
    if (commands > 0) assert.deepEqual(rows.run(late).writes, []);
    // The second attempt has other rows.
    remains.messages.delete(1);
    await nodeOver(rows).salvage(remains);
    assert.deepEqual(Object.keys(currentOf(rows)), ['2', '3', '4', '5']);
  }
});

test('a lost context refuses writes until it is unmarked, and can be cleared or purged', async () => {
  const lostContext = async () => {
    const rows = created({}, [user(), assistant()]);
    rows.run(report(2, 100));
    cool(rows);
    await nodeOver(rows).losses.mark(context, rows.head, { isImage: true, seqs: [] });
    assert.equal(codeOf(rows.run(append([user()])).reply), 'context_lost');
    assert.equal(billedCalls(rows, context).at(1)?.call.usage.inputTokens, 100);
    return rows;
  };
  const found = await lostContext();
  await nodeOver(found).losses.mark(context, found.head, { isImage: false, seqs: [] });
  assert.equal(codeOf(found.run(append([user()])).reply), 'image_needed');
  for (const type of ['purge', 'clear'] as const) {
    const rows = await lostContext();
    assert.equal(codeOf(rows.run({ type, context }).reply), 'ok');
    assert.equal(isLost(rows.head), false);
    if (type === 'purge') continue;
    rows.run(append([user()]));
    assert.deepEqual([rows.shown(), rows.head.version], ['3', 4]);
  }
});
