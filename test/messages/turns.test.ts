/** The definitions of src/messages/turns.ts, on logs that are written as text. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  contentKey,
  KINDS,
  kindOf,
  mayRetry,
  mayShareId,
  idKey,
  Turns,
} from '../../src/messages/turns.ts';
import type { Entry, Log } from '../../src/messages/turns.ts';

/** Each word takes a version: `kind`, `kind:author`, `?` for an unknown message, or `-SEQ` for a removal. */
function logOf(story: string): { log: Log; entries: (Entry | null)[]; reads: () => number } {
  const entries: (Entry | null)[] = [];
  const removedAt = new Map<number, number>();
  for (const [index, word] of story.trim().split(/\s+/).entries()) {
    const [name, author = ''] = word.split(':');
    const kind = KINDS.find((each) => each === name);
    const place = { seq: entries.length + 1, version: index + 1 };
    if (word.startsWith('-')) removedAt.set(-Number(word), place.version);
    else entries.push(kind === undefined ? null : { ...place, kind, author });
  }
  let reads = 0;
  const log: Log = {
    at: (seq) => (++reads > 0 && entries[seq - 1]) || null,
    isCurrentAt: (seq, version) => (removedAt.get(seq) ?? Infinity) > version,
    currentBefore(end, version) {
      let seq = end - 1;
      while (seq > 0 && !log.isCurrentAt(seq, version)) seq--;
      return seq;
    },
  };
  return { log, entries, reads: () => reads };
}

/** The askers of a message, and after them those in doubt. `?` is anybody. Default: the last message. */
function askersIn(story: string, seq = 0): string {
  const { log, entries } = logOf(story);
  const { askers, doubtful, hasUnknown } = new Turns(log).of(entries.at(seq - 1) ?? assert.fail());
  const others = doubtful.filter((person) => !askers.includes(person));
  const doubts = [...others.toSorted(), ...(hasUnknown ? [''] : [])].map((name) => `${name}?`);
  return [...askers.toSorted(), ...doubts].join(' ');
}

const EXAMPLE = `prompt question:bob answer answer question:ada step question:cy step answer
  question:bob answer:cy post`;

test('the example has the askers that it shows, also after the removal of a question', () => {
  for (const story of [EXAMPLE, `${EXAMPLE} -5`]) {
    const askers = [3, 4, 6, 8, 9, 12].map((seq) => askersIn(story, seq));
    assert.deepEqual(askers, ['bob', 'bob', 'ada', 'ada cy', 'ada cy', 'bob']);
  }
});

const STORIES = {
  'question:ada question:bob answer': 'ada bob',
  'question:ada answer question answer': '',
  'question:ada step remark answer': 'ada',
  'question:ada step remark:bob answer': 'ada bob',
  'question:ada step step:bob answer': 'ada',
  'question:ada post question:bob answer': 'ada bob',
  'question:ada post:cy prompt question:bob answer': 'ada bob',
  'question:ada answer step question:bob step answer': 'ada bob',
  'question:bob answer question:ada step -3 step answer': 'ada',
  'question:bob answer question:ada answer -3 answer': 'ada',
  'question:bob answer question:ada answer -2': 'ada',
  'question:bob answer -2 question:ada answer': 'ada bob',
  'question:ada answer question:bob answer -4 -3 -2 answer': 'ada',
  'question:ada answer question:bob -3 -2 answer': 'ada bob?',
  'question:bob answer question:ada -3 answer': 'ada bob?',
  'question:bob answer question:ada step -4 -3 answer': 'ada bob?',
  'question:bob step question:ada -3 step answer': 'bob ada?',
  'question:ada -1 post question:bob answer': 'bob ada?',
  'question:ada answer post -2 question:bob answer': 'ada bob',
  'question:bob answer ? answer': '?',
  'question:bob answer ? answer answer': '?',
  'question:bob answer ? -3 answer': 'bob? ?',
  '? question:bob answer': 'bob ?',
  '? -1 question:bob answer': 'bob',
  '? answer question:bob answer': 'bob',
};
for (const [story, askers] of Object.entries(STORIES))
  test(`${story}: ${askers || 'nobody'}`, () => assert.equal(askersIn(story), askers));

