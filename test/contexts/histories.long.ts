/**
 * Random histories of all commands, in all formats up to 12, give the same replies and the same
 * writes in the same order as in the release. Replicas compare a hash of them during an upgrade.
 */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { ROUNDS, SEED } from '../support/seed.ts';
import { STATES, TYPES } from './histories/commands.ts';
import { FLOODS } from './histories/floods.ts';
import { History, Tally } from './histories/history.ts';
import { RELEASE } from './histories/release.ts';

const HISTORIES = 36 * ROUNDS;
const STEPS = 300;
/** These are about a whole group. */
const WITHOUT_CONTEXT = ['archive_ack', 'archive_trim', 'archive_rewind', 'fence'];

for (const [limit, flood] of Object.entries(FLOODS)) {
  it(`applies commands after very many ${limit} as ${RELEASE} does`, async () => {
    for (const format of flood.formats) {
      const history = new History(SEED, { name: `TEST_SEED=${SEED}`, tally: new Tally() });
      await history.flood(flood, format);
      await history.play(40);
    }
  });
}

it(`applies random histories as ${RELEASE} does`, async (t) => {
  const tally = new Tally();
  for (let number = 0; number < HISTORIES; number++) {
    const name = `TEST_SEED=${SEED}, history ${number}`;
    const history = new History(SEED * 100_003 + number, { name, tally });
    await history.play(STEPS);
  }
  const pairs = TYPES.filter((type) => !WITHOUT_CONTEXT.includes(type)).flatMap((type) =>
    Object.keys(STATES).map((state) => `${type} in ${state}`),
  );
  const untried = pairs.filter((pair) => !tally.tried.has(pair));
  t.diagnostic(`${tally.entries} entries, ${tally.acceptedEntries} of them accepted`);
  t.diagnostic(`${untried.length} of ${pairs.length} pairs of command and state were not tried`);
  for (const text of tally.thrown) t.diagnostic(text);
  assert.deepEqual(new Set(TYPES).difference(tally.effective), new Set());
  assert.ok(tally.acceptedEntries > tally.entries / 2, 'most commands were refused');
  assert.ok(untried.length < pairs.length / 10, `not tried: ${untried.join(', ')}`);
});
