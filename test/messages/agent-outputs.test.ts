/** The guess about outputs. Each case lists the user's messages; those that end in `!` are outputs, and those that begin with `+` follow a tool's result. */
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
  ['long withdrawals among outputs without a label', ['Count.', 'total…!', 'STOP, and…', 'drwx…!', 'Sorry, don’t count…', 'a…!', 'b…!', 'Halt! Nichts…', 'stopped…!']],
  ['labelled outputs that sound like withdrawals', ['Count.', '>>> a…!', '>>> do not…!']],
  ['a long task among labelled outputs', ['Count.', '>>> a…!', 'Research…', '>>> b…!', '>>> ok!']],
  ['a task with the first letters of the outputs', ['Count.', 'Res 1…!', 'Research…', 'Res 2…!']],
  ['one long message in a chat', ['Hi', 'Look…', 'Why?', 'And?']],
  ['questions of one template', ['Context: none', 'Context: a…', 'Context: b…']],
  ['numbered questions', ['Q1 …', 'Q2 …', 'Q30 …']],
  ['a task that is joined to an output', ['Job:\nCount.', 'Output: 1!', 'Output: 2\nJob:\nRead.', 'Output: 3!']],
  ['screenshots', ['Book it.', FILE, FILE]],
  ['an agent with tools', ['Book it.', 'Also…', 'Also…', 'Error: mine', FILE], true],
  ['long reminders', ['Book it.', 'Turn 7…!', '+Turn 8…!', '+Turn 9…!', '+No hotel.', '+Turn 10…!'], true],
  ['short reminders', ['Book it.', '+Turn 1!', '+Turn 2!', '+Turn 3!', '+Turn 4'], true],
  ['interruptions', ['Book it.', '+Skip 1…', '+Skip 2…', '+No, A…', '+No, B…', '+No, C…'], true],
  ['equal questions between turns', ['Book it.', 'Cancel 1', 'Cancel 2', 'Cancel 3'], true],
];

for (const [name, texts, hasTools = false] of CASES) {
  test(`the outputs among ${name}`, () => {
    const [first, ...later] = texts.map((text) => ({
      given: text,
      text: text === FILE ? undefined : text.replaceAll(/^\+|!$/g, ''),
      tokens: text.includes(LONG) ? 500 : 10,
      isRemark: false,
      followsResult: text.startsWith('+'),
    }));
    const outputs = guessOutputs(later, { first, hasTools });
    assert.deepEqual(
      later.filter((message) => outputs.has(message)),
      later.filter(({ given }) => given.endsWith('!')),
    );
  });
}
