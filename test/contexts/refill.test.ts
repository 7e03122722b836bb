/** Refills: messages that cuts took return when the settings leave space. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  copyCommand,
  listCuts,
  projectView,
  windowAt,
  type ContextConfig,
} from '../../src/contexts/index.ts';
import { edit } from './models/edits.ts';
import {
  append,
  assistant,
  call,
  compact,
  created,
  explained,
  MemoryRows,
  message,
  namesOf,
  policy,
  put,
  result,
  system,
  text,
  tool,
  usage,
  user,
} from '../support/contexts-fixture.ts';

const WHOLE = { budgetTokens: null, full: true };

/** A system prompt and 40 messages of 10 tokens, in a budget of 100. */
function cut(settings: Partial<ContextConfig> = {}, rows = new MemoryRows()): MemoryRows {
  rows.run(put({ tokenBudget: 100, ...settings }));
  rows.run(append([system()]));
  for (let i = 0; i < 20; i++) rows.run(append([user(), assistant()]));
  return rows;
}

function after(rows: MemoryRows, settings: Partial<ContextConfig>): string {
  rows.run(put(settings));
  rows.run(append([user()]));
  return rows.shown();
}

function seqs(from: number, to: number): string {
  return Array.from({ length: to - from + 1 }, (_, i) => from + i).join();
}

function refills(rows: MemoryRows): string[] {
  const { cuts } = listCuts(rows, 'c', { fromVersion: 0, limit: 1000 }) ?? assert.fail();
  return cuts.flatMap(({ kind, version, fromSeq, toSeq }) =>
    kind === 'refill' ? [`${fromSeq}-${toSeq}@${version}`] : [],
  );
}

it('takes back all that stays below the trigger, once, as a recorded change', () => {
  const rows = cut();
  const before = rows.shown();
  assert.equal(after(rows, { tokenBudget: 1000 }), seqs(1, 42));
  rows.run(append([assistant(), user()]));
  assert.deepEqual([refills(rows), rows.head.window.stableSinceVersion], [['2-37@42'], 42]);
  const past = windowAt(rows, 'c', 41);
  assert.ok(past !== null && !('code' in past));
  assert.equal(namesOf(projectView(rows, 'c', past, WHOLE)), before);
  const returned = explained(rows).messages.map((one) => one.returned_at_version);
  assert.deepEqual(returned.slice(36, 38), [42, undefined]);
});

it('takes back the newest up to the target if not all fit', () => {
  assert.equal(after(cut(), { tokenBudget: 400 }), `1,${seqs(24, 42)}`);
  assert.equal(after(cut(), { tokenBudget: 600 }), seqs(1, 42));
  const limited = cut({ tokenBudget: 10_000, policy: policy({ limit: 7 }) });
  assert.equal(after(limited, { policy: policy({ limit: 28 }) }), `1,${seqs(24, 42)}`);
});

it('follows every setting that leaves space', () => {
  const low = { tokenBudget: 200, triggerRatio: 0.4, policy: policy({ targetRatio: 0.1 }) };
  const changes: Partial<ContextConfig>[] = [
    { triggerRatio: 1 },
    { policy: policy({ targetRatio: 0.3 }) },
    { policy: policy({ targetRatio: 0.1, strategy: 'manual' }) },
  ];
  for (const change of changes) assert.ok(cut(low).run(put(change)).header?.rules?.isRefillDue);
});

it('follows another model, or a change between last_n and summary, only before format 10', () => {
  const lastN = { policy: policy({}) };
  const summary = { policy: policy({ strategy: 'summary' }) };
  const changes = [
    { from: lastN, to: { model: 'gpt-4' } },
    { from: lastN, to: summary },
    { from: summary, to: lastN },
  ];
  for (const { from, to } of changes) {
    for (const format of [9, 10]) {
      const rows = cut(from);
      rows.format = format;
      assert.equal(rows.run(put(to)).header?.rules?.isRefillDue, format === 9);
    }
  }
});

it('reads each message once, however many rounds it takes', () => {
  const rows = created(
    { tokenBudget: 100 },
    Array.from({ length: 300 }, () => user()),
  );
  rows.run(put({ tokenBudget: 10_000 }));
  rows.reads.clear();
  rows.run(append([user()]));
  assert.equal(rows.reads.get('message'), 300);
  assert.equal(rows.head.window.count, 301);
});

it('takes back nothing after lower limits or other metadata', () => {
  const rows = cut();
  after(rows, { tokenBudget: 90 });
  after(rows, { metadataText: Buffer.from('{"a":1}') });
  assert.equal(rows.head.rules?.refilledVersion, 0);
});

it('brings back parts that skip_parts took', () => {
  const rows = new MemoryRows();
  const skipping = policy({ strategy: 'skip_parts', skipKinds: ['tool'] });
  rows.run(put({ tokenBudget: 80, policy: skipping }));
  rows.run(append([user(), assistant(text(), call('a')), tool('a'), user(), assistant()]));
  assert.equal(rows.shown(), '1,2[0],4,5');
  assert.equal(after(rows, { tokenBudget: 1000 }), seqs(1, 6));
});

it('follows a calibration that leaves space for a quarter more', () => {
  for (const [fixed, count] of [
    [139, 0],
    [140, 1],
  ] as const) {
    const rows = created({ tokenBudget: 1000 });
    const turn = (tools: number): void => {
      rows.run(append([user(50), message('assistant', [text()], { each: 50 })]));
      rows.run(usage(rows.head.version, rows.head.window.tokens + tools, tools));
    };
    for (let i = 0; i < 20; i++) turn(fixed);
    for (let i = 0; i < 5; i++) turn(0);
    assert.equal(refills(rows).length, count);
  }
});

