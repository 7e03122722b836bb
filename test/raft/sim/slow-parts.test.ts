/** Simulated clusters with one kind of slowness each. All times are simulated. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runSeed } from './run.ts';
import type { Slowness } from './slow-parts.ts';
import { ROUNDS } from '../../support/seed.ts';

function holds(slowness: Slowness): void {
  for (let seed = 1; seed <= ROUNDS; seed++)
    assert.equal(runSeed({ seed, slowness }).violation, null, `${seed}`);
}

test('equally slow disks make no node lag, and elect a leader after a crash', () => {
  holds({ part: 'disk', of: 'all', ms: 400, failoverMs: 6000 });
  holds({ part: 'disk', of: 'all', ms: 1500, failoverMs: 30_000 });
});

test('leaders leave a slow disk, which still elects one after a crash', () => {
  holds({ part: 'disk', of: 'one', ms: 300, failoverMs: 6000 });
  holds({ part: 'disk', of: 'one', ms: 1500, failoverMs: 30_000 });
});

test('leaders leave a distant node, and equally distant nodes do not lag', () => {
  holds({ part: 'link', of: 'one', ms: 300, failoverMs: 6000 });
  holds({ part: 'link', of: 'all', ms: 300, failoverMs: 6000 });
});
