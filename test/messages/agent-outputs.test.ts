/** The guess about outputs. Each case lists the user's messages; those that end in `!` are outputs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { guessOutputs } from '../../src/messages/agent-outputs.ts';

const LONG = '…';
const FILE = 'file!';

// prettier-ignore
const CASES: [name: string, asked: string[], hasTools?: boolean][] = [
  ['short questions', ['Hi', 'Why A?', 'Why B?', 'Why C?']],
  ['short outputs with a name', ['Count.', 'Observation: 3!', 'Error: none!', 'Now read.']],
  ['long outputs without a label', ['Count.', 'total…!', 'drwx…!', 'Stop that.', 'def f…!']],
  ['a long task among labelled outputs', ['Count.', '>>> a…!', 'Research…', '>>> b…!', '>>> ok!']],
  ['a task with the first letters of the outputs', ['Count.', 'Res 1…!', 'Research…', 'Res 2…!']],
  ['one long message in a chat', ['Hi', 'Look…', 'Why?', 'And?']],
  ['questions of one template', ['Context: none', 'Context: a…', 'Context: b…']],
  ['numbered questions', ['Q1 …', 'Q2 …', 'Q30 …']],
  ['a task that is joined to an output', ['Job:\nCount.', 'Output: 1!', 'Output: 2\nJob:\nRead.', 'Output: 3!']],
  ['screenshots', ['Book it.', FILE, FILE]],
  ['an agent with tools', ['Book it.', 'Also…', 'Also…', 'Error: mine', FILE], true],
];

for (const [name, texts, hasTools = false] of CASES) {
  test(`the outputs among ${name}`, () => {
    const [first, ...later] = texts.map((text) => ({
      given: text,
      text: text === FILE ? undefined : text,
      tokens: text.includes(LONG) ? 500 : 10,
      isRemark: false,
    }));
    const outputs = guessOutputs(later, { first, hasTools });
    assert.deepEqual(
      later.filter((message) => outputs.has(message)),
      later.filter(({ given }) => given.endsWith('!')),
    );
  });
}
