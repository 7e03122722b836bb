/** Reported model calls in the state machine: causes of misses, repeated and late reports. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unarchivedCalls } from '../../archiver/model-calls.ts';
import { CALL_FORMAT, LATER_CALLS_MAX, listCosts, type Command } from '../../src/contexts/index.ts';
import {
  append,
  codeOf,
  compact,
  MemoryRows,
  policy,
  put,
  usage,
  user,
} from '../support/contexts-fixture.ts';
import { readReport } from '../../src/prices/index.ts';
import { edit } from './models/edits.ts';

const NOW = 1_700_000_000_000;
const CLEAR: Command = { type: 'clear', context: 'c' };
const SHORTER = { ...user(900), tokensGiven: true };
const ASK = append([user(1000)]);
/** Turns a window of four messages into one of the newest two. */
const CUT = [put({ tokenBudget: 4500, triggerRatio: 1 }), ASK];

class Chat extends MemoryRows {
  /** Four messages of 1,000 tokens. */
  static start(): Chat {
    const chat = new Chat();
    chat.runAll([put({ tokenBudget: 100_000 }), ASK, ASK, ASK, ASK]);
    return chat;
  }

  override get(...key: Parameters<MemoryRows['get']>): Uint8Array | undefined {
    const row = super.get(...key);
    if (key[0] === 'cost' || key[0] === 'cut') assert.ok(row, `negative lookup of ${key.join()}`);
    return row;
  }

  runAll(commands: readonly Command[]): void {
    for (const command of commands) assert.equal(codeOf(this.run(command).reply), 'ok');
  }

  /** The report of a call with the present window. */
  call(cachedTokens: number, outputTokens = 0): Command {
    const inputTokens = Math.max(1, this.window().countedTokens);
    const tokens = { inputTokens, cachedTokens, outputTokens, toolTokens: 0 };
    return { type: 'model_call', context: 'c', version: this.head.version, ...tokens };
  }

  costs(from = { version: 0, skip: 0 }, limit = 1000) {
    return listCosts(this, 'c', { ...from, limit });
  }
}

const MANUAL = put({ tokenBudget: 4500, policy: policy({ strategy: 'manual' }) });
const REWIND = append([user(500)], { rewindTo: 2 });
/** Name, commands between two calls, cached tokens of the second, its cause and extra tokens. */
const MISSES = [
  ['growth', [ASK], 4000, null, 0],
  ['a hit that ends at a block', [ASK], 3968, null, 0],
  ['a miss of an unchanged window', [ASK], 0, 'expired', 4000],
  ['a cut', CUT, 0, 'cut', 1000],
  ['a window over its budget', [MANUAL, ASK], 0, 'cut', 3000],
  ['a summary', [ASK, compact([user(300)]), ASK], 0, 'compact', 300],
  ['a cut and a summary', [...CUT, compact([user(300)]), ASK], 0, 'compact', 300],
  ['an edit', [edit(2, SHORTER), ASK], 1000, 'edit', 2900],
  ['an edit of an unsent message', [ASK, edit(5, SHORTER)], 0, 'expired', 4000],
  ['an edit and a cut', [edit(2, SHORTER), ...CUT], 0, 'cut', 1000],
  ['a rewind to a cached prefix', [ASK, REWIND], 2000, null, 0],
  ['a rewind to an uncached prefix', [ASK, REWIND], 0, 'edit', 2000],
] as const;

for (const [name, commands, cached, cause, extraTokens] of MISSES) {
  test(`${name} has the cause ${cause}`, () => {
    const chat = Chat.start();
    chat.runAll([chat.call(0), ...commands]);
    chat.run(chat.call(cached));
    const misses = chat.costs().calls.map(({ miss }) => miss);
    assert.deepEqual(misses, [
      { cause: 'first', extraTokens: 0 },
      { cause, extraTokens },
    ]);
  });
}

test("a cut is not the cause after the lifetime of the policy's cache", () => {
  const cache = { name: '', write: 2, read: 0.1, ttlSeconds: 3600, stepTokens: 0 };
  const savings = { cache, resultTokensMax: 0, mask: false, keepTools: [] };
  const causes = [3600, 3601].map((seconds) => {
    const chat = Chat.start();
    chat.runAll([put({ policy: policy({ savings }) }), chat.call(0), ...CUT]);
    chat.run(chat.call(0), NOW + seconds * 1000);
    return chat.costs().calls[1]?.miss.cause;
  });
  assert.deepEqual(causes, ['cut', 'expired']);
});

test('late and repeated reports give the calls and sums of reports in order', () => {
  const [expected, ...others] = ['0123', '3210', '0312', '20213300'].map((order) => {
    const chat = Chat.start();
    const reports = [[], [edit(2, SHORTER)], CUT, [ASK]].map((commands) => {
      chat.runAll(commands);
      return chat.call(1000, 7);
    });
    chat.runAll([...order].flatMap((i) => reports[Number(i)] ?? []));
    return chat.costs();
  });
  assert.deepEqual(expected?.total, {
    calls: 4,
    input: 12_900,
    cached: 4000,
    output: 28,
    extra: 3900,
  });
  for (const costs of others) assert.deepEqual(costs, expected);
});

