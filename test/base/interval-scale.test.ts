/** TEST_INTERVAL_SCALE can only shorten the pauses of jobs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { scaled, setIntervalScale } from '../../src/base/jobs/interval-scale.ts';

test('only a number between 0 and 1 changes the pauses', () => {
  const pauses = ['0.25', '0', '-1', '2', '', 'fast', undefined].map((text) => {
    setIntervalScale(text);
    return scaled(1000);
  });
  assert.deepEqual(pauses, [250, 1000, 1000, 1000, 1000, 1000, 1000]);
});
