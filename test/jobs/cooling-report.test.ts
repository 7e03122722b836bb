/** The report of cooling, which silences the forecasts of a full disk. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { coolingReport } from '../../src/jobs/cooling-report.ts';

test('a disk is guarded only while cooling follows it, works and keeps up', () => {
  const disk = { freeBytes: 23, totalBytes: 100 };
  const facts = { counts: [], followsDisk: true, archive: { state: 'ok' }, disk } as const;
  assert.ok(coolingReport(facts).isDiskGuarded);
  for (const change of [
    { followsDisk: false },
    { archive: { state: 'off' } },
    { archive: { state: 'failing' } },
    { disk: { ...disk, freeBytes: 19 } },
  ] as const) {
    assert.ok(!coolingReport({ ...facts, ...change }).isDiskGuarded, JSON.stringify(change));
  }
});
