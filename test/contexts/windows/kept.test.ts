/** Cuts and reads of any conversation keep its open calls and its directives in force. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { COMMAND_FORMAT, type NewMessage, type Policy } from '../../../src/contexts/index.ts';
import { findPinned } from '../../../src/contexts/window/first-messages.ts';
import { RowSource } from '../../../src/contexts/window/window-items.ts';
import {
  append,
  assistant,
  call,
  codeOf,
  compact,
  created,
  message,
  policy,
  result,
  user,
  type MemoryRows,
  type Part,
} from '../../support/contexts-fixture.ts';
import { checkSums } from '../models/edits.ts';

const start = (change: Partial<Policy> = {}) =>
  created({ tokenBudget: 2000, triggerRatio: 1, policy: policy(change) }, [user()]);
const running = (id: string): Part => ({ ...result(id), status: 'running' });
const results = (...parts: Part[]) => message('user', parts);
const update = (fields: object) => assistant({ type: 'configuration_update', ...fields });
const record = (type: string, fields = {}) => results({ type, part_kind: type, ...fields });
const bedrockRemoval = (name: string) => ({ toolRemoval: { tool: { name } } }) as never;
const seqsOf = (rows: MemoryRows, budget: number | null = null) =>
  rows.window(budget).elements.map(({ seq }) => seq);

function add(rows: MemoryRows, ...messages: NewMessage[]): void {
  for (const each of messages) rows.run(append([each]));
  checkSums(rows, 'after an append');
}

function startInFormat11(): MemoryRows {
  const rows = created({ tokenBudget: 2000, triggerRatio: 1, policy: policy() });
  rows.format = 11;
  add(rows, user());
  return rows;
}

function chat(rows: MemoryRows): void {
  for (let turn = 0; turn < 12; turn++) add(rows, user(400), assistant());
}

for (const strategy of ['last_n', 'skip_parts'] as const) {
  test(`${strategy} keeps a running call until its outcome, and no longer`, () => {
    const rows = start({ strategy });
    add(rows, assistant(call('slow')), results(running('slow')), assistant());
    chat(rows);
    for (const budget of [null, 500]) assert.deepEqual(seqsOf(rows, budget).slice(0, 2), [2, 3]);
    add(rows, results(result('slow')));
    assert.deepEqual([seqsOf(rows, 500)[0], seqsOf(rows, 500).at(-1)], [2, rows.head.lastSeq]);
    chat(rows);
    assert.ok(seqsOf(rows).every((seq) => seq > 29));
  });
}

test('an asynchronous call stays without a result, and an ordinary one leaves', () => {
  const rows = start();
  add(rows, assistant({ ...call('slow'), async: true }), user(), assistant(call('forgotten')));
  chat(rows);
  assert.deepEqual(
    seqsOf(rows).filter((seq) => seq <= 4),
    [2],
  );
  add(rows, results(result('forgotten')));
  assert.equal(seqsOf(rows).at(-1), rows.head.lastSeq, 'a result outlasts its call');
});

test('background calls that overlap do not prevent cuts', () => {
  const rows = start();
  for (let step = 1; step <= 40; step++) {
    const parts = [running(`${step}`), ...(step > 1 ? [result(`${step - 1}`)] : [])];
    add(rows, assistant(call(`${step}`)), message('user', parts, { each: 150 }));
    assert.ok(rows.head.window.tokens <= 2000, `step ${step}`);
  }
});

test('only a later value of the same setting replaces a directive', () => {
  const rows = start();
  const removal = (name: string) => update({ tools: { remove: [{ name }] } });
  const effort = (level: string) => update({ reasoning: { effort: level } });
  const lasting = [
    removal('refund'),
    removal('search'),
    update({ novel: 1 }),
    update({ novel: 2 }),
    record('capability-load-delta', { unloaded: ['refunds'] }),
    record('tool-availability-delta', { tools_removed: ['refund'] }),
    message('system', [bedrockRemoval('refund')]),
    message('system', [bedrockRemoval('search')]),
  ];
  add(rows, effort('low'), ...lasting, effort('high'));
  chat(rows);
  const early = seqsOf(rows, 600).filter((seq) => seq <= 13);
  assert.deepEqual(early, [3, 4, 5, 6, 7, 8, 9, 10, 11]);
});

const ROWS = Array.from({ length: 20_000 }, (_, id) => ({ id, status: 'running' }));

/** The length of the longest text that `work` parses. */
function longestParsed({ mock }: TestContext, work: () => void): number {
  const parse = mock.method(JSON, 'parse').mock;
  work();
  parse.restore();
  return Math.max(0, ...parse.calls.map(({ arguments: [json] }) => json.length));
}

test('no output is parsed to tell whether its call is open', (t) => {
  const rows = start();
  const response = { id: 'gemini', response: { ROWS }, willContinue: true };
  const longest = longestParsed(t, () => {
    add(rows, assistant(call('done')), results({ ...result('done'), output: ROWS }));
    add(rows, assistant(call('slow')), results({ ...running('slow'), output: ROWS }));
    add(rows, assistant({ functionCall: { id: 'gemini' } } as never));
    add(rows, results({ functionResponse: response } as never));
    chat(rows);
  });
  assert.ok(longest < 1000, `${longest} characters`);
  assert.deepEqual(seqsOf(rows).slice(0, 4), [4, 5, 6, 7]);
});