test('a turn of any length is read once', () => {
  const { log, entries, reads } = logOf(
    `question:ada ${'step '.repeat(5000)}${'post '.repeat(5000)}`,
  );
  const turns = new Turns(log);
  const last = entries.slice(1).map((entry) => turns.of(entry ?? assert.fail()))[9999];
  assert.deepEqual([last?.askers, last?.hasUnknown, reads()], [['ada'], false, 10_000]);
});

test('answers that replace each other do not read their turn again', () => {
  const regenerations = Array.from({ length: 100 }, (_, i) => `answer -${1002 + i}`).join(' ');
  const { log, entries, reads } = logOf(`question:ada ${'step '.repeat(1000)} ${regenerations}`);
  const turns = new Turns(log);
  const askers = entries.slice(1001).flatMap((entry) => turns.of(entry ?? assert.fail()).askers);
  assert.deepEqual([askers.length, reads()], [100, 1001 + 99 * 2]);
});

test('the beginning of a longer turn than one call reads is unknown', () => {
  assert.equal(askersIn(`question:ada ${'question:bob '.repeat(4096)} answer`), 'bob ?');
});

test('the kind of a message follows from its speaker and its tool parts', () => {
  const plain = { hasOpenCalls: false, hasResults: false, hasOnlyResults: false };
  const calls = { ...plain, hasOpenCalls: true };
  const mixed = { ...plain, hasResults: true };
  const results = { ...mixed, hasOnlyResults: true };
  const speakers = ['user', 'assistant', 'tool', 'system', undefined] as const;
  const kinds = speakers.map((speaker) =>
    [plain, calls, mixed, results].map((traits) => kindOf({ speaker, ...traits })).join(' '),
  );
  assert.deepEqual(kinds, [
    'question question remark step',
    'answer step answer step',
    'step step step step',
    'prompt prompt prompt prompt',
    'post step step step',
  ]);
});

type Spelt = Readonly<Record<'role' | 'id' | 'parts', string>>;

function isSameMessage(a: Spelt, b: Spelt): boolean {
  const keyOf = ({ role, parts }: Spelt) => contentKey(Buffer.from(role), Buffer.from(parts));
  return mayShareId(idKey(Buffer.from(a.id)), idKey(Buffer.from(b.id))) && keyOf(a) === keyOf(b);
}

test('the same message may differ in spaces, escapes and the order of keys', () => {
  const parts = '[{"type":"json","text":"é/😀","n":[1,12345678901234567890]}]';
  const message = { role: '"user"', id: '"é"', parts };
  const isSame = (other: Partial<typeof message>) =>
    isSameMessage(message, { ...message, ...other });
  const python = String.raw`[{"n": [1.0, 12345678901234567890], "text": "\u00e9\/\ud83d\ude00", "type": "json"}]`;
  assert.ok(isSame({ parts: python, role: String.raw`"\u0075ser"`, id: String.raw`"\u00e9"` }));
  assert.ok(isSame({ id: '' }));
  assert.ok(!isSame({ id: '"other"' }));
  assert.ok(!isSame({ role: '"human"' }));
  assert.ok(!isSame({ parts: parts.replace('890', '891') }));
  assert.ok(!isSame({ parts: parts.replace('[1,', '["1",') }));
});

test('JSON that is broken or too deep is compared as it is spelt', () => {
  const deep = `${'['.repeat(100_000)}${']'.repeat(100_000)}`;
  for (const parts of ['[{', deep]) {
    const message = { role: '"user"', id: '', parts };
    assert.ok(isSameMessage(message, { ...message, role: String.raw`"\u0075ser"` }));
    assert.ok(!isSameMessage(message, { ...message, parts: parts.replace('[', '[ ') }));
  }
});

test('only a second identified person makes no retry', () => {
  const pairs = [
    ['ada', 'ada'],
    ['ada', undefined],
    ['', 'ada'],
    ['bob', 'ada'],
  ] as const;
  const results = pairs.map(([caller, author]) => mayRetry(caller, author));
  assert.deepEqual(results, [true, true, true, false]);
});
