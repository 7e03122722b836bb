/** The marks that a fork puts on the parts of a copied message. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeMessageRow, messageOf, rowLinks } from '../../../src/contexts/records/message.ts';
import {
  isReasoning,
  marked,
  marksOf,
  unmarked,
  type PartMarks,
} from '../../../src/contexts/records/part-marks.ts';
import { assistant, created, reasoning, text, tool } from '../../support/contexts-fixture.ts';

const CALL = { type: 'tool_call', toolCallId: 'a' };
const NONE: PartMarks = { prompt: null, copy: '', followsGap: false };
const decoded = (bytes: Uint8Array | undefined) => decodeMessageRow(bytes) ?? assert.fail();
const kindsOf = (bytes: Uint8Array) => messageOf(decoded(bytes)).parts.map(({ kind }) => kind);
const rows = created({}, [assistant(reasoning, text(), CALL)], [tool('a')]);
const [answer, result] = [
  decoded(rows.get('message', 'c', 1)),
  decoded(rows.get('message', 'c', 2)),
];

test('each part keeps its kind, and has only its own marks', () => {
  const marks = [
    { prompt: 0, copy: 'x', followsGap: false },
    { prompt: null, copy: 'x', followsGap: true },
    NONE,
  ];
  const bytes = marked(answer, (index) => marks[index] ?? NONE);
  assert.deepEqual(kindsOf(bytes).map(marksOf), marks);
  assert.deepEqual(kindsOf(bytes).map(unmarked), kindsOf(answer.bytes));
  assert.deepEqual(kindsOf(bytes).map(isReasoning), [true, false, false]);
});

test('marking a message again passes its former marks to the callback, and replaces them', () => {
  const first = marked(answer, () => ({ prompt: 3, copy: 'x', followsGap: true }));
  const second = marked(decoded(first), (_, before) => ({ ...before, prompt: -1, copy: 'y' }));
  assert.deepEqual(
    kindsOf(second).map(marksOf),
    Array(3).fill({ prompt: -1, copy: 'y', followsGap: true }),
  );
});

test('a marked result keeps the link to its call', () => {
  assert.equal(rowLinks(result).length, 1);
  assert.deepEqual(
    rowLinks(decoded(marked(result, () => ({ ...NONE, followsGap: true })))),
    rowLinks(result),
  );
});

test('a row stays as it is without marks, and with marks that do not fit', () => {
  for (const marks of [NONE, { ...NONE, prompt: 1, copy: 'x'.repeat(128) }])
    assert.equal(
      marked(answer, () => marks),
      answer.bytes,
    );
});

test('the reasoning of each provider is known by its kind', () => {
  assert.ok(
    ['reasoning', 'thinking', 'redacted_thinking', 'redacted-reasoning'].every(isReasoning),
  );
});
