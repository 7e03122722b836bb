/** The search for refused contents. A letter is a content's kind, a capital is new, and `-` is left out. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  NOTHING_REFUSED,
  OmissionSearch,
  type SearchState,
  type Suspect,
} from '../../../src/gateway/omit/find-refused.ts';
import type { ContentRefusal } from '../../../src/models/index.ts';

/** `f` is a text of a question that has failed before. */
const KINDS = {
  t: 'text',
  f: 'text',
  i: 'image',
  d: 'document',
  r: 'reasoning',
  b: 'brokenCall',
} as const;

/** The sums count from 1. */
function suspectsOf(letters: string): Suspect[] {
  return [...letters].map((letter, index) => ({
    kind: KINDS[letter.toLowerCase() as keyof typeof KINDS],
    value: `https://a/${index + 1}`,
    index,
    sum: index + 1,
    isNew: letter < 'a',
    hasFailed: letter === 'f',
  }));
}

/** Gets the letters of an attempt. False: it answers. */
type Server = (sent: string) => Partial<ContentRefusal> | false;

function callOf(letters: string, server: Server, { state = NOTHING_REFUSED, now = 0 } = {}) {
  const suspects = suspectsOf(letters);
  const search = new OmissionSearch(state, now);
  const attempts: string[] = [];
  while (attempts.length < 30) {
    const leftOut = new Set(search.leftOut(suspects).map(({ sum }) => sum));
    const sent = letters.replace(/./g, (letter, i) => (leftOut.has(i + 1) ? '-' : letter));
    attempts.push(sent);
    const said = server(sent);
    if (said === false) return { attempts, state: search.afterAnswer(leftOut) };
    const refusal = {
      kind: 'content',
      subject: 'any',
      countMax: null,
      index: null,
      words: '',
      ...said,
    } as const;
    if (!search.afterRefusal(refusal, suspects)) break;
  }
  return { attempts, state };
}

const naming = (sum: number) =>
  ({ subject: 'file', words: `Cannot get https://a/${sum}.` }) as const;
const stateOf = (...groups: number[][]): SearchState => ({
  ...NOTHING_REFUSED,
  groups: groups.map((sums) => ({ sums, dueAt: 0 })),
});

// prettier-ignore
const ALWAYS_REFUSED: [name: string, refusal: Partial<ContentRefusal>, attempts: string, state?: SearchState][] = [
  ['each quarter, then all', {}, 'ttttttttT --ttttttT tt--ttttT tttt--ttT tttttt--T --------T'],
  ['a single content once', {}, 'tT -T'],
  ['nothing of a first question', {}, 'T'],
  ['first the message that is named', { index: 1 }, 'tttT t-tT -ttT t-tT tt-T ---T'],
  ['first a question that has failed', {}, 'tfT t-T -fT t-T --T'],
  ['no reasoning for a filter', {}, 'riT r-T'],
  ['only files for a file', { subject: 'file' }, 'trbdT trb-T'],
  ['no text whose words the error has', { words: 'https://a/2' }, 'ttT -tT t-T --T'],
  ['nothing if a new file is named', naming(2), 'iI'],
  ['the oldest images above a count', { subject: 'image', countMax: 2 }, 'diiiI d--iI d---I'],
  ['all earlier images for a new one', { subject: 'image', countMax: 1 }, 'iiI --I'],
  ['nothing if the new images are too many', { subject: 'image', countMax: 1 }, 'iII'],
  ['all reasoning', { subject: 'reasoning', countMax: 0 }, 'rtrT -t-T'],
  ['no new content that was refused before', { subject: 'image', countMax: 1 }, 'iI -I', { ...NOTHING_REFUSED, refused: [2] }],
  ['what two trials have left untried', {}, 't--T -t-T ---T', stateOf([1], [2], [3])],
];

