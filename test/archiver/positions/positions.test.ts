/**
 * The protocol of positions in a seeded simulation (model/): clients write, and nodes flush, trim,
 * cool and erase, while Postgres rolls back, loses rows, forks or vanishes, and nodes crash between
 * any two steps.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ROUNDS, SEED } from '../../support/seed.ts';
import { GRACE_MS, ModelCluster, type Mutation } from '../model/cluster.ts';
import { Database } from '../model/postgres.ts';
import { Scheduler } from '../model/scheduler.ts';

const PLAY_MS = 40_000;
const seeds = (count: number): number[] =>
  Array.from({ length: count * ROUNDS }, (_, i) => 1000 * SEED + i);

/** Now and then Postgres loses less than the grace. Returns all that was ever lost or stays wrong. */
async function playShortRollbacks(seed: number, mutation?: Mutation) {
  const cluster = await ModelCluster.start(seed, mutation);
  const { scheduler, database, clients } = cluster;
  const losses: string[] = [];
  await cluster.play(PLAY_MS, () => {
    cluster.shake();
    if (!scheduler.chance(0.002)) return;
    database.rollBack(scheduler.now - scheduler.below(GRACE_MS));
    losses.push(...clients.losses(database.tables));
  });
  return { cluster, violations: [...losses, ...(await cluster.heal())] };
}

test('no crash alone raises an alarm', async () => {
  for (const seed of seeds(2)) {
    const cluster = await ModelCluster.start(seed);
    await cluster.play(PLAY_MS, () => cluster.shake());
    assert.deepEqual(await cluster.heal(), [], `seed ${seed}`);
    assert.deepEqual([...cluster.alarms, cluster.counts.rollbacks], [0], `seed ${seed}`);
  }
});

test('no rollback within the grace loses or revives anything, or needs an operator', async () => {
  const played = { rollbacks: 0, cold: 0, trimmed: 0 };
  for (const seed of seeds(8)) {
    const { cluster, violations } = await playShortRollbacks(seed);
    assert.deepEqual([...violations, ...cluster.alarms], [], `seed ${seed}`);
    for (const what of ['rollbacks', 'cold', 'trimmed'] as const)
      played[what] += cluster.counts[what];
  }
  for (const [what, count] of Object.entries(played)) assert.ok(count >= 5, `${count} ${what}`);
});

test('a longer rollback is repaired if the nodes have all that it lacks, and reported if not', async () => {
  const outcomes = new Set<string>();
  for (const seed of seeds(5)) {
    const cluster = await ModelCluster.start(seed);
    const { scheduler, database, clients } = cluster;
    await cluster.play(PLAY_MS / 2, () => cluster.shake());
    database.rollBack(scheduler.now - GRACE_MS - scheduler.below(2 * GRACE_MS));
    const isLost = clients.losses(database.tables).length > 0;
    const differences = await cluster.heal(() => cluster.faults.length === 3);
    const outcome = cluster.faults.join() || differences.join() || 'repaired';
    outcomes.add(outcome);
    assert.match(
      outcome,
      isLost ? /^behind,behind,behind$/ : /^repaired$|^behind,/,
      `seed ${seed}`,
    );
    if (outcome === 'repaired') continue;
    const before = database.tables;
    await cluster.play(2 * GRACE_MS, () => undefined);
    assert.deepEqual(database.tables, before, `seed ${seed}`);
  }
  assert.equal(outcomes.size, 2);
});

test('nothing is lost while one node reaches a fork of the database', async () => {
  const alarms = new Set<string>();
  for (const seed of seeds(3)) {
    const cluster = await ModelCluster.start(seed);
    const { scheduler, database, clients } = cluster;
    await cluster.play(PLAY_MS, () => {
      cluster.shake();
      if (!scheduler.chance(0.001)) return;
      assert.deepEqual(clients.losses(database.tables), [], `seed ${seed}`);
      cluster.astray = { node: scheduler.below(3), database: database.fork() };
    });
    assert.deepEqual(await cluster.heal(), [], `seed ${seed}`);
    for (const alarm of cluster.alarms) alarms.add(alarm);
  }
  assert.ok(alarms.has('differs'));
});

test('nothing is lost while one node reaches a logical replica', async () => {
  for (const seed of seeds(2)) {
    const cluster = await ModelCluster.start(seed);
    const { scheduler, database, clients } = cluster;
    await cluster.play(PLAY_MS / 4, () => cluster.shake());
    cluster.astray = { node: scheduler.below(3), database: database.subscribe() };
    await cluster.play(PLAY_MS, () => cluster.shake());
    assert.deepEqual(clients.losses(database.tables), [], `seed ${seed}`);
    assert.deepEqual(await cluster.heal(), [], `seed ${seed}`);
  }
});

