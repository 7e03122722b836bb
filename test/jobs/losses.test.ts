/** Salvage and loss marks, on generated conversations in memory. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { textOf } from '../../src/base/codec.ts';
import { holds, seqsOf } from '../../src/base/seq-ranges.ts';
import {
  billedCalls,
  decodeMessageRow,
  erasedSeqs,
  hadVersion,
  hasPromisedRows,
  isCold,
  isLost,
  logRanges,
  listCosts,
  messageOf,
  pieceKey,
  planSalvage,
  readAttachment,
  referenceText,
  Removals,
  windowAt,
  type Command,
  type ContextConfig,
  type FoundMessage,
} from '../../src/contexts/index.ts';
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
  system,
  TOMBSTONE,
  tool,
  user,
  type MemoryRows,
} from '../support/contexts-fixture.ts';
import { ROUNDS } from '../support/seed.ts';
import { imageRows, LATER, nodeOver } from './losses-fixture.ts';

const context = 'c';
const said = (content: string) => message('user', [text(content)]);
const file = (sha: string) => ({
  type: 'file',
  url: JSON.parse(`"data:image/png;base64,iVBOR${referenceText(sha)}"`) as string,
});
const edit = { type: 'edit', context, idText: new Uint8Array(), ifVersion: -1, model: '' } as const;
const report = (version: number, inputTokens: number): Command => {
  const counts = { inputTokens, outputTokens: 1, cachedTokens: 0, toolTokens: 0 };
  return { type: 'model_call', context, version, ...counts };
};

/** What the tables would have now. */
function tablesOf(rows: MemoryRows) {
  const { lastSeq, version } = rows.head;
  const messages = new Map<number, FoundMessage>();
  for (let seq = 1; seq <= lastSeq; seq++) {
    const row = decodeMessageRow(rows.get('message', context, seq)) ?? assert.fail();
    messages.set(seq, {
      row,
      isRemoved: new Removals(rows, context).versionOf(seq) > 0,
      asOf: version,
    });
  }
  return { messages, files: new Map<string, Uint8Array[]>(), calls: [], version, lastSeq };
}