test('a late report keeps cursors valid, and moves a bounded number of rows', () => {
  const chat = Chat.start();
  const [late, tooLate] = [chat.call(0), chat.call(1)];
  chat.run(ASK);
  for (let i = 0; i < LATER_CALLS_MAX; i++) chat.run(chat.call(0, i));
  const { next } = chat.costs(undefined, 3);
  chat.runAll([late, chat.call(1), tooLate]);
  const { calls, total } = chat.costs(next ?? assert.fail('no next page'));
  assert.equal(calls[0]?.call.usage.outputTokens, 3);
  assert.equal(total.calls, LATER_CALLS_MAX + 2);
});

test('the command of earlier formats stores no call', () => {
  const chat = Chat.start();
  assert.deepEqual(
    chat.run(usage(4, 4000)).writes.map(({ table }) => table),
    ['header'],
  );
  assert.equal(chat.head.costKeys, undefined);
});

test('clear forgets calls for good, and its erasure spares later ones', () => {
  const chat = Chat.start();
  // From CALL_FORMAT on, a clear deletes these rows at once (test/service/bill/ledger.long.ts).
  chat.format = CALL_FORMAT - 1;
  const report = chat.call(0);
  chat.runAll([report, CLEAR, report]);
  assert.equal(chat.costs().total.calls, 0);
  chat.runAll([chat.call(0), CLEAR, ASK]);
  chat.run(chat.call(0));
  const value = new Uint8Array();
  const rows = [0, 1, 2, 3, 4, 5].map((key) => ({ table: 'cost' as const, key, value }));
  const { writes } = chat.run({ type: 'erase_rows', context: 'c', rows });
  assert.deepEqual(
    writes.map(({ key }) => key),
    [0, 1, 2, 3, ''],
  );
  assert.equal(chat.costs().total.input, 1000);
});

async function named(id: string, version: number, input?: number): Promise<Command> {
  const counts = input === undefined ? {} : { input_tokens: input, cached_tokens: version };
  const report = await readReport({ id, version, calibrate: false, ...counts });
  return { type: 'model_call', context: 'c', ...report };
}

test('partial, repeated and late reports end as the final ones alone would', async () => {
  const finals = await Promise.all([1, 2, 3, 4].map((n) => named(`call-${n}`, n, n * 1000)));
  const partial = await Promise.all(
    [1, 2, 3, 4].flatMap((n) => [named(`call-${n}`, n), named(`call-${n}`, n, n * 500)]),
  );
  const unknown = await named('stopped', 2);
  const all = [...finals, ...partial];
  const outcomeOf = (commands: readonly Command[]) => {
    const chat = Chat.start();
    chat.runAll([unknown, ...commands]);
    const { calls, ...sums } = chat.costs();
    return { calls: calls.map(({ call, miss }) => [call.usage, miss]), sums };
  };
  // Each stride visits all reports, as 13 is prime.
  for (let stride = 1; stride < 13; stride++) {
    const order = Array.from({ length: 26 }, (_, i) => all[(i * stride) % 13] ?? []).flat();
    assert.deepEqual(outcomeOf(order), outcomeOf(finals), `stride ${stride}`);
  }
});

test('an id is known after any number of calls, and its repeat writes nothing', async () => {
  const chat = Chat.start();
  for (let i = 0; i < 2 * LATER_CALLS_MAX; i++) chat.run(await named(`call-${i}`, 4, 100));
  assert.deepEqual(chat.run(await named('call-0', 4, 100)).writes, []);
  assert.equal(chat.costs().total.calls, 2 * LATER_CALLS_MAX);
});

test('the erasure after a clear takes the ids of its calls, and spares later ones', async () => {
  const chat = Chat.start();
  chat.runAll([await named('old', 4), await named('again', 4), CLEAR]);
  chat.run(await named('again', chat.head.version));
  const value = new Uint8Array();
  const rows = ['old', 'again'].map((key) => ({ table: 'callId' as const, key, value }));
  const { writes } = chat.run({ type: 'erase_rows', context: 'c', rows });
  assert.deepEqual(
    writes.map(({ key }) => key),
    ['old', ''],
  );
});

test('an acknowledgement from before a correction leaves the call to be archived', async () => {
  const chat = Chat.start();
  chat.run(await named('a', 4));
  const acknowledge = (calls = unarchivedCalls(chat, 'c')?.ack ?? assert.fail()): void => {
    const acks = [{ context: 'c', upto: 0, version: 0, configRevision: 0, calls }];
    chat.run({ type: 'ack_archived', context: 'c', acks, tailKeep: 0 });
  };
  const early = unarchivedCalls(chat, 'c')?.ack;
  chat.run(await named('a', 4, 100));
  acknowledge(early);
  assert.equal(unarchivedCalls(chat, 'c')?.rows[0]?.usage.inputTokens, 100);
  acknowledge();
  assert.equal(unarchivedCalls(chat, 'c'), undefined);
});
