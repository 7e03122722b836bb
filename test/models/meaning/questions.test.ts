import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Questions } from '../../../src/models/meaning/questions.ts';

test('a question that the ranking does not take is not sent to the model', async () => {
  const sent: string[] = [];
  const embed = async (texts: readonly string[]) => {
    sent.push(...texts);
    return [[1]];
  };
  const questions = new Questions({
    embedder: { model: 'small', embed },
    vectors: { isPrepared: true, nearest: async () => [] },
    apps: { of: () => ({ ifStoreFails: 'fail' }) },
  });
  for (const question of [' ', '\ufffc', '?', '👍', 'who is he', '犬', '42']) {
    await questions.meaningOf(question, { askers: [{ id: 'c', metadata: {} }], contexts: ['c'] });
  }
  assert.deepEqual(sent, ['who is he', '犬', '42']);
});