/** Makes the context cold, and returns what the tables would have. */
function cool(rows: MemoryRows) {
  const { lastSeq: upto, version, configRevision, costKeys: { end = 0 } = {} } = rows.head;
  const tables = tablesOf(rows);
  rows.run({ type: 'erase_done', context, version });
  const ack = { context, upto, version, configRevision, calls: { upto: end, end } };
  rows.run({ type: 'ack_archived', context, acks: [ack], tailKeep: 10_000 });
  rows.run({ type: 'cool_begin', context, idleBefore: LATER }, LATER);
  const sweep = { image: LATER, rows: imageRows(rows), bytes: 0, isLast: true };
  rows.run({ type: 'cool', context, digest: 'lost', ...sweep });
  assert.ok(isCold(rows.head));
  return tables;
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
  const property = fc.property(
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
  await fc.assert(property, { numRuns: 30 * ROUNDS });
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

test('a file returns if it was found, and else becomes a note', async () => {
  const [found, lost] = ['a'.repeat(64), 'b'.repeat(64)] as const;
  const rows = created();
  const content = Uint8Array.of(1);
  for (const sha of [found, lost])
    rows.run({ type: 'attach', context, sha, bytes: 1, piece: 0, content });
  rows.run(append([message('user', [text('look'), file(found), file(lost)])]));
  const remains = cool(rows);
  remains.files.set(found, [content]);
  const { salvage, logged } = nodeOver(rows);
  await salvage(remains);
  const row = decodeMessageRow(rows.get('message', context, 1)) ?? assert.fail();
  const note = text('[A file or a very long text was lost here.]');
  assert.deepEqual(JSON.parse(textOf(messageOf(row).partsText)), [text('look'), file(found), note]);
  assert.deepEqual(rows.get('attachmentPiece', context, pieceKey(found, 0)), content);
  assert.deepEqual(readAttachment(rows, context, found)?.seqs, [1]);
  assert.equal(logged[0]?.['lost_files'], 1);
});

const LATER_STEPS = {
  ...STEPS,
  regenerate: (_: number, __: number, lastSeq: number) =>
    append([assistant()], { rewindTo: lastSeq - 1 }),
  ask: (_: number, i: number) => append([said(`asked ${i}`)]),
  open: (seq: number) => append([assistant(call(`open${seq % 2}`))]),
  answer: (seq: number) => append([tool(`open${seq % 2}`)]),
  instruct: () => append([system()]),
  clear: () => ({ type: 'clear', context }),
} satisfies Record<string, (seq: number, i: number, lastSeq: number) => Command>;

test('a salvage from older tables revives nothing, keeps the window, and names what it loses', async () => {
  const step = fc.tuple(
    fc.oneof(fc.constant(STEPS.say), fc.constantFrom(...Object.values(LATER_STEPS))),
    fc.nat(),
  );
  const property = fc.property(
    fc.constantFrom(...SETTINGS, { policy: policy({ limit: 12, targetRatio: 0.9 }) }),
    fc.array(step, { maxLength: 30, size: 'max' }),
    fc.array(step, { maxLength: 4 }),
    async (settings, earlier, later) => {
      const rows = created(settings, [system(), system(), user()]);
      let count = 0;
      const run = (steps: typeof later): void => {
        for (const [make, seq] of steps) {
          const { lastSeq } = rows.head;
          rows.run(make(1 + (seq % lastSeq), ++count, lastSeq), 1_700_000_000_000 + count);
        }
      };
      run(earlier);
      const tables = tablesOf(rows);
      run(later);
      const [before, erased] = [currentOf(rows), erasedSeqs(rows, context)];
      cool(rows);
      const { window, lastSeq } = rows.head;
      const { loss, isWorthwhile } = planSalvage(rows.head, erased, tables);
      if (!isWorthwhile) return;
      assert.equal(await nodeOver(rows).salvage(tables), true);

      const after = currentOf(rows);
      for (const [seq, content] of Object.entries(after)) {
        assert.ok(Number(seq) in before, `the removed message ${seq} is back`);
        if (!loss.mayLackEdits) assert.equal(content, before[Number(seq)]);
      }
      const gone = Object.keys(before)
        .map(Number)
        .filter((seq) => !(seq in after));
      const withheld = gone.filter((seq) => seq <= tables.lastSeq);
      assert.ok(gone.length - withheld.length <= loss.messages && withheld.length <= loss.withheld);
      const isErased = (seq: number) =>
        decodeMessageRow(rows.get('message', context, seq))?.isErased;
      assert.ok(seqsOf(erased).every(isErased));
      assert.ok(!withheld.some((seq) => isErased(seq) || holds(logRanges(window, lastSeq), seq)));
    },
  );
  await fc.assert(property, { numRuns: 100 * ROUNDS });
});

/** Of twenty turns, the window has the last five. */
const SHORT_WINDOW = { policy: policy({ limit: 10, targetRatio: 1 }) };
const turn = () => append([user(), assistant()]);
const removal = (seq: number): Command => STEPS.remove(seq);

const AFTER_THE_COPY: Record<string, { later: Command[]; current: number[]; loss?: object }> = {
  'a regenerated answer': {
    later: [removal(40), append([assistant()])],
    current: [1, 40],
    loss: { messages: 1 },
  },
  'a new answer that was regenerated': {
    later: [turn(), append([assistant()], { rewindTo: 41 })],
    current: [1, 41],
    loss: { messages: 2 },
  },
  'a new turn that was rewound': {
    later: [turn(), append([], { rewindTo: 40 })],
    current: [1, 41],
  },
  'the erasure of an old message': { later: [STEPS.erase(3)], current: [1, 3, 4, 41] },
  'an edit': { later: [STEPS.replace(3, 0)], current: [1, 41], loss: { mayLackEdits: true } },
  'a compaction': { later: [STEPS.compact()], current: [1, 41], loss: { lacksSummary: true } },
  'the removal of an old message': {
    later: [removal(3)],
    current: [31, 41],
    loss: { withheld: 30 },
  },
  'a clear': { later: [{ type: 'clear', context }], current: [] },
};

for (const [name, { later, current, loss }] of Object.entries(AFTER_THE_COPY)) {
  test(`tables that lack ${name} lose no more than they must`, () => {
    const rows = created(SHORT_WINDOW);
    for (let turns = 0; turns < 20; turns++) rows.run(turn());
    const tables = tablesOf(rows);
    for (const command of later) assert.equal(codeOf(rows.run(command).reply), 'ok');
    const plan = planSalvage(rows.head, erasedSeqs(rows, context), tables);
    const none = { messages: 0, withheld: 0, files: 0, mayLackEdits: false, lacksSummary: false };
    assert.deepEqual(
      [plan.isWorthwhile, plan.current, plan.loss],
      [true, current, { ...none, ...loss }],
    );
  });
}

test('an erasure that no list places keeps the context lost', () => {
  const rows = created(SHORT_WINDOW);
  for (let turns = 0; turns < 20; turns++) rows.run(turn());
  const tables = tablesOf(rows);
  rows.run(STEPS.erase(3));
  assert.equal(planSalvage(rows.head, [], tables).isWorthwhile, false);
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
