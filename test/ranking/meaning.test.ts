import assert from 'node:assert/strict';
import { test } from 'node:test';
import { piecesToEmbed } from '../../src/ranking/embedded-pieces.ts';
import { recallAnswer } from '../../src/ranking/passages.ts';

type Content = string | readonly object[];

const NOTES = Array.from({ length: 200 }, (_, i) => `The status of order N${i} is open.`);

function linesOf(messages: readonly Content[]): Buffer {
  const lines = messages.map((content, i) => {
    const parts = typeof content === 'string' ? [{ type: 'text', text: content }] : content;
    const time = new Date(1000 + i);
    return JSON.stringify({
      seq: i + 1,
      role: 'assistant',
      parts,
      token_count: 0,
      inserted_at: time,
    });
  });
  return Buffer.from(`${lines.join('\n')}\n`);
}

/** The pieces of `embedded` that match `pattern` are near the question. */
function logOf(messages: readonly Content[], pattern: RegExp, embedded = messages) {
  const near = piecesToEmbed({ lines: linesOf(embedded) })
    .filter(({ text }) => pattern.test(text))
    .map(({ seq, hash }) => ({ seq, hash, nearness: 8 }));
  return { context: 'chat', slices: [linesOf(messages)], window: [], near };
}

function recall(question: string, logs: ReturnType<typeof logOf>[], since: number | null = null) {
  const flags = { withMatches: false, isAll: true, hidesWindows: false };
  const search = { question, logs, range: { since, until: null }, ms: 60_000, ...flags };
  const answer = recallAnswer(search, {
    tokens: 600,
    count: ({ length }) => Math.ceil(length / 4),
  });
  return (JSON.parse(answer).passages as object[]).map((passage) => JSON.stringify(passage));
}

test('a near piece is found without a word of the question, also after long thinking', () => {
  const text = `${NOTES.slice(0, 70).join(' ')} A puppy, Rex. ${NOTES.slice(70, 140).join(' ')}`;
  const thinking = { type: 'thinking', thinking: 'Let me see. '.repeat(300) };
  for (const message of ['A puppy, Rex.', text, [thinking, { type: 'text', text }]]) {
    const messages = [...NOTES, message, 'Fine.'];
    assert.match(recall('My dog?', [logOf(messages, /puppy/)])[0] ?? '', /Rex/);
  }
});

test('the vector of a former text does not count for an edited message', () => {
  assert.deepEqual(recall('My dog?', [logOf(['Never mind.'], /puppy/, ['A puppy.'])]), []);
});

test('meaning displaces no id, no rare word, and not their answers', () => {
  const messages = [...NOTES, ...Array<string>(10).fill('Hm.'), 'And ZX4711?', 'It left today.'];
  const [first] = recall('status of order ZX4711', [logOf(messages, /open/)]);
  assert.match(first ?? '', /ZX4711.*It left today/);
  const spread = NOTES.map((note, i) => (i % 40 === 0 ? `Quokka ${i}.` : note));
  assert.equal(
    recall('quokka', [logOf(spread, /N1\d\b/)])
      .join()
      .match(/Quokka/g)?.length,
    5,
  );
});

test('a question about a day still gets the overview of its other conversations', () => {
  const other = { ...logOf(['A trip to Bergen.'], /nothing/), context: 'other' };
  assert.match(recall('What did we discuss?', [logOf(NOTES, /open/), other], 1).join(), /Bergen/);
});

test('thinking, files and blank texts get no vector, and a long text only for its beginning', () => {
  const silent = [
    ' \n',
    [{ type: 'thinking', thinking: 'Hm.' }],
    [{ type: 'image', url: 'a.png' }],
  ];
  assert.deepEqual(piecesToEmbed({ lines: linesOf(silent) }), []);
  const pieces = piecesToEmbed({ lines: linesOf(['word '.repeat(100_000)]) });
  assert.equal(pieces.length, 25);
  assert.ok(pieces.every(({ text }) => text.length <= 800));
});

test("each step of an answer is embedded without its thinking, and a tool's data whole", () => {
  const parts = [
    { type: 'text', text: '<think>Secret, so' },
    { type: 'tool-read', toolCallId: 'a', state: 'output-available', output: 'Log.\n</think>\n' },
    { type: 'text', text: 'Secret too.\n</think>\n\nDone.' },
  ];
  const [piece] = piecesToEmbed({ lines: linesOf([parts]) });
  assert.match(piece?.text ?? '', /Log\.\s+<\/think>\s+Done\.$/);
  assert.doesNotMatch(piece?.text ?? '', /Secret/);
});
