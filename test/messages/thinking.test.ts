/** Thinking in the text of an answer: its three forms, and texts that only mention its tags. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withoutThinking } from '../../src/messages/thinking.ts';
import { transcriptOf } from '../../src/providers/index.ts';

const FENCE = '```';

const THINKING: Record<string, [text: string, answer: string]> = {
  'both tags': ['\n<think>\nHm.\n</think>\n\nYes.', 'Yes.'],
  'both tags on one line': ['<think>Hm</think>Yes, </think> ends it.', 'Yes, </think> ends it.'],
  'both tags, and a space after the first': ['<think> the user asks\n</think>\nYes.', 'Yes.'],
  'only the closing tag, at the end of a line': ['So 42</think>\n\nYes.', 'Yes.'],
  'only the closing tag, after a code span': ['Use `x`</think>\n\nYes.', 'Yes.'],
  'only the closing tag, between spaces': ['Hm, ok. </think> Yes.', 'Yes.'],
  'only the closing tag, after backticks in a line': ['I write ```js\n</think>\nYes.', 'Yes.'],
  'only the closing tag': ['Hm.\n</think>\n\nYes.', 'Yes.'],
  'only the closing tag, with CRLF': ['Hm\r\n</think>\r\nYes.', 'Yes.'],
  'only the closing tag, after a sentence': ['Hm, 40%.</think>Yes.', 'Yes.'],
  'only the closing tag, and no thought': ['</think>Yes.', 'Yes.'],
  'only the closing tag, and no answer': ['Hm\n</think>', ''],
  'only the closing tag, after code': [`${FENCE}\nf()\n${FENCE}\n</think>\nYes.`, 'Yes.'],
  'only the closing tag, after a mention': ['Is `<think>` a tag?\n</think>\nYes.', 'Yes.'],
  'only the closing tag, before a mention': ['Hm.\n</think>\nUse <think>.', 'Use <think>.'],
  'only the opening tag': ['<think>\nHm, so', ''],
};

for (const [form, [text, answer]] of Object.entries(THINKING)) {
  test(`thinking with ${form} is left out`, () => {
    assert.equal(withoutThinking(text), answer);
  });
}

test('an answer that mentions a tag loses nothing', () => {
  for (const text of [
    '  No tag.\n',
    'The tag </think> was named.',
    'It opens with <think>, and that is all.',
    '<think> and </think> enclose the thoughts.',
    'It looks like this:\n<think>\nHm.\n</think>\nYes.',
    'It ends with `so.</think>`.',
    "text.split('</think>')",
    'It ends with </think>\n\nand then the answer follows.',
    'Use /.*?</think>/ for it.',
    `Its output:\n${FENCE}text\nHm.\n</think>\n${FENCE}\nStrip that.`,
    'Its output:\n~~~\nHm.\n</think>\n',
    'Its output:\n\n    Hm\n    </think>\n',
  ]) {
    assert.equal(withoutThinking(text), text);
  }
});

test("a transcript loses an assistant's thinking, and nothing of a user's text", () => {
  const said = (role: string) =>
    transcriptOf([{ role, parts: [{ type: 'text', text: 'Hm.\n</think>\nYes.' }] }]);
  assert.equal(said('assistant'), 'assistant: Yes.');
  assert.match(said('user'), /Hm\.\s+<\/think>\s+Yes\./);
});
