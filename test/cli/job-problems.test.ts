/** The remedy for a failing job follows its cause, and a shared backlog counts once. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { jobProblems, meaningLines } from '../../cli/src/diagnostics/jobs.ts';

function remedyFor(error: string, name: 'summaries' | 'vectors' = 'summaries'): string {
  const job = {
    name,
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

test('Postgres is not blamed for a failure of the embedding server', () => {
  assert.match(remedyFor('the embedding server answered 503', 'vectors'), /^Check the embedding/);
  assert.match(remedyFor('permission denied for schema public', 'vectors'), /^Check pgvector/);
});

test('the backlog of vectors counts once, and a node without the model is named', () => {
  const times = { last_success_at: null, last_error: null, last_error_at: null };
  const a = { ...times, name: 'vectors', node: 'a', state: 'ok', backlog: 7 } as const;
  const c = { ...a, name: 'archive', node: 'c' } as const;
  const lines = meaningLines({ jobs: [a, { ...a, node: 'b' }, c], missing: [] });
  assert.match(lines.join(' '), /is off on c: .* for 7 messages/);
  assert.deepEqual(meaningLines({ jobs: [c], missing: [] }), []);
});
