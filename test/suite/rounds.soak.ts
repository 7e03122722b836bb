/** The tests that repeat one case, with more rounds or writes than `.ci/run` gives them. */
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { commandOf } from '../support/long/commands.ts';
import { ROOT } from '../support/programs.ts';

/** TEST_ROUNDS of each step. */
const ROUNDS = {
  // The generated tests with the fewest rounds reach thousands.
  short: 35,
  'test/admin/backup.long.ts': 100,
  'test/admin/backup-archive.long.ts': 100,
  'test/archiver/edits.long.ts': 5,
  'test/cluster/members/membership.long.ts': 5,
  'test/cluster/versions.long.ts': 100,
  'test/contexts/edits.long.ts': 10,
  'test/contexts/histories.long.ts': 10,
  'test/contexts/released.long.ts': 10,
  'test/deploy/off-site/drill.long.ts': 10,
  'test/gateway/omit/refusals.long.ts': 10,
  'test/gateway/rooms/random-turns.long.ts': 10,
  'test/http/overload/large-uploads.long.ts': 10,
  'test/jobs/erase-in-rooms.long.ts': 5,
  'test/jobs/erase-person.long.ts': 3,
  'test/providers/simulation.long.ts': 10,
  'test/replication/outcomes.long.ts': 10,
  'test/replication/stall.long.ts': 100,
  'test/requests/lifetime.long.ts': 4,
  'test/sdk/large-frameworks.long.ts': 3,
  'test/sdk/sdk.long.ts': 3,
  'test/service/archived.long.ts': 3,
  'test/service/cold/same-answers.long.ts': 3,
  'test/storage/space.long.ts': 100,
  'test/torture/small-disk.long.ts': 10,
};
// With it, a step would run no test.
const { NODE_TEST_CONTEXT: _, ...inherited } = process.env;

for (const [step, rounds] of Object.entries(ROUNDS)) {
  test(step, async ({ signal }) => {
    const env = { ...inherited, TEST_ROUNDS: String(rounds) };
    await promisify(execFile)('bash', ['-c', commandOf(step).line], { cwd: ROOT, env, signal });
  });
}
