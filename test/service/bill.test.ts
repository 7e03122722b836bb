/** Sums of costs when the cluster cannot give all of them, and when calls come between two pages. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { DAY_MS } from '../../src/base/time.ts';
import { COMMAND_FORMAT, encodeHeader, type Command } from '../../src/contexts/index.ts';
import { Bill } from '../../src/service/bill/bill.ts';
import { append, message, put } from '../support/contexts-fixture.ts';
import { madeCall, REFUSED } from '../models/calls/made-call.ts';
import { ROUNDS, SEED } from '../support/seed.ts';
import { ALONE, OneGroup } from './listed-rows.ts';

function open(changes: Partial<ConstructorParameters<typeof Bill>[0]> = {}, rows = new OneGroup()) {
  let index = 0;
  const node = { rows, appliedIndex: () => index };
  const bill = new Bill({ ...ALONE, ...node, prices: new Map(), ...changes });
  const filter = { prefixes: [''], ids: [], terms: [], since: null, until: null };
  const query = {
    by: 'context',
    filter,
    ledgerTenant: '',
    limit: 1,
    consistency: 'linearizable',
  } as const;
  const page = async (cursor: string | null = null) =>
    JSON.parse(`${await bill.page({ ...query, cursor }, () => '')}`);
  const report = (context: string, inputTokens: number): void => {
    const counts = { inputTokens, outputTokens: 0, cachedTokens: 0, toolTokens: 0 };
    rows.create(context);
    rows.run({ type: 'model_call', context, version: 0, ...counts });
    index++;
  };
  /** As a node does: the bill learns of the command's call. */
  const apply = async (command: Command): Promise<void> => {
    const { header, call } = rows.run(command);
    if (header && call) await bill.add({ group: 0, context: command.context, header, call });
  };
  return { rows, page, report, apply };
}

function modelCall(inputTokens: number, { version = 0, model = '', atMs = 0 } = {}): Command {
  const counts = { inputTokens, outputTokens: 1, cachedTokens: 0, toolTokens: 0 };
  const details = { calibrate: true, step: 0, model, cacheWriteTokens: 0, refused: false, atMs };
  return { type: 'model_call', context: 'c', version, ...counts, details };
}

test('a group without a leader or a host is an error', async () => {
  const others = (group: number): boolean => group !== 7;
  const leaderless = { ...ALONE.router, barrier: async (group: number) => others(group) };
  for (const router of [leaderless, { ...ALONE.router, hosts: others }]) {
    await assert.rejects(open({ router }).page(), { code: 'raft_unavailable', message: /group 7/ });
  }
});

test('sums share a scan, and read calls only where there are new ones', async (t) => {
  const { rows, page, report } = open();
  report('a', 20);
  report('b', 10);
  const { mock } = t.mock.method(rows, 'get');
  const contextsRead = async (): Promise<string[]> => {
    mock.resetCalls();
    await Promise.all([page(), page()]);
    return mock.calls.flatMap(({ arguments: [, table, id] }) => (table === 'cost' ? [id] : []));
  };
  assert.deepEqual(await contextsRead(), ['a', 'b']);
  assert.deepEqual(rows.scanned, ['a', 'b']);
  assert.deepEqual(await contextsRead(), []);
  report('b', 30);
  assert.deepEqual(await contextsRead(), ['b', 'b']);
});

test('the first sum reads no call that was added when it was applied', async (t) => {
  const { rows, page, apply } = open();
  rows.create('c');
  for (const tokens of [20, 300, 4000]) await apply(modelCall(tokens));
  const { mock } = t.mock.method(rows, 'get');
  assert.equal((await page()).total.input_tokens, 4320);
  assert.ok(mock.calls.every(({ arguments: [, table] }) => table !== 'cost'));
});

test('added calls sum as read ones do, whatever happens between them', async () => {
  const model = fc.constantFrom('', 'gpt-4o', 'claude-haiku-5-5');
  const details = fc.record({ version: fc.nat(2), model, atMs: fc.nat(3 * DAY_MS) });
  const call = fc.tuple(fc.integer({ min: 1, max: 9000 }), details).map((of) => modelCall(...of));
  const command = fc.oneof(
    { arbitrary: call, weight: 6 },
    fc.nat().map((id): Command => ({
      type: 'model_call',
      context: 'c',
      ...madeCall({ id: `${id}`, result: REFUSED }),
    })),
    model.map((name) => put({ model: name })),
    fc.constantFrom<Command>(append([message('user', [])]), { type: 'clear', context: 'c' }),
  );
  const steps = fc.array(fc.tuple(command, fc.constantFrom('add', 'add', 'sum', 'miss')), {
    size: 'medium',
  });
  const property = fc.asyncProperty(steps, async (all) => {
    const { rows, page, apply } = open();
    rows.create('c');
    for (const [next, how] of all) {
      // A replica misses calls when it gets a snapshot.
      if (how === 'miss') rows.run(next);
      else await apply(next);
      if (how === 'sum') assert.deepEqual(await page(), await open({}, rows).page());
    }
  });
  await fc.assert(property, { seed: SEED, numRuns: 3 * ROUNDS });
});

test('a context that was created again or restored has none of the cached calls', async () => {
  for (const change of [{ createdAt: 1 }, { restored: { incarnation: 1, run: 1 } }]) {
    const [{ rows, page, apply }, other] = [open(), open()];
    for (const each of [rows, other.rows]) each.create('c');
    await Promise.all([apply(modelCall(20)), other.apply(modelCall(300))]);
    for (const [name, row] of other.rows.state.stored) rows.state.stored.set(name, row);
    rows.state.stored.set('header|c|', encodeHeader({ ...rows.state.head, ...change }));
    assert.equal((await page()).total.input_tokens, 300);
  }
});

test('a later page leaves out newer calls', async () => {
  const { page, report } = open();
  report('a', 20);
  report('b', 10);
  const first = await page();
  assert.equal(first.rows[0].key, 'a');
  report('b', 30);
  const second = await page(first.next_cursor);
  assert.deepEqual([second.rows[0].key, second.total], ['b', first.total]);
  assert.equal((await page()).total.input_tokens, 60);
});

test('a call from before an upgrade sums the same on a node that has cached it', async () => {
  const { rows, page, apply } = open();
  rows.state.format = 4;
  rows.run(put({ model: 'gpt-4o' }));
  const counts = { inputTokens: 9000, outputTokens: 0, cachedTokens: 0, toolTokens: 0 };
  await apply({ type: 'model_call', context: 'c', version: 0, ...counts });
  rows.state.format = COMMAND_FORMAT;
  await apply(put({ model: 'gpt-4o-mini' }));
  assert.deepEqual(await page(), await open({}, rows).page());
});