test('the guess about outputs parses only the ends of a long text', (t) => {
  const rows = start();
  const long = `Observation: ${'語\n\\'.repeat(100_000)}`;
  for (const text of [long, `${long}\nNew task:\nGo on.`, `${long}.`])
    add(rows, assistant(), results({ type: 'text', text }, { type: 'data-rows', data: ROWS }));
  const { head } = rows;
  const rules = { keepsTasks: true, hasTaskOrder: true, hasKept: true };
  const input = { ...head, ...rules, policy: policy({ pinsFirstMessages: true }), budget: 2000 };
  const longest = longestParsed(t, () => {
    const { outputs } = findPinned(new RowSource(rows, 'c'), { ...input, cost: head });
    assert.deepEqual(outputs, new Set([3, 7]));
  });
  assert.ok(longest < 40_000, `${longest} characters`);
});

const withdrawal = (name: string) => record('tool-availability-delta', { tools_removed: [name] });

test('the first write after an upgrade protects the directives of command format 11', () => {
  const older = startInFormat11();
  add(older, assistant(), withdrawal('refund'), withdrawal('search'), assistant());
  older.format = COMMAND_FORMAT;
  add(older, user(400));
  assert.deepEqual(seqsOf(older, 420), [3, 4, 6]);
  chat(older);
  assert.deepEqual(seqsOf(older).slice(0, 2), [3, 4]);
});

test('an edit that makes a directive protects it', () => {
  const rows = start();
  add(rows, assistant(), { ...user(), idText: Buffer.from('"a"') }, assistant());
  rows.run(append([{ ...withdrawal('refund'), idText: Buffer.from('"a"') }], { upsert: true }));
  chat(rows);
  assert.equal(seqsOf(rows)[0], 3);
});

test('a cut keeps all directives, and refuses one too many', () => {
  const rows = start({ limit: 10_000 });
  const many = Array.from({ length: 600 }, (_, i) => ({ ...withdrawal(`${i}`), tokens: 1 }));
  rows.run(append(many));
  chat(rows);
  assert.deepEqual(seqsOf(rows).slice(0, 2), [2, 3]);
  const { reply } = rows.run(append([{ ...withdrawal('more'), tokens: 2000 }]));
  assert.equal(codeOf(reply), 'too_many_directives');
});

test('cuts keep the directives of a replacement until a later one replaces them', () => {
  const rows = start({ pin: false });
  const effort = (level: string) => update({ reasoning: { effort: level } });
  rows.run(compact([user(300), withdrawal('refund'), effort('low'), assistant()]));
  chat(rows);
  for (const budget of [null, 500]) assert.match(rows.shown(budget), /^r1,r2,\d/);
  add(rows, effort('high'));
  chat(rows);
  assert.match(rows.shown(), /^r1,\d/);
});

test('the search for directives reads no other message', () => {
  const rows = created({ tokenBudget: 100_000, policy: policy({ strategy: 'manual' }) });
  add(rows, user(), withdrawal('refund'));
  for (let step = 0; step < 200; step++)
    rows.run(append([assistant(call(`${step}`)), results(result(`${step}`))]));
  add(rows, assistant(), user());
  rows.reads.clear();
  assert.equal(seqsOf(rows, 50)[0], 2);
  assert.ok((rows.reads.get('message') ?? 0) < 100, `${rows.reads.get('message')} rows`);
});

test('very large directives stay without being parsed', (t) => {
  const rows = start();
  const tools = Array.from({ length: 15 }, () => ROWS);
  const longest = longestParsed(t, () => {
    for (let copy = 0; copy < 3; copy++) add(rows, assistant({ type: 'additional_tools', tools }));
    chat(rows);
  });
  assert.ok(longest < 1000, `${longest} characters`);
  assert.deepEqual(seqsOf(rows).slice(0, 2), [2, 4]);
});

test('mask spares the results that the model has not seen', () => {
  const savings = { cache: null, resultTokensMax: 0, mask: true, keepTools: [] };
  const rows = start({ strategy: 'skip_parts', skipKinds: ['tool'], savings });
  const page = (id: string, each: number) =>
    message('user', [{ ...result(id), output: 'page' }], { each });
  add(rows, withdrawal('refund'), assistant(call('seen')), page('seen', 1500));
  add(rows, assistant(call('new')));
  rows.run(append([page('new', 600), user()]));
  const masked = rows.window().elements.filter(({ shrunk }) => shrunk?.length);
  assert.deepEqual([masked.map(({ seq }) => seq), seqsOf(rows).slice(-2)], [[4], [6, 7]]);
});

test('an approval is no answer, so the messages before it are still unanswered', () => {
  const rows = start();
  const approval = assistant({ type: 'mcp_approval_response', approve: true });
  rows.run(append([assistant(), user(), approval, user()]));
  const { head } = rows;
  const input = { ...head, keepsTasks: true, hasKept: true, policy: policy(), budget: 2000 };
  assert.deepEqual(findPinned(new RowSource(rows, 'c'), { ...input, cost: head }).kept, [3, 4, 5]);
});

test('a kept question whose answer was cut is not unanswered', () => {
  const rows = start();
  rows.run(append([assistant(), user(), assistant(), user()]));
  const window = { ...rows.head.window, pinned: [1, 3], firstSeq: 5 };
  const input = { ...rows.head, window, keepsTasks: true, hasKept: true, policy: policy() };
  const found = findPinned(new RowSource(rows, 'c'), { ...input, budget: 2000, cost: rows.head });
  assert.deepEqual(found.kept, [5]);
});

test('command format 11 keeps the released rule', () => {
  const rows = startInFormat11();
  add(rows, assistant(call('slow')), results(running('slow')));
  chat(rows);
  assert.deepEqual([rows.head.keptSince, seqsOf(rows).includes(2)], [undefined, false]);
});
