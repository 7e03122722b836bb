/** Mastra's CommonJS build takes the store, which extends a class of its other build. */
import type * as MemoryPackage from '@mastra/memory';
import type * as Adapter from '@fastpaca/client/mastra';

const assert: typeof import('node:assert/strict') = require('node:assert/strict');
const { test }: typeof import('node:test') = require('node:test');
const { Memory }: typeof MemoryPackage = require('@mastra/memory');
const { FastpacaStore }: typeof Adapter = require('@fastpaca/client/mastra');

test('stores a thread', async () => {
  const memory = new Memory({ storage: new FastpacaStore() });
  const { id } = await memory.createThread({ resourceId: 'commonjs', title: 'Brakes' });
  assert.equal((await memory.getThreadById({ threadId: id }))?.title, 'Brakes');
});
