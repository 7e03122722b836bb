/** The frames of a stream that resumes, read from contexts in memory. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { splitRow } from '../../archiver/index.ts';
import { renderMessage } from '../../src/queries/index.ts';
import type { Frame } from '../../src/streams/frames.ts';
import { LogReplay } from '../../src/streams/replay.ts';
import { edit, rewind } from '../contexts/models/edits.ts';
import * as fixture from '../support/contexts-fixture.ts';

const { append, compact, created, MemoryRows, message, text, TOMBSTONE } = fixture;
const ALL = { rows: 100, bytes: 1 << 20 };
const said = (words: string) => message('user', [text(words)]);
const three = () => created({}, ['a', 'b', 'c'].map(said));

function open(rows: fixture.MemoryRows, cursor: number, options = {}): LogReplay {
  const defaults = { context: 'c', cursor, withMessages: true, hasArchive: false };
  return new LogReplay(rows, { ...defaults, ...options });
}

/** The values of a frame; of a message, its text. */
function told({ json }: Frame): string {
  const { message: shown, range, ...fields } = JSON.parse(json.toString());
  const values = Object.values({ ...fields, ...range });
  return [...values, ...(shown ? [shown.parts[0].text] : [])].join(' ');
}

function next(replay: LogReplay, limits = ALL): string[] {
  const { frames, state } = replay.next(limits);
  return [...frames.map(told), state];
}

test('from any cursor, each later change comes once, with the content that it had', () => {
  const rows = three();
  for (const command of [edit(1, said('A')), edit(2, null), rewind(1, [said('d')]), compact([])]) {
    rows.run(command);
  }
  const changes = [
    'message 1 1 a',
    'message 2 2 b',
    'message 3 3 c',
    'message_replaced 4 1 A',
    'message_removed 5 2',
    'rewound 6 1',
    'message 7 4 d',
    'compaction 8 1 4',
  ];
  const end = ['context 8 false 0', 'current'];
  for (let cursor = 0; cursor <= 8; cursor++) {
    assert.deepEqual(next(open(rows, cursor)), [...changes.slice(cursor), ...end]);
  }
  const others = ['message_removed 5 2', 'rewound 6 1', 'compaction 8 1 4'];
  assert.deepEqual(next(open(rows, 0, { withMessages: false })), [...others, ...end]);
});

test('a chunk ends at its rows or bytes, and the next one goes on there', () => {
  const rows = created({ tokenBudget: 20, policy: fixture.policy({ strategy: 'manual' }) });
  rows.run(append(['a', 'b', 'c', 'd'].map(said)));
  const replay = open(rows, 0);
  assert.deepEqual(next(replay, { ...ALL, rows: 2 }), ['message 1 1 a', 'message 2 2 b', 'more']);
  assert.deepEqual(next(replay, { ...ALL, bytes: 1 }), ['message 3 3 c', 'more']);
  assert.deepEqual(next(replay), ['message 4 4 d', 'context 4 true 40', 'current']);
  rows.run(append([said('e')]));
  assert.deepEqual(next(replay), ['message 5 5 e', 'context 5 true 50', 'current']);
});

test('a delete or a purge ends the stream, and after an undelete neither change has a frame', () => {
  const rows = three();
  rows.run(TOMBSTONE);
  assert.deepEqual(next(open(rows, 2)), ['message 3 3 c', 'tombstoned 4', 'ended']);
  rows.run({ type: 'undelete', context: 'c' });
  rows.run(append([said('d')]));
  const later = ['message 6 4 d', 'context 6 false 40', 'current'];
  for (const cursor of [3, 4, 5]) assert.deepEqual(next(open(rows, cursor)), later);
  rows.run({ type: 'purge', context: 'c' });
  assert.deepEqual(next(open(rows, 0)), ['purged 7', 'ended']);
  assert.deepEqual(next(open(new MemoryRows(), 0)), ['gone']);
});

test('a cursor that the context never had is reset', () => {
  assert.deepEqual(next(open(three(), 9)), ['reset 3', 'context 3 false 30', 'current']);
});

/** Only the archive has the messages 1 and 2; the first was edited. */
function trimmed() {
  const rows = three();
  rows.run(edit(1, said('A')));
  rows.run(compact([], { keepFromSeq: 3 }));
  const archive = [1, 2].map((seq) =>
    splitRow(seq, rows.get('message', 'c', seq) ?? assert.fail(), renderMessage),
  );
  const acks = [{ context: 'c', upto: 3, version: 5, configRevision: 0 }];
  rows.run({ type: 'ack_archived', context: 'c', acks, tailKeep: 1 });
  assert.equal(rows.head.trimmedSeq, 2);
  return { rows, archive };
}

test('without an archive, trimmed messages and their edits are gaps', () => {
  const { rows } = trimmed();
  const rest = ['message 3 3 c', 'gap 4 5', 'compaction 5 1 2', 'context 5 false 10', 'current'];
  assert.deepEqual(next(open(rows, 0)), ['gap 1 3', ...rest]);
  assert.deepEqual(next(open(rows, 1)), ['gap 2 3', ...rest]);
  assert.deepEqual(next(open(rows, 2)), rest);
});

test('with an archive, trimmed messages are fetched, and come as they were', () => {
  const { rows, archive } = trimmed();
  const all = ['message 1 1 a', 'message 2 2 b', 'message 3 3 c', 'message_replaced 4 1 A'];
  for (let cursor = 0; cursor < 4; cursor++) {
    const replay = open(rows, cursor, { hasArchive: true });
    const seen: string[] = [];
    for (let fetches = 0; ; fetches++) {
      const { frames, miss } = replay.next(ALL);
      seen.push(...frames.map(told));
      if (miss === undefined) break;
      assert.ok(fetches < 3, `cursor ${cursor}`);
      const { need, fetched } = miss;
      if (need.what === 'seqAfter') fetched.addSeqAfter(need.version, need.version + 1);
      if (need.what !== 'messages') continue;
      assert.ok(need.to <= 2);
      fetched.add(need.from, need.to, archive.slice(need.from - 1, need.to));
    }
    assert.deepEqual(seen, [...all.slice(cursor), 'compaction 5 1 2', 'context 5 false 10']);
  }
});

test('a chunk reads few large messages, also if it sends none', (t) => {
  const large = said('a'.repeat(600_000));
  const rows = created({}, [large, large, large, large, large, large]);
  const replay = open(rows, 0, { withMessages: false });
  const { mock } = t.mock.method(rows, 'get');
  for (let state = 'more'; state === 'more';) {
    mock.resetCalls();
    ({ state } = replay.next(ALL));
    const bytes = mock.calls.reduce((sum, { result }) => sum + (result?.length ?? 0), 0);
    assert.ok(bytes < 2_000_000, `${bytes} bytes`);
  }
  assert.match(next(replay).join(), /^context 6 .*,current$/);
});
