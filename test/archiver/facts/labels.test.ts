import assert from 'node:assert/strict';
import { test } from 'node:test';
import { labelRow } from '../../../archiver/facts/labels.ts';
import { UNOWNED, type Ownership } from '../../../src/contexts/records/people/ownership.ts';
import { MemoryBacklog } from '../../support/archive/memory-archive.ts';

function labelsOf(metadata: object, ownership?: Partial<Ownership>): Record<string, unknown> {
  const source = new MemoryBacklog();
  source.create('c', {
    metadataText: Buffer.from(JSON.stringify(metadata)),
    ...(ownership && { ownership: { ...UNOWNED, ...ownership } }),
  });
  const { state } = source.stored('c');
  const slice = { context: 'c', state, messages: [], removed: [], compactions: [], next: null };
  return { ...labelRow(slice) };
}

const CASES: [string, object, Partial<Ownership> | undefined, string | null][] = [
  ['the metadata of an earlier release', { user_id: 7 }, undefined, '7'],
  ['an owner whom the metadata has left out', {}, { owner: 'ada' }, 'ada'],
  [
    'the owner, although others write',
    { user_id: 'bob' },
    { owner: 'ada', hasAuthors: true },
    'ada',
  ],
  ['nobody in a shared room', { user_id: 'ada' }, { hasAuthors: true }, null],
  ['nobody if only a history points to her', {}, { owner: 'ada', basis: 'history' }, null],
  ['nobody if no index could hold the id', {}, { owner: 'a'.repeat(3000) }, null],
];
for (const [name, metadata, ownership, user] of CASES) {
  test(`user_id is ${name}`, () => assert.equal(labelsOf(metadata, ownership)['user_id'], user));
}

test('app is the application that the metadata has named last', () => {
  assert.equal(labelsOf({ title: 'Refund' }, { keptApp: 'shop' })['app'], 'shop');
});
