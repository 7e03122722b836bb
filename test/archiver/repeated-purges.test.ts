/** The check of the archive that follows a repeated purge, when it is interrupted. */
import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import type { Client } from 'pg';
import type { RepairOptions } from '../../archiver/repair/context-repair.ts';
import { Repair } from '../../archiver/repair/repair.ts';
import { created } from '../support/contexts-fixture.ts';

function afterRepeatedPurge() {
  const rows = created();
  rows.run({ type: 'purge', context: 'c' });
  const state = { isHosted: true, hasRemains: true, takesRequests: true };
  const node = {
    groupOf: () => 0,
    hosts: () => state.isHosted,
    rowsOf: () => (state.isHosted ? rows : assert.fail('the group is not on this node')),
  };
  const reader = {
    resumeIndexCleaning: async () => undefined,
    requestIndexCleaning: mock.fn(async () => ({ ok: state.takesRequests })),
    erase: async () => {
      state.hasRemains = false;
      return { ok: true };
    },
  };
  const client = { query: async () => ({ rows: state.hasRemains ? [{}] : [] }) };
  const repair = new Repair({ node, reader } as unknown as RepairOptions);
  repair.checkPurged('c');
  return { state, reader, step: () => repair.step(client as unknown as Client) };
}

test('a check ends if its group has left the node', async () => {
  const { state, step } = afterRepeatedPurge();
  state.isHosted = false;
  await assert.doesNotReject(step);
});

test('a failed request to rebuild the index is repeated, although the rows are gone', async () => {
  const { state, reader, step } = afterRepeatedPurge();
  state.takesRequests = false;
  await assert.rejects(step);
  state.takesRequests = true;
  await step();
  assert.equal(reader.requestIndexCleaning.mock.callCount(), 2);
});
