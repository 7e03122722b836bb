/** The messages of a window that the model gets as its request spells them. They have a `+`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { WireMessage } from '../../../src/ingest/index.ts';
import { windowMessages } from '../../../src/gateway/protocols/window-messages.ts';
import { listOf } from './made-request.ts';

/** A word's first letter is its role; `t` is reasoning. */
function messageOf({ value: { word } }: WireMessage) {
  const text = String(word).replace('+', '');
  const role = { S: 'system', Q: 'user' }[text.charAt(0)] ?? 'assistant';
  return { role, parts: [{ type: text.startsWith('t') ? 'reasoning' : 'text', text }] };
}

// prettier-ignore
const CASES: [name: string, window: string, request: string, got: string, fields?: object][] = [
  ['a cut', 'S Q1 Q3 A3 Q4', 'S Q1 A1 Q2 A2 Q3 A3 Q4', 'S+ Q1+ Q3+ A3+ Q4+'],
  ['a request of one message', 'Q1 A1 Q2', 'Q2', 'Q1 A1 Q2'],
  ['a translation', 'Q1 A1 Q2', 'Q1 A1 Q2', 'Q1 A1 Q2', { changed: undefined }],
  ['a changed opening', 'S Q1 A1 Q2', 'S Q1 A1 Q2', 'S+ Q1 A1+ Q2+', { changed: [1] }],
  ['a changed message', 'Q1 A1 Q2 A2 Q3', 'Q1 A1 Q2 A2 Q3', 'Q1+ A1 Q2 A2+ Q3+', { changed: [2] }],
  ['another history', 'Q1 A1 Q2 A2 Q3', 'Q9 A1 A2 Q3', 'Q1 A1 Q2 A2+ Q3+'],
  ['reasoning that the program has dropped', 'Q1 A1 Q2 t2 A2 Q3', 'Q1 A1 Q2 A2 Q3', 'Q1+ A1+ Q2+ A2+ Q3+'],
  ['the same in a dialect', 'Q1 A1 Q2 t2 A2 Q3', 'Q1 A1 Q2 A2 Q3', 'Q1+ A1 Q2+ t2 A2 Q3+', { dialect: 'qwen' }],
  ["reasoning before the request's first message", 'Q1 t1 A1 Q2', 'A1 Q2', 'Q1 t1 A1 Q2+'],
  ['other reasoning', 'Q1 t1 A1 Q2', 'Q1 t9 A1 Q2', 'Q1+ t1 A1 Q2+'],
  ['a request that repeats its opening at the end', 'Q1 A1 Q1 Q2', 'Q1 Q2', 'Q1+ A1 Q1 Q2+'],
];

for (const [name, window, request, got, fields] of CASES) {
  test(`the spelling of a window with ${name}`, () => {
    const messages = listOf(window.split(' ').map((word) => ({ word })));
    const sent = request.split(' ').map((word) => ({ word: `${word}+` }));
    const shown = { messages, fields: { changed: [], ...fields } } as never;
    const list = windowMessages(shown, { fields: {}, messages: listOf(sent) }, messageOf);
    assert.equal(list.map(({ value }) => value['word']).join(' '), got);
  });
}
