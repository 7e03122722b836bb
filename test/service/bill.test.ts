/** Sums of costs when the cluster cannot give all of them, and when calls come between two pages. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { COMMAND_FORMAT } from '../../src/contexts/index.ts';
import { Bill } from '../../src/service/bill/bill.ts';
import { ALONE, OneGroup } from './listed-rows.ts';

function open(changes: Partial<ConstructorParameters<typeof Bill>[0]> = {}) {
  const rows = new OneGroup();
  let index = 0;
  const node = { rows, commandFormat: () => COMMAND_FORMAT, appliedIndex: () => index };
  const bill = new Bill({ ...ALONE, ...node, prices: new Map(), ...changes });
  const filter = { prefixes: [''], ids: [], terms: [], since: null, until: null };
  const query = { by: 'context', filter, limit: 1, consistency: 'linearizable' } as const;
  const page = async (cursor: string | null = null) =>
    JSON.parse(`${await bill.page({ ...query, cursor }, () => '')}`);
  const report = (context: string, inputTokens: number): void => {
    const counts = { inputTokens, outputTokens: 0, cachedTokens: 0, toolTokens: 0 };
    rows.create(context);
    rows.run({ type: 'model_call', context, version: 0, ...counts });
    index++;
  };
  return { rows, page, report };
}

test('a group without a leader or a host, and an older node, are errors', async () => {
  const others = (group: number): boolean => group !== 7;
  const leaderless = { ...ALONE.router, barrier: async (group: number) => others(group) };
  for (const router of [leaderless, { ...ALONE.router, hosts: others }]) {
    await assert.rejects(open({ router }).page(), { code: 'raft_unavailable', message: /group 7/ });
  }
  await assert.rejects(open({ commandFormat: () => 4 }).page(), /Finish the upgrade/);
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
