/** The console's rules without a browser: sessions, folds, titles, failed calls, equal hits, and versions without gaps. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { failuresBySeq } from '../../console/conversations/answer-calls.ts';
import { foldsOf } from '../../console/conversations/folds.ts';
import { withDistinctNames } from '../../console/conversations/titles.ts';
import { sessionsOf } from '../../console/conversations/sessions.ts';
import { withoutEqualHits } from '../../console/search/equal-hits.ts';
import { stepOf, versionAt } from '../../console/window/version-scale.ts';

function row(id: string, second: number, metadata: object, calls = 1) {
  const preview = { calls: { total: { calls, input_tokens: calls } } };
  return { id, created_at: new Date(second * 1000).toISOString(), metadata, preview };
}

test('a session stands at its newest row, with its task first and the rest in order', () => {
  const rows = [
    row('compacted', 5, { session_id: 's' }, 30),
    row('other', 9, {}),
    row('nested', 4, { session_id: 'u', parent_session_id: 't' }),
    row('subagent', 3, { session_id: 't', parent_session_id: 's' }, 2),
    row('of-bob', 8, { session_id: 's', user_id: 'bob' }),
    row('task', 2, { session_id: 's' }, 9),
    row('title', 1, { session_id: 's' }),
    row('circle', 6, { session_id: 'x', parent_session_id: 'x' }),
  ];
  assert.deepEqual(
    sessionsOf(rows as never).map(({ id, rows: own }) => `${id}: ${own.map((one) => one.id)}`),
    ['s: task,title,subagent,nested,compacted', 'null: other', 's: of-bob', 'x: circle'],
  );
});

test('a family is one fold under its longest member, and so are empty attempts of one user', () => {
  const preview = { calls: { last: { status: 'failed' } } };
  const context = (id: string, count: number, more = {}) => ({
    id,
    message_count: count,
    metadata: { app: 'shop', ...more },
    preview,
  });
  const rows = [
    context('side', 3, { root_context: 'first' }),
    context('retry', 0),
    context('of-bob', 0, { user_id: 'bob' }),
    context('chat', 8, { root_context: 'first' }),
    context('attempt', 0),
    context('first', 2),
    context('orphan', 2, { root_context: 'gone' }),
  ];
  assert.deepEqual(
    foldsOf(rows as never).map(({ head, members, root }) => `${head.id} ${members.length} ${root}`),
    ['chat 3 first', 'retry 2 null', 'of-bob 1 null', 'orphan 1 gone'],
  );
});

test('rows that begin alike are named by what only they have', () => {
  const names = (...questions: string[]) =>
    withDistinctNames(questions.map((question) => ({ name: 'Example', question }))).map(
      ({ name }) => name,
    );
  assert.deepEqual(names('Ticket:\nLate\nAnswer.', 'Ticket:\nBroken\nAnswer.', ''), [
    'Late',
    'Broken',
    'Example',
  ]);
  assert.deepEqual(names('Equal', 'Equal'), ['Example', 'Example']);
  const task = 'Name the team that should get the following ticket of a customer:';
  assert.deepEqual(names(`${task} Late`, `${task} Lost`), [
    '… ticket of a customer: Late',
    '… ticket of a customer: Lost',
  ]);
});

test('a failed call stands after its message, and not after the last one that is loaded', () => {
  const calls = [0, 2, 401].map((version) => ({ version, status: 'failed' }));
  const contents = [1, 2, 3].map((seq) => ({ seq, version: seq }));
  const places = (lastSeq: number) => [
    ...failuresBySeq(calls as never, contents as never, lastSeq).keys(),
  ];
  assert.deepEqual(
    [places(400), places(3)],
    [
      [0, 2],
      [0, 2, 3],
    ],
  );
});

test('equal hits in several conversations appear once, and name the others', () => {
  const prompt = { seq: 1, role: 'system', snippet: 'Help with refunds.' };
  const question = { seq: 2, role: 'user', snippet: 'A refund, please.' };
  const results = [[prompt], [prompt, prompt], [question, prompt], []].map((messages, i) => ({
    context: `c${i}`,
    fields: [],
    messages,
  }));
  const shown = withoutEqualHits(results as never).map(({ result, hits }) => [
    result.context,
    ...hits.map(({ message, others }) => `#${message.seq} ${others.map(({ context }) => context)}`),
  ]);
  assert.deepEqual(shown, [['c0', '#1 c1,c2'], ['c2', '#2 '], ['c3']]);
});

test('the steps of the slider leave out the versions that restores have skipped', () => {
  const skipped = [
    { from: 3, to: 1_000_000 },
    { from: 1_000_003, to: 1_000_010 },
  ];
  const versions = [0, 1, 2, 1_000_001, 1_000_002, 1_000_011];
  for (const [step, version] of versions.entries()) {
    assert.deepEqual([stepOf(version, skipped), versionAt(step, skipped)], [step, version]);
  }
  assert.equal(stepOf(500, skipped), 2);
});