for (const [name, refusal, expected, state = NOTHING_REFUSED] of ALWAYS_REFUSED) {
  test(`a refused call leaves out ${name}`, () => {
    const due = expected.split(' ');
    const letters = (due[0] ?? '').replaceAll('-', 't');
    assert.deepEqual(callOf(letters, () => refusal, { state }).attempts, due);
  });
}

test('later calls bring back the contents that were not the cause', () => {
  let state = NOTHING_REFUSED;
  for (const due of [
    'tttttttt --tttttt tt--tttt',
    'tttttttt ttt-tttt',
    'tttttttt ttt-tttt',
    'ttt-tttt',
  ]) {
    const call = callOf('tttttttt', (sent) => sent[3] === 't' && {}, { state });
    assert.equal(call.attempts.join(' '), due);
    state = call.state;
  }
  assert.deepEqual(state, { refused: [4], groups: [], declined: 0 });
});

test('ten named files are left out one by one, and then all', () => {
  const { attempts } = callOf(
    'i'.repeat(13),
    (sent) => sent.includes('i') && naming(sent.indexOf('i') + 1),
  );
  assert.deepEqual(attempts.slice(9), ['---------iiii', '----------iii', '-------------']);
});

test('the longest address that the error has is the named file', () => {
  const { attempts } = callOf('i'.repeat(10), (sent) => sent.endsWith('i') && naming(10));
  assert.deepEqual(attempts, ['iiiiiiiiii', 'iiiiiiiii-']);
});

test('a named file does not fail the trial of another, and has its own in ten minutes', () => {
  const call = callOf('ii', (sent) => sent[1] === 'i' && naming(2), {
    state: stateOf([1]),
    now: 7,
  });
  assert.deepEqual(call, {
    attempts: ['ii', 'i-'],
    state: { refused: [], groups: [{ sums: [2], dueAt: 600_007 }], declined: 0 },
  });
});

test('a call is repeated at most 16 times', () => {
  const { attempts } = callOf('i'.repeat(20), (sent) => ({
    subject: 'image',
    countMax: sent.replaceAll('-', '').length - 1,
  }));
  assert.equal(attempts.length, 17);
});

test('an answer forgets the declines, and the contents that have left the window', () => {
  const state = { ...stateOf([2, 8], [9]), refused: [1, 7], declined: 1 };
  assert.deepEqual(
    callOf('tttT', () => false, { state }),
    { attempts: ['--tT'], state: { ...stateOf([2]), refused: [1] } },
  );
});

// prettier-ignore
const DECLINES: [name: string, before: Partial<SearchState>, after: Partial<SearchState>][] = [
  ['leaves out its turn', {}, { refused: [4], declined: 1 }],
  ['for the second time keeps the history', { refused: [3], declined: 1 }, { refused: [3, 4], declined: 2 }],
  ['for the third time leaves out the history too', { refused: [3], declined: 2 }, { ...stateOf([1, 2]), refused: [3, 4], declined: 3 }],
  ['of the same question counts once', { refused: [4], declined: 2 }, { refused: [4], declined: 2 }],
  ['during a trial splits the group, and gives its turn a trial', stateOf([1, 2]), { groups: [...stateOf([1], [2]).groups, { sums: [4], dueAt: 600_000 }], declined: 1 }],
];

for (const [name, before, after] of DECLINES) {
  test(`a decline ${name}`, () => {
    const search = new OmissionSearch({ ...NOTHING_REFUSED, ...before }, 0);
    assert.deepEqual(search.afterDecline([4], suspectsOf('tttT')), {
      ...NOTHING_REFUSED,
      ...after,
    });
  });
}

test('a decline keeps the guess that got past a refusal', () => {
  const search = new OmissionSearch(NOTHING_REFUSED, 0);
  search.afterRefusal(
    { kind: 'content', subject: 'any', countMax: null, index: null, words: '' },
    suspectsOf('tT'),
  );
  assert.deepEqual(search.afterDecline([2], suspectsOf('tT')).groups, [
    { sums: [1], dueAt: 600_000 },
  ]);
});
