/** The conditions of one write to the archive: before it runs, and before the nodes rely on it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GroupWriter, type WriterParts } from '../../../archiver/positions/group-writer.ts';
import { StaleProof } from '../../../archiver/positions/ports.ts';
import { PostgresStore, type StoreOptions } from '../../../archiver/positions/store.ts';
import { Writers, type WritersOptions } from '../../../archiver/positions/writers.ts';
import {
  archiveErasure,
  archiveState,
  decodeCommand,
} from '../../../src/contexts/records/index.ts';
import { MemoryRows } from '../../support/contexts-fixture.ts';

const PROOF = { owner: 'cluster', cluster: { runs: ['run'], step: 3 }, moves: [] };

/** `rowCount`: the rows that the proof finds. */
function transact(rowCount: number) {
  const statements: string[] = [];
  const client = {
    async query(sql: string) {
      statements.push(sql.trim().split(' ')[0] ?? '');
      return { rowCount };
    },
  };
  const use = (work: (given: typeof client) => unknown) => work(client);
  const pools = { writes: { use, connector: { statementMs: 1000 } }, renew: () => undefined };
  const store = new PostgresStore({ pools } as unknown as StoreOptions);
  return { statements, done: store.transact(PROOF, (proved) => proved.query('INSERT')) };
}

test('a transaction writes only after its proof has held', async () => {
  const proved = transact(1);
  await proved.done;
  assert.deepEqual(proved.statements, ['BEGIN', 'INSERT', 'COMMIT']);
  const stale = transact(0);
  await assert.rejects(stale.done, StaleProof);
  assert.deepEqual(stale.statements, ['BEGIN', 'ROLLBACK']);
});

test('a write is settled only once its leader has seen it in Postgres after the grace', () => {
  const isSettled = ({ settledBefore = 101, isSeen = true, term = 2 }): boolean => {
    const parts = {
      node: { termLed: () => term },
      cluster: { now: () => 100 },
      watch: { settledBefore, hasSeen: () => isSeen },
    } as unknown as WriterParts;
    const position = { term: 2, count: 1 };
    const writer = new GroupWriter(parts, { group: 0, term: 2, position, repair: null });
    return writer.isSettled(writer.written());
  };
  assert.equal(isSettled({}), true);
  assert.equal(isSettled({ settledBefore: 100 }), false);
  assert.equal(isSettled({ isSeen: false }), false);
  assert.equal(isSettled({ term: 3 }), false);
});

test('an idle group drops its journal an hour after the grace, and then proposes nothing', async () => {
  const hourMs = 3_600_000;
  const writtenAt = 10 * hourMs;
  const rows = new MemoryRows();
  let proposals = 0;
  const propose = async (_group: number, bytes: Uint8Array): Promise<boolean> => {
    proposals++;
    return rows.run(decodeCommand(bytes) ?? assert.fail(), writtenAt).reply.ok;
  };
  const positions = { groups: [{ term: 1, count: 1, repair: null }] };
  const watch = {
    mayWrite: true,
    settledBefore: 0,
    subscribe: () => undefined,
    observe: async () => ({ verdict: 'current', positions }),
  };
  const group = { termLed: () => 1, groupRows: () => rows, catchUp: async () => true, propose };
  const node = { ...group, groups: () => [0], tailKeep: 1 };
  const parts = { node, watch };
  const writers = new Writers(parts as unknown as WritersOptions<never>);
  const passAfter = async (ms: number) => {
    watch.settledBefore = writtenAt + ms;
    await writers.dropIdleJournals();
    const { firstKey, endKey } = archiveState(rows);
    return { entries: endKey - firstKey, proposals };
  };
  await writers.open();
  await writers.of(0)?.acknowledge({ erasures: [archiveErasure('words')] });
  assert.deepEqual(await passAfter(hourMs / 2), { entries: 1, proposals: 1 });
  assert.deepEqual(await passAfter(hourMs + 1), { entries: 0, proposals: 2 });
  assert.deepEqual(await passAfter(3 * hourMs), { entries: 0, proposals: 2 });
});