test('rows that Postgres loses are written again before the nodes delete theirs', async () => {
  let missing = 0;
  for (const seed of seeds(4)) {
    const cluster = await ModelCluster.start(seed);
    const { scheduler, database, clients } = cluster;
    await cluster.play(PLAY_MS, () => {
      cluster.shake();
      if (scheduler.chance(0.01)) cluster.loseRow();
      if (scheduler.chance(0.001)) database.rollBack(scheduler.now - scheduler.below(GRACE_MS));
    });
    assert.deepEqual(clients.losses(database.tables), [], `seed ${seed}`);
    assert.deepEqual([...(await cluster.heal()), ...cluster.alarms], [], `seed ${seed}`);
    missing += cluster.counts.missing;
  }
  assert.ok(missing >= 10, `${missing} found`);
});

test('a rollback to before the first position needs no operator', async () => {
  for (const seed of seeds(2)) {
    const cluster = new ModelCluster(new Scheduler(seed));
    const { scheduler, database } = cluster;
    while (database.tables.positions.owner === null) await cluster.play(1, () => undefined);
    const claimedAt = scheduler.now;
    await cluster.play(GRACE_MS, () => undefined);
    assert.notEqual(cluster.volumes.record?.confirmed ?? null, null, `seed ${seed}`);
    database.rollBack(claimedAt);
    assert.equal(database.tables.positions.cluster, null);
    assert.deepEqual([...(await cluster.heal()), ...cluster.alarms], [], `seed ${seed}`);
  }
});

test('the nodes move to a faithful copy one by one, however long that takes', async () => {
  const cluster = await ModelCluster.start(SEED);
  await cluster.play(PLAY_MS / 4, () => undefined);
  const copy = cluster.database.fork();
  cluster.database.isReadOnly = true;
  cluster.astray = { node: 0, database: copy };
  await cluster.until(() => false);
  // The record has a bounded number of runs, and must keep the one that the copy has.
  assert.ok((cluster.volumes.record?.runs.length ?? 0) <= 2);
  cluster.database = copy;
  assert.deepEqual([...(await cluster.heal()), ...cluster.faults], []);
});

test('an empty database in place of the archive is reported and stays empty', async () => {
  for (const seed of seeds(2)) {
    const cluster = await ModelCluster.start(seed);
    await cluster.play(PLAY_MS / 4, () => cluster.shake());
    const archive = cluster.database;
    cluster.database = new Database();
    await cluster.play(PLAY_MS / 4, () => cluster.shake());
    await cluster.heal(() => cluster.faults.length === 3);
    assert.deepEqual(cluster.faults, ['empty', 'empty', 'empty'], `seed ${seed}`);
    assert.deepEqual(cluster.database.tables, new Database().tables, `seed ${seed}`);
    cluster.database = archive;
    assert.deepEqual(await cluster.heal(), [], `seed ${seed}`);
  }
});

test('a copy of the volumes is fenced, even if it starts at once', async () => {
  for (const seed of seeds(2)) {
    const original = await ModelCluster.start(seed);
    const { scheduler, database, volumes } = original;
    await original.play(scheduler.below(PLAY_MS / 4), () => undefined);
    const copy = new ModelCluster(scheduler, { volumes: volumes.snapshot(), database });
    for (const group of copy.volumes.groups.values()) {
      for (const context of group.listed('header')) group.run({ type: 'purge', context });
    }
    await original.play(PLAY_MS / 4, () => undefined);
    assert.deepEqual(await original.heal(), [], `seed ${seed}`);
    assert.deepEqual([...original.alarms, ...copy.faults], ['ahead', 'ahead', 'ahead']);
  }
});

test('an adoption is taken up by the copy that asked, and its repair outlasts lost answers', async () => {
  for (const seed of seeds(3)) {
    const original = await ModelCluster.start(seed);
    const { scheduler, database, volumes } = original;
    const copy = new ModelCluster(scheduler, { volumes: volumes.snapshot(), database });
    await original.play(PLAY_MS / 4, () => undefined);
    original.lostAnswers = 0.15;
    await original.adopt();
    await original.play(PLAY_MS / 2, () => undefined);
    assert.deepEqual(await original.heal(), [], `seed ${seed}`);
    assert.deepEqual([...original.alarms, ...copy.faults], ['ahead', 'ahead', 'ahead']);
  }
});

for (const [fault, mutation] of Object.entries({
  'a missing grace': { graceMs: 0 },
  'a write that skips its proof': { skipsProofs: true },
})) {
  test(`the simulation finds ${fault}`, async () => {
    for (const seed of seeds(20)) {
      if ((await playShortRollbacks(seed, mutation)).violations.length > 0) return;
    }
    assert.fail('no seed has a violation');
  });
}
