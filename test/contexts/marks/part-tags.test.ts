/** The tags that a fork puts on the parts of a copied message. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeMessageRow, messageOf, rowLinks } from '../../../src/contexts/records/message.ts';
import {
  isReasoning,
  tagged,
  tagsOf,
  untagged,
  type PartTags,
} from '../../../src/contexts/records/part-tags.ts';
import { assistant, created, reasoning, text, tool } from '../../support/contexts-fixture.ts';

const CALL = { type: 'tool_call', toolCallId: 'a' };
const NONE: PartTags = { prompt: null, copy: '', followsGap: false };
const decoded = (bytes: Uint8Array | undefined) => decodeMessageRow(bytes) ?? assert.fail();
const kindsOf = (bytes: Uint8Array) => messageOf(decoded(bytes)).parts.map(({ kind }) => kind);
const rows = created({}, [assistant(reasoning, text(), CALL)], [tool('a')]);
const [answer, result] = [
  decoded(rows.get('message', 'c', 1)),
  decoded(rows.get('message', 'c', 2)),
];

test('each part keeps its kind, and has only its own tags', () => {
  const tags = [
    { prompt: 0, copy: 'x', followsGap: false },
    { prompt: null, copy: 'x', followsGap: true },
    NONE,
  ];
  const bytes = tagged(answer, (index) => tags[index] ?? NONE);
  assert.deepEqual(kindsOf(bytes).map(tagsOf), tags);
  assert.deepEqual(kindsOf(bytes).map(untagged), kindsOf(answer.bytes));
  assert.deepEqual(kindsOf(bytes).map(isReasoning), [true, false, false]);
});

test('tagging a message again passes its former tags to the callback, and replaces them', () => {
  const first = tagged(answer, () => ({ prompt: 3, copy: 'x', followsGap: true }));
  const second = tagged(decoded(first), (_, before) => ({ ...before, prompt: -1, copy: 'y' }));
  assert.deepEqual(
    kindsOf(second).map(tagsOf),
    Array(3).fill({ prompt: -1, copy: 'y', followsGap: true }),
  );
});

test('a tagged result keeps the link to its call', () => {
  assert.equal(rowLinks(result).length, 1);
  assert.deepEqual(
    rowLinks(decoded(tagged(result, () => ({ ...NONE, followsGap: true })))),
    rowLinks(result),
  );
});

test('a row stays as it is without tags, and with tags that do not fit', () => {
  for (const tags of [NONE, { ...NONE, prompt: 1, copy: 'x'.repeat(128) }])
    assert.equal(
      tagged(answer, () => tags),
      answer.bytes,
    );
});

test('the reasoning of each provider is known by its kind', () => {
  assert.ok(
    ['reasoning', 'thinking', 'redacted_thinking', 'redacted-reasoning'].every(isReasoning),
  );
});
