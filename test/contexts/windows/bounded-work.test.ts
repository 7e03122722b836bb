/**
 * The bounds on a command's work that only long histories reach. Each gives the window that the
 * format before it gave without the bound.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  removalOf,
  TURN_FORMAT,
  type Command,
  type NewMessage,
} from '../../../src/contexts/index.ts';
import {
  append,
  assistant,
  call,
  codeOf,
  compact,
  created,
  MemoryRows,
  message,
  policy,
} from '../../support/contexts-fixture.ts';
import { put, result, system, text, tool, usage, user } from '../../support/contexts-fixture.ts';
import { ROUNDS } from '../../support/seed.ts';

const MANUAL = { tokenBudget: 1e9, policy: policy({ strategy: 'manual' }) };

function run(rows: MemoryRows, command: Command): void {
  assert.equal(codeOf(rows.run(command).reply), 'ok');
}

function fill(rows: MemoryRows, count: number): void {
  const messages = Array.from({ length: 1000 }, () => user());
  for (let left = count; left > 0; left -= 1000) run(rows, append(messages.slice(0, left)));
}

function edit(seq: number, changed: NewMessage | null, erase = false): Command {
  return { type: 'edit', context: 'c', ...removalOf(seq), message: changed, erase };
}

function copyOf(rows: MemoryRows): MemoryRows {
  const copy = new MemoryRows();
  for (const [name, value] of rows.stored) copy.stored.set(name, value);
  return copy;
}

/** Applies the command to a copy of the rows in each format. */
function inBothFormats(rows: MemoryRows, command: Command) {
  const after = (format: number) => {
    const copy = copyOf(rows);
    copy.format = format;
    run(copy, command);
    return copy;
  };
  return { former: after(TURN_FORMAT), bounded: after(rows.format) };
}

/** Makes 3,000 cuts by edits of new messages. */
function makeManyCuts(rows: MemoryRows): void {
  const named = (tokens: number) => (_: unknown, i: number) => ({
    ...message('user', [text(`${tokens}`)], { each: tokens }),
    idText: Buffer.from(`"${i}"`),
  });
  for (let round = 1; round <= 4; round++)
    run(rows, append(Array.from({ length: 1000 }, named(round)), { upsert: true }));
}

test('a rewind over many cuts reads few of them, and keeps the edits made since', async () => {
  const turn = (n: number) => [
    user(),
    assistant(text(), call(`a${n}`), call(`b${n}`)),
    tool(`a${n}`),
    message('tool', [result(`b${n}`), text()]),
  ];
  const contents = [null, user(7), assistant(text('no call')), assistant(call('a1')), tool('a0')];
  const edits = fc.uniqueArray(
    fc.tuple(fc.integer({ min: 1, max: 13 }), fc.constantFrom(...contents)),
    {
      selector: ([seq]) => seq,
    },
  );
  const base = created(MANUAL, [system(), ...turn(0), ...turn(1), ...turn(2)], [user()]);
  makeManyCuts(base);
  const property = fc.property(edits, fc.integer({ min: 2, max: 13 }), (changes, rewindTo) => {
    const rows = copyOf(base);
    // Newest first: only the bounded rewind returns a result that lost its call and was then edited.
    for (const [seq, changed] of changes.toSorted(([a], [b]) => b - a))
      rows.run(edit(seq, changed));
    const { former, bounded } = inBothFormats(rows, append([], { rewindTo }));
    assert.ok(Number(former.reads.get('cut')) > 3000);
    assert.ok(Number(bounded.reads.get('cut')) < 100);
    assert.equal(bounded.shown(), former.shown());
    const { tokens, count } = former.head.window;
    assert.partialDeepStrictEqual(bounded.head.window, { tokens, count });
  });
  await fc.assert(property, { numRuns: 6 * ROUNDS });
});

test('a rewind over many cuts leaves a manual window its prompt and newest 32,768 messages', () => {
  const rows = created(MANUAL, [system(), system()]);
  fill(rows, 33_000);
  const rewindTo = rows.head.lastSeq;
  makeManyCuts(rows);
  run(rows, append([], { rewindTo }));
  const newest = Array.from({ length: 32_768 }, (_, i) => rewindTo - i).toReversed();
  assert.equal(rows.shown(), [1, 2, ...newest].join());
  assert.partialDeepStrictEqual(rows.head.window, { count: 32_770, tokens: 327_700 });
});

test('a rewind reopens the calls of its first results, and reads no further ones', () => {
  const ids = (step: number) => Array.from({ length: 512 }, (_, i) => `${step}-${i}`);
  const steps = Array.from({ length: 12 }, (_, step) => ids(step));
  const rows = created(MANUAL, ...steps.map((step) => [assistant(...step.map(call))]));
  for (const step of steps) run(rows, append([tool(...step)]));
  const { former, bounded } = inBothFormats(rows, append([], { rewindTo: steps.length }));
  assert.deepEqual([former.reads.get('openCall'), bounded.reads.get('openCall')], [6144, 4096]);
  assert.deepEqual(bounded.get('openCall', 'c', '0-0'), former.get('openCall', 'c', '0-0'));
});

test('a long manual window', async (t) => {
  const rows = created(MANUAL, [user()]);
  run(rows, compact([user()]));
  fill(rows, 40_000);

  await t.test('is read only as far as it stays when its replacement is withdrawn', () => {
    const { former, bounded } = inBothFormats(rows, edit(1, null, true));
    assert.ok(Number(former.reads.get('message')) >= 40_000);
    assert.ok(Number(bounded.reads.get('message')) < 33_000);
    assert.deepEqual(bounded.head.window, former.head.window);
  });

  await t.test('is not read whole for a usage report', () => {
    run(rows, put({ tokenBudget: 200_005 }));
    const { former, bounded } = inBothFormats(rows, usage(rows.head.version, 200_000));
    assert.ok(Number(bounded.reads.get('message')) < 9000);
    const counted = [former, bounded].map(({ head }) => head.reports[0]?.counted);
    assert.deepEqual(counted, [200_000, 200_005]);
  });
});
