/** `doctor` and nodes that are slow to tell their jobs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { askPatiently, missingLines, type Jobs } from '../../cli/src/diagnostics/jobs.ts';

function silentFor(attempts: number): () => Promise<Jobs> {
  let left = attempts;
  return async () => ({
    jobs: [],
    missing: left-- > 0 ? [{ node: 'n2', reason: 'unreachable' }] : [],
  });
}

test('a busy node is asked again, and one that stays silent is named', async () => {
  assert.deepEqual(missingLines(await askPatiently(silentFor(2))), []);
  assert.deepEqual(missingLines(await askPatiently(silentFor(100))), [
    'The jobs of n2 are not known: it does not answer.',
  ]);
});