it('leaves away what a compaction or a removal took, and brings back a summary', () => {
  const rows = cut({ policy: policy({ pin: false }) });
  rows.run(compact([user()], { keepFromSeq: 40 }));
  for (let i = 0; i < 10; i++) rows.run(append([user()]));
  rows.run(edit(43, null));
  assert.doesNotMatch(rows.shown(), /r0/);
  assert.equal(after(rows, { tokenBudget: 1000 }), `r0,40,41,42,${seqs(44, 52)}`);
});

it('brings back the messages in place of a summary with calls, or from before an erasure', () => {
  for (const erase of [false, true]) {
    const rows = cut({ policy: policy({ pin: false }) });
    rows.run(compact([erase ? user() : assistant(call('a'))], { keepFromSeq: 40 }));
    for (let i = 0; i < 10; i++) rows.run(append([user()]));
    rows.run(edit(43, null, { erase }));
    assert.equal(after(rows, { tokenBudget: 1000 }), `${seqs(1, 42)},${seqs(44, 52)}`);
  }
});

it('looks 2,048 cuts back', () => {
  const cuts = Array.from({ length: 2100 }, () => [user(1)]);
  const rows = created({ policy: policy({ limit: 1 }) }, ...cuts);
  assert.match(after(rows, { policy: policy({ limit: 10_000 }) }), /^54,/);
});

it('ignores a compaction that a rewind took back, and is repeated after a rewind', () => {
  const rows = cut();
  rows.run(append([user()]));
  rows.run(compact([user()]));
  rows.run(append([], { rewindTo: 41 }));
  assert.equal(after(rows, { tokenBudget: 1000 }), `${seqs(1, 41)},43`);
  rows.run(append([user()], { rewindTo: 41 }));
  assert.equal(rows.shown(), `${seqs(1, 41)},44`);
});

it("brings back the question before when the window's only one is removed", () => {
  const rows = created({ tokenBudget: 100 }, [user(40), assistant(), user(40), assistant()]);
  assert.equal(rows.shown(), '3,4');
  rows.run(edit(3, null));
  assert.equal(rows.shown(), '1,2,4');
});

it('works in a fork, up to the last compaction of its source', () => {
  for (const [keepFromSeq, expected] of [
    [0, seqs(1, 52)],
    [38, `r0,${seqs(38, 52)}`],
  ] as const) {
    const rows = cut();
    if (keepFromSeq > 0) rows.run(compact([user()], { keepFromSeq }));
    for (let i = 0; i < 10; i++) rows.run(append([user()]));
    const source = { rows, id: 'c', header: rows.head, config: rows.config('c') ?? assert.fail() };
    const query = { to: 'c', atSeq: null, version: null, fromSeq: 1, metadata: null };
    const command = copyCommand(source, query);
    assert.ok(!('ok' in command));
    const copy = new MemoryRows();
    copy.run(command);
    assert.equal(after(copy, { tokenBudget: 1000 }), expected);
  }
});

it('follows a budget that was raised before the upgrade', () => {
  const rows = Object.assign(new MemoryRows(), { format: 4 });
  assert.equal(after(cut({}, rows), { tokenBudget: 1000 }), `1,${seqs(38, 42)}`);
  rows.format = 5;
  rows.run(append([assistant()]));
  assert.equal(rows.shown(), seqs(1, 43));
});

it('asks for archived messages, and again some time after the archive has failed', () => {
  const [rows, now] = [cut(), 1_700_000_000_000];
  const acks = [{ context: 'c', upto: 41, version: 41, configRevision: 0 }];
  rows.run({ type: 'ack_archived', context: 'c', acks, tailKeep: 10 });
  rows.run(put({ tokenBudget: 1000 }));
  const isRefused = (stampMs: number): boolean => !rows.run(append([user()]), stampMs).reply.ok;
  assert.equal(isRefused(now), true);
  rows.run({ type: 'restore_messages', context: 'c', messages: [], erasedVersion: 0 }, now);
  assert.deepEqual([isRefused(now), rows.shown()], [false, `1,${seqs(32, 42)}`]);
  assert.equal(isRefused(now + 29_999), false);
  assert.equal(isRefused(now + 30_000), true);
});

it('fills no more than the budget under manual', () => {
  const manual = { tokenBudget: 200, policy: policy({ strategy: 'manual' }) };
  assert.equal(after(cut(), manual), `1,${seqs(24, 42)}`);
});

it('brings back the task after a rewind to a window from before the upgrade', () => {
  const rows = Object.assign(new MemoryRows(), { format: 4 });
  rows.run(put({ tokenBudget: 100 }));
  rows.run(append([user()]));
  for (let i = 0; i < 10; i++) rows.run(append([assistant(call(`${i}`)), tool(`${i}`)]));
  assert.doesNotMatch(rows.shown(), /^1,/);
  rows.run(append([user()]));
  rows.format = 5;
  rows.run(append([assistant()]));
  rows.run(append([], { rewindTo: 21 }));
  assert.match(rows.shown(), /^1,/);
});

it('takes messages back once edits have freed enough space', () => {
  const page = (id: number, each: number) => ({
    ...message('tool', [result(`${id}`), text(`${each}`)], { each }),
    idText: Buffer.from(`"${id}"`),
  });
  const rows = created({ tokenBudget: 1000, triggerRatio: 1 }, [user()]);
  for (let id = 1; id <= 4; id++) rows.run(append([assistant(call(`${id}`)), page(id, 150)]));
  assert.equal(rows.shown(), '1,8,9');
  rows.run(append([page(4, 140)], { upsert: true }));
  assert.equal(rows.shown(), '1,8,9');
  rows.run(append([page(1, 10), page(2, 10)], { upsert: true }));
  assert.equal(rows.shown(), seqs(1, 9));
});
