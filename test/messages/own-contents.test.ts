/** The contents that a person's export has of edited messages. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ownContents } from '../../src/messages/own-contents.ts';

test('a message of a merged account stays whole after a vote or an edit', () => {
  const contents = ['guest', 'guest'].map((author) => ({ seq: 1, author }));
  assert.deepEqual(ownContents('ada', [1], contents), contents);
});

test("another's message that a merged account has edited does not give his words", () => {
  const contents = ['bob', 'guest'].map((author) => ({ seq: 1, author }));
  assert.deepEqual(ownContents('ada', [1], contents), []);
});
