/** The veto of a cut. Each case lists the user's messages, and how many of the newest a cut keeps. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { losesTask } from '../../../src/gateway/prompts/lost-task.ts';
import { responses } from '../../../src/gateway/protocols/responses.ts';
import { madeRequest } from '../turns/made-request.ts';
import { messagesOf } from './words.ts';

const long = (start: string) => `${start} ${'word '.repeat(200)}`;
const OUTPUTS = [1, 2, 3].map((step) => long(`Result ${step}:`));
const IMAGE = [{ type: 'input_image', image_url: 'https://example.com/screen.png' }];
const NUMBERED = Array.from({ length: 30 }, (_, i) => long(`Q${i}`));

// prettier-ignore
const CASES: [name: string, asked: unknown[], kept: number, isLost: boolean][] = [
  ['only outputs', ['Count.', ...OUTPUTS], 3, true],
  ['a later task and its outputs', ['Count.', ...OUTPUTS, 'Read.', ...OUTPUTS], 4, false],
  ['only the outputs of a later task', ['Count.', ...OUTPUTS, 'Read.', ...OUTPUTS], 3, true],
  ['outputs with the first letters of the task', [long('Research'), ...OUTPUTS], 2, true],
  ['a short output among long ones', ['Count.', ...OUTPUTS, 'Result 4: ok'], 2, true],
  ['outputs under a label of signs', ['Count.', ...['>>> a', '>>> b', '>>> c'].map(long)], 2, true],
  ['only screenshots', ['Book it.', IMAGE, IMAGE, IMAGE], 2, true],
  ['a chat without any text', [IMAGE, IMAGE, IMAGE], 1, false],
  ['short questions', ['Hi', 'Why A?', 'Why B?', 'Why C?'], 1, false],
  ['varied questions', ['Hi', ...['Why', 'How', 'Is', 'Can'].map(long)], 1, false],
  ['questions of one template', ['Context: none', ...Array(3).fill(long('Context:'))], 1, false],
  ['numbered questions', NUMBERED, 1, false],
];

for (const [name, asked, kept, isLost] of CASES) {
  test(`a cut to ${name} is ${isLost ? 'vetoed' : 'made'}`, () => {
    const input = asked.flatMap((content) => [
      { role: 'assistant', content: 'Answer' },
      { role: 'user', content },
    ]);
    const request = responses.messagesOf(madeRequest({ input: input.slice(1) }));
    assert.equal(losesTask(request, request.slice(1 - 2 * kept)), isLost);
  });
}

test('the rules before a task do not stand in for it', () => {
  assert.ok(losesTask(messagesOf('Qrules Qtask A1 O1 A2 O2'), messagesOf('Qrules A2 O2')));
});

test('an agent with tools keeps its task beside screenshots, but long questions are no outputs', () => {
  const screenshot = responses.messagesOf(
    madeRequest({ input: [{ role: 'user', content: IMAGE }] }),
  );
  assert.ok(losesTask([...messagesOf('Qtask c1 r1'), ...screenshot], screenshot));
  assert.ok(!losesTask(messagesOf('Qtask c1 r1 O1 A2 O2'), messagesOf('O2')));
});

test("a task before the provider's compaction vetoes no cut", () => {
  const compaction = { role: 'assistant', parts: [{ type: 'compaction', content: 'Count.' }] };
  const [task, outputs] = [messagesOf('Qtask'), messagesOf('O1 A2 O2 A3 O3')];
  assert.ok(losesTask([...task, ...outputs], outputs.slice(2)));
  assert.ok(!losesTask([...task, compaction, ...outputs], [compaction, ...outputs.slice(2)]));
});
