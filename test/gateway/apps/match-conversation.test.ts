/** The fingerprints of a history, and the conversation that they single out. A word's first letter is its role. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  anchorAtQuestion,
  answerSameQuestion,
  longestHistoryMatches,
  newestRecorded,
  uniqueMatch,
  exactMatches,
} from '../../../src/gateway/find/match-conversation.ts';
import {
  detachedKeyOf,
  HistoryHasher,
  type SentAnswer,
} from '../../../src/gateway/find/fingerprints.ts';

const said = (role: string, text: string) => ({ role, parts: [{ type: 'text', text }] });
/** `A1*32` has 32 characters. */
function messagesOf(words: string) {
  return words.split(' ').map((word) => {
    const [text = '', length = 0] = word.split('*');
    const role = { S: 'system', Q: 'user' }[word.charAt(0)] ?? 'assistant';
    return said(role, text.padEnd(Number(length), '.'));
  });
}
const newestOf = (words: string, scope = '') =>
  new HistoryHasher(scope, messagesOf(`${words} Q`)).answers[0] ?? assert.fail();

// prettier-ignore
const SHARED: [name: string, one: string, other: string, fingerprints: string][] = [
  ['equal histories', 'S Q1*60 A1*32', 'S Q1*60 A1*32 Q2', 'exact answerOnly beforeAnswer chain'],
  ['another system prompt', 'S1 Q1*60 A1*32', 'S2 Q1*60 A1*32', 'answerOnly beforeAnswer chain'],
  ['another question', 'Q1*60 A1*32', 'Q2*60 A1*32', 'answerOnly'],
  ['an answer one character too short', 'Q1 A1*31', 'Q2 A1*31', ''],
  ['a rewritten answer', 'Q1*58 A1', 'Q1*58 A2', 'beforeAnswer'],
  ['a history one character too short', 'Q1*57 A1', 'Q1*57 A2', ''],
  ['four short answers', 'Q1 A0 Q A1*8 Q A2*8 Q A3*8 Q A4*8', 'Q2 A1*8 Q A2*8 Q A3*8 Q A4*8', 'answerOnly'],
  ['five short answers', 'Q1 A0*7 Q A1*7 Q A2*7 Q A3*7 Q A4*7', 'Q2 A0*7 Q A1*7 Q A2*7 Q A3*7 Q A4*7', ''],
  ['a short answer after different ones', 'Q A1*32 Q A', 'Q A2*32 Q A', ''],
];

for (const [name, one, other, fingerprints] of SHARED) {
  test(`the fingerprints that are shared with ${name}`, () => {
    const [a, b] = [newestOf(one), newestOf(other)];
    const names = ['exact', 'answerOnly', 'beforeAnswer', 'chain'] as const;
    assert.equal(
      names.filter((mark) => a[mark] !== null && a[mark] === b[mark]).join(' '),
      fingerprints,
    );
  });
}

test('a request is looked up by its three newest answers and its first, with the fingerprints that they left', () => {
  const turns = Array.from({ length: 12 }, (_, i) => `Q${i} A${i}*8`);
  const messages = messagesOf(`S ${turns.join(' ')} Q`);
  const left = [25, 23, 21, 3].map((end) => ({
    ...new HistoryHasher('', messages.slice(0, end - 1)).answeredBy(messages.slice(end - 1, end)),
    end,
  }));
  assert.deepEqual(new HistoryHasher('', messages).answers, left);
});

test('an answer of several messages counts once, and ends with the last', () => {
  const fingerprints = new HistoryHasher('', messagesOf('Q')).answeredBy(messagesOf('A1 A2*32'));
  assert.deepEqual(new HistoryHasher('', messagesOf('Q A1 A2*32 Q')).answers, [
    { ...fingerprints, end: 3 },
  ]);
  assert.notEqual(newestOf('Q A1 A3*32').exact, fingerprints.exact);
});

const answerOf = (n: number, isDistinctive = true): SentAnswer => ({
  exact: `exact${n}`,
  answerOnly: `said${n}`,
  beforeAnswer: `asked${n}`,
  isDistinctive,
  chain: '',
  history: '',
  end: n,
});
/** `a:said2:4`: the context `a` has this mark at seq 4. With `!`, it ends there. */
const hitsOf = (words: string) =>
  words.split(' ').map((word) => {
    const [context = '', mark = '', seq = '0'] = word.split(/[:!]/);
    return { context, mark, seq: Number(seq), isLast: word.endsWith('!') };
  });

