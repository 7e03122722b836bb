/** The remedy for a failing job follows its cause. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { jobProblems } from '../../cli/src/diagnostics/jobs.ts';

function remedyFor(error: string): string {
  const job = {
    name: 'summaries',
    node: 'a',
    state: 'failing',
    backlog: 1,
    last_success_at: null,
    last_error: error,
    last_error_at: '2026-01-01T00:00:00Z',
  } as const;
  return jobProblems({ jobs: [job], missing: [] })[0]?.remedy ?? '';
}

test('the upstream is not blamed for a failure of the store', () => {
  assert.match(remedyFor('raft_unavailable'), /^The store/);
  assert.match(remedyFor('the upstream answered 401'), /^Check the upstream/);
});
