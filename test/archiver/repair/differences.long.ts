/** Which contexts a repair writes again, against the tables of a real Postgres. */
import assert from 'node:assert/strict';
import { beforeEach, test } from 'node:test';
import type { ArchiveNode } from '../../../archiver/backlog.ts';
import { ContextRepair } from '../../../archiver/repair/context-repair.ts';
import { differingContexts } from '../../../archiver/repair/differences.ts';
import type { Command } from '../../../src/contexts/index.ts';
import * as fixture from '../../support/contexts-fixture.ts';
import { KeptLog } from '../../support/archive/memory-archive.ts';
import { memoryNode } from '../../support/archive/memory-positions.ts';
import { openTables } from '../tables.ts';

const { client } = await openTables();
const context = 'c';
let rows = new fixture.MemoryRows();
let nowMs = 1_700_000_000_000;
const node: ArchiveNode = { ...memoryNode(), rowsOf: () => rows };

const say = () => fixture.append([fixture.user()]);
let edits = 0;
const newText = () => fixture.message('user', [fixture.text(`edit ${++edits}`)]);
const edit = (seq: number, change: object = { message: newText() }): Command => {
  const target = { context, seq, idText: new Uint8Array(), ifVersion: -1, model: '' };
  return { type: 'edit', ...target, message: null, erase: false, ...change };
};
const report = (version: number, tokens: number, id = '') => {
  const billing = { id, provider: '', tier: '', passes: [], isAside: false, isNewest: false };
  const details = {
    calibrate: false,
    refused: false,
    model: '',
    step: 0,
    cacheWriteTokens: 0,
    billing,
  };
  return { ...fixture.usage(version, tokens), type: 'model_call', details } as Command;
};

function run(...commands: Command[]): void {
  for (const command of commands)
    assert.equal(fixture.codeOf(rows.run(command, (nowMs += 1000)).reply), 'ok');
}

function acknowledge(): void {
  const { lastSeq: upto, version, configRevision, costKeys, callMarks } = rows.head;
  const end = (costKeys?.end ?? 0) + (callMarks?.corrected ?? 0);
  const acks = [{ context, upto, version, configRevision, calls: { upto: end, end } }];
  run({ type: 'ack_archived', context, acks, tailKeep: 1000 });
}

const rewrite = () =>
  Array.fromAsync(new ContextRepair(client, context, { node, log: new KeptLog() }).run());
const differs = async () => (await differingContexts(client, [context], node)).has(context);

beforeEach(async () => {
  await client.query(
    'TRUNCATE contexts, messages, compactions, model_calls, fastpaca_calls CASCADE',
  );
  rows = new fixture.MemoryRows();
  run(fixture.put(), say(), say(), say(), say(), report(3, 30), report(4, 40, 'call'));
  run(edit(1), edit(2), edit(3, {}), fixture.compact([fixture.user()]), say());
  acknowledge();
  await rewrite();
  assert.equal(await differs(), false);
});

const CHANGES: Record<string, () => Command> = {
  'a message': say,
  'an edit': () => edit(1),
  'a compaction': () => fixture.compact([fixture.user()]),
  'a call': () => report(rows.head.version, 50),
  'a corrected call': () => report(4, 45, 'call'),
  'a setting': () => fixture.put({ tokenBudget: 9000 }),
  'a tombstone': () => fixture.TOMBSTONE,
};

for (const [name, change] of Object.entries(CHANGES)) {
  test(`${name} is left to the flush, until the archive has acknowledged it`, async () => {
    run(change());
    assert.equal(await differs(), false);
    acknowledge();
    assert.equal(await differs(), true);
    await rewrite();
    assert.equal(await differs(), false);
  });
}

for (const loss of [
  'DELETE FROM contexts',
  'DELETE FROM fastpaca_labels',
  'DELETE FROM messages WHERE seq = 2',
  'DELETE FROM compactions',
  'DELETE FROM fastpaca_calls WHERE version = 3',
  'DELETE FROM model_calls WHERE version = 3',
  'UPDATE messages SET edited_at_version = NULL WHERE seq = 1',
  'UPDATE messages SET replaced_at_version = NULL',
]) {
  test(`a context differs after ${loss}, until it is written again`, async () => {
    await client.query(loss);
    assert.equal(await differs(), true);
    await rewrite();
    assert.equal(await differs(), false);
  });
}

test('an erasure is repeated although it has changed no count', async () => {
  run(edit(3, { erase: true }));
  assert.equal(await differs(), true);
});

test('a purge is repeated until nothing of the context is left', async () => {
  run({ type: 'purge', context } as Command);
  assert.equal(await differs(), true);
  await client.query(`UPDATE contexts SET status = 'purged'`);
  assert.equal(await differs(), true);
  await rewrite();
  assert.equal(await differs(), false);
});

test('a context that was never archived is left to the flush', async () => {
  await client.query('DELETE FROM contexts');
  rows = new fixture.MemoryRows();
  run(fixture.put(), say());
  assert.equal(await differs(), false);
});
