/** The states of `fastpaca archive status` against what is true in the simulation (model/). */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ArchiveState } from '../../../archiver/index.ts';
import { ROUNDS, SEED } from '../../support/seed.ts';
import { GRACE_MS, ModelCluster } from '../model/cluster.ts';
import { Database } from '../model/postgres.ts';

const LOOKS = 20;
const LOOK_MS = 1000;
/** By then a client has written, and a flush has been tried. */
const NOTICED_AT_LOOK = 10;

interface Mishap {
  readonly name: string;
  readonly begin: (cluster: ModelCluster) => unknown;
  /** The state that some node must keep reporting; null if archiving goes on. */
  readonly shown: ArchiveState | null;
  /** Further states that are true meanwhile. A node may take a moment to leave `ok`. */
  readonly alsoTrue: readonly ArchiveState[];
}

const MISHAPS: readonly Mishap[] = [
  { name: 'nothing', begin: () => undefined, shown: null, alsoTrue: [] },
  {
    name: 'an outage',
    begin: ({ database }) => (database.isDown = true),
    shown: 'unreachable',
    alsoTrue: [],
  },
  {
    name: 'a standby',
    begin: ({ database }) => (database.isReadOnly = true),
    shown: 'unreachable',
    alsoTrue: [],
  },
  {
    name: 'a lock',
    begin: ({ database }) => (database.isLocked = true),
    shown: 'failing',
    alsoTrue: [],
  },
  {
    name: 'a short rollback',
    begin: ({ database, scheduler }) => database.rollBack(scheduler.now - GRACE_MS / 2),
    shown: null,
    alsoTrue: ['repairing'],
  },
  {
    name: 'lost rows',
    begin: (cluster) => Array.from({ length: 5 }, () => cluster.loseRow()),
    shown: null,
    alsoTrue: ['repairing'],
  },
  {
    name: 'a node on a logical replica',
    begin: (cluster) => (cluster.astray = { node: 0, database: cluster.database.subscribe() }),
    shown: 'differs',
    alsoTrue: [],
  },
  {
    name: 'a node on an empty database',
    begin: (cluster) => (cluster.astray = { node: 0, database: new Database() }),
    shown: 'differs',
    alsoTrue: ['empty'],
  },
];

test('each state is true, and ok is reported only while archiving works', async () => {
  for (let seed = SEED; seed < SEED + ROUNDS; seed++) {
    for (const { name, begin, shown, alsoTrue } of MISHAPS) {
      const where = `${name}, seed ${seed}`;
      const cluster = await ModelCluster.start(seed);
      await cluster.play(3 * GRACE_MS, () => undefined);
      begin(cluster);
      const truths = new Set([shown, ...alsoTrue]);
      // Each look reads the database, which shows this state at once.
      if (shown !== 'unreachable') truths.add('ok');
      for (let look = 0; look < LOOKS; look++) {
        await cluster.play(LOOK_MS, () => undefined);
        const states = await cluster.status();
        for (const state of states) assert.ok(truths.has(state), `${state} after ${where}`);
        if (shown !== null && look >= NOTICED_AT_LOOK)
          assert.ok(states.includes(shown), `${states} after ${where}`);
      }
      assert.deepEqual(await cluster.heal(), [], where);
      await cluster.play(2 * GRACE_MS, () => undefined);
      assert.deepEqual(await cluster.status(), ['ok', 'ok', 'ok'], where);
    }
  }
});