// prettier-ignore
const MATCHES: [name: string, hits: string, match: string | null][] = [
  ['a history', 'a:exact2:4', 'a at 4'],
  ['the words of one answer', 'a:said2:4', 'perhaps a at 4'],
  ['the same words twice, the newer first', 'a:said2:4 a:said2:8', 'perhaps a at 8,4'],
  ['the words of two answers', 'a:said1:2 a:said2:4', 'a at 4,2'],
  ['the messages before an answer', 'a:asked2:4', 'a at 4'],
  ['a history against words', 'b:said2:6 a:exact2:4', 'a at 4'],
  ['words against the messages before them', 'b:asked2:6 a:said2:4', 'perhaps a at 4'],
  ['words that two have', 'a:said2:4 b:said2:6', null],
  ['an older answer that only one of them has', 'b:said2:6 a:said2:4 a:said1:2 c:said1:2', 'a at 4,2'],
  ['an older history of another conversation', 'a:said2:4 b:exact1:2', 'perhaps a at 4'],
];

for (const [name, hits, expected] of MATCHES) {
  test(`the match by ${name}`, () => {
    const match = uniqueMatch([answerOf(2), answerOf(1)], hitsOf(hits));
    const seqs = match?.anchors.map(({ seq }) => seq);
    assert.equal(
      match && `${match.isConfirmed ? '' : 'perhaps '}${match.context} at ${seqs}`,
      expected,
    );
  });
}

test('a short history has no unique match', () => {
  assert.equal(uniqueMatch([answerOf(1, false)], hitsOf('a:exact1:2')), null);
});

test('a call tries four equal histories, first those that end there', () => {
  const hits = hitsOf('x:said1:2! a:exact1:2 b:exact1:2 c:exact1:2 d:exact1:2 e:exact1:2!');
  assert.equal(
    exactMatches(answerOf(1), hits)
      .map(({ context }) => context)
      .join(''),
    'eabc',
  );
});

test('a question is the same if it is equal, or long and wrapped in the other', () => {
  const chat = (question: string) => [
    ...messagesOf('Q A'),
    said('user', question),
    said('assistant', 'A'),
  ];
  const pairs = [
    ['Hi', 'Hi'],
    ['12345678', '<12345678>'],
    ['<12345678>', '12345678'],
    ['1234567', '<1234567>'],
    ['12345678', '<87654321>'],
  ] as const;
  assert.deepEqual(
    pairs.map(([a, b]) => answerSameQuestion(chat(a), chat(b))),
    [true, true, true, false, false],
  );
  assert.equal(answerSameQuestion(messagesOf('A'), messagesOf('A')), false);
});

// prettier-ignore
const RECORDED: [name: string, hits: string, longest: string, recordedEnd?: number][] = [
  ['the newest of two histories', 'a:exact1 b:exact2 c:exact2 d:asked2', 'bc', 2],
  ['a detached exchange', `a:exact1 b:asked2 c:${detachedKeyOf(answerOf(2))}`, 'c', 2],
  ['the messages before an answer', 'a:exact1 b:asked2', 'b', 1],
  ['the words of an answer', 'a:said2', ''],
  ['a short history', 'a:exact0', '', 0],
];

for (const [name, hits, longest, recordedEnd] of RECORDED) {
  test(`the longest known history and the newest recorded answer, by ${name}`, () => {
    const answers = [answerOf(2), answerOf(1), answerOf(0, false)];
    assert.equal(longestHistoryMatches(answers, hitsOf(hits)).join(''), longest);
    assert.equal(newestRecorded(answers, hitsOf(hits))?.end, recordedEnd);
  });
}

test('an anchor moves back to its question, if the log has the same', () => {
  const messages = messagesOf('Q1 A1 Q2 A2 A3 Q3 A4').map((each, i) => ({
    ...each,
    seq: i + 1,
    version: 0,
    inserted_at: '',
  }));
  const moved = (sent: string) =>
    anchorAtQuestion(
      { answer: answerOf(3), seq: 5 },
      { prompt: [], messages, isWhole: true },
      messagesOf(sent),
    );
  assert.deepEqual(moved('A1 Q2 A9 Q4 A5'), { answer: { ...answerOf(3), end: 2 }, seq: 3 });
  assert.equal(moved('A1 Q9 A9 Q2'), undefined);
});
