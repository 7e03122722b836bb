/** The messages of a request that stand for a window. A word's first letter is its role; `c` is a call and `r` its result. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { chooseMessages } from '../../../src/models/gateway/prompts/cut-request.ts';
import { responses } from '../../../src/models/gateway/protocols/responses.ts';

function itemOf(word: string): object {
  const call_id = word.slice(1);
  if (word[0] === 'c') return { type: 'function_call', call_id, name: 'f', arguments: '{}' };
  if (word[0] === 'r') return { type: 'function_call_output', call_id, output: word };
  if (word[0] === 't') return { type: 'reasoning', id: word, summary: [], encrypted_content: word };
  return { role: { S: 'system', Q: 'user', A: 'assistant' }[word[0] ?? ''], content: word };
}

const messagesOf = (words: string) => responses.messagesOf({ input: words.split(' ').map(itemOf) });

// prettier-ignore
const CASES: [name: string, request: string, window: string, chosen: string, options?: object][] = [
  ['a chat', 'S Q1 A1 Q2 A2 Q3 A3 Q4', 'S Q1 Q3 A3 Q4', 'S Q1 Q3 A3 Q4'],
  ['a window with more answers', 'S Q3 A3 Q4', 'S Q2 A2 Q3 A3 Q4', 'S Q3 A3 Q4'],
  ['a window with only the question', 'S Q1 A1 Q2', 'S Q2', 'S Q2'],
  ['one long turn', 'S Qrules Qtask t1 c1 r1 t2 c2 c3 r2 r3 t4 c4 r4', 'Qrules Qtask c2 c3 r2 r3 c4 r4', 'S Qrules Qtask t2 c2 c3 r2 r3 t4 c4 r4'],
  ['a later task', 'Q1 A1 Q2 c1 r1 c2 r2', 'Q1 Q2 c2 r2', 'Q1 Q2 c2 r2'],
  ['a question that the window has lost', 'Q1 A1 Q2 A2 Q3', 'Q1 A2 Q3', 'Q1 A2 Q3'],
  ['a question that the program has changed', 'Q1 A1 Q2 A2 Q3', 'Q1 Q2+document A2 Q3', 'Q1 Q2 A2 Q3', { isExact: false }],
  ['results that a question follows', 'Q1 c1 r1 c2 r2 Q2', 'Q2', 'Q2'],
  ['a template that alternates', 'S Q1 A1 Q2 A2 Q3', 'S Q1 Q2 A2 Q3', 'S Q2 A2 Q3', { alternates: true }],
];

for (const [name, request, window, chosen, options] of CASES) {
  test(`the choice for ${name}`, () => {
    const indexes = chooseMessages(messagesOf(request), messagesOf(window), {
      isExact: true,
      alternates: false,
      openingChars: 0,
      ...options,
    });
    assert.equal(indexes.map((i) => request.split(' ')[i]).join(' '), chosen);
  });
}
