/** Whether an erasure is complete, by what this node knows of the cluster's archive. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ArchiveControl } from '../../src/jobs/archive-control.ts';

type Options = ConstructorParameters<typeof ArchiveControl>[0];

interface Situation {
  /** Null: the archive is off on this node. */
  readonly archive?: { erase(): Promise<boolean> } | null;
  readonly hasRecord?: boolean;
  readonly hasQuorum?: boolean;
}

function isErased({ archive = null, hasRecord = false, hasQuorum = true }: Situation) {
  const record = hasRecord ? { runs: [], confirmed: null } : null;
  const cluster = { catchUp: async () => hasQuorum, record: () => record };
  const peers = { answerWith: () => undefined };
  const options = { self: 'a', archive, cluster, peers } as unknown as Options;
  return new ArchiveControl(options).erase(0, []);
}

test('an erasure is complete only if the archive has erased, or the cluster has none', async () => {
  assert.equal(await isErased({ archive: { erase: async () => true } }), true);
  assert.equal(await isErased({ archive: { erase: async () => false } }), false);
  assert.equal(await isErased({}), true);
  assert.equal(await isErased({ hasRecord: true }), false);
  assert.equal(await isErased({ hasQuorum: false }), false);
});
