/** An index changes no passage, so every replica gives the same ones. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { searchForWindow, type LogSlice } from '../../../src/ranking/passage-text.ts';

const TEXTS = [
  'The cars were painted red in 2023, for 2,500.00 euros.',
  'I care about the car, and about the paintings.',
  'Le case sono care, e la casa è cara.',
  'Evimizden çıktık ve İstanbul’a gittik.',
  '我的狗叫雷克斯，它是一只比格犬。',
  'ラーメンが好きです。W2378156',
  '강아지는 서울에 있습니다',
  'Der Hund heißt Rex.\nEr wohnt in Köln, cafe\u0301.',
  `A long text. ${'More on the weather. '.repeat(90)} It ends with a red car.`,
  'The snippet has from_seq, and a car.',
];
const QUESTIONS = [
  'Which car was painted?',
  '2500 in 2023',
  'Dove è la casa cara?',
  'ev istanbul',
  '我的狗叫什么',
  'らーめん 2378156',
  '강아지',
  'Wo wohnt der Hund? Café',
  'snippet',
];

const lines = TEXTS.flatMap((text) => [
  [{ type: 'text', text }],
  [{ type: 'output_text', text: `${text} Again.`, annotations: [] }],
  [{ type: 'tool_result', tool_use_id: 't', content: JSON.stringify({ note: text }) }],
  [{ type: 'text', text: 'Nothing.' }],
]).map(
  (parts, i) =>
    `${JSON.stringify({ seq: i + 1, role: 'user', parts, token_count: 0, inserted_at: '2026-01-01T00:00:00.000Z' })}\n`,
);

function search(question: string, slice: LogSlice, tokens: number) {
  const asked = { question, shown: [], slices: [slice], ms: 60_000, isAll: true };
  return searchForWindow(asked, { tokens, count: ({ length }) => length >> 2 });
}

test('a search with the index of a slice finds what one without it finds, in the same order', () => {
  const slice = { lines: Buffer.from(lines.join('')) };
  const index =
    search('car', { ...slice, index: null }, 100).indexes.get(0) ?? assert.fail('no index');
  for (const question of QUESTIONS) {
    for (const tokens of [60, 90, 150, 2000]) {
      const { passages } = search(question, slice, tokens);
      assert.notEqual(passages.text, '', question);
      assert.deepEqual(search(question, { ...slice, index }, tokens).passages, passages, question);
    }
  }
});
