/** What SQL counts as a tool call or a copy: docs/analytics.md. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { factColumns, messageFacts } from '../../../archiver/facts/messages.ts';
import type { ForkOrigin } from '../../../src/contexts/records/index.ts';
import {
  assistant,
  call,
  created,
  result,
  text,
  tool,
  user,
} from '../../support/contexts-fixture.ts';
import { splitRow } from '../../../archiver/archived-rows.ts';

const rows = created({}, [user(), assistant(text(), call('a')), tool('a')]);

/** The facts of this body with the head of a stored message. */
function factsOf(body: object, seq = 1, origin?: ForkOrigin) {
  const row = rows.get('message', 'c', seq) ?? assert.fail();
  const { rowHead } = splitRow(seq, row, () => row);
  return messageFacts([
    { context: 'c', seq, origin, rowHead, body: Buffer.from(JSON.stringify(body)) },
  ]);
}

async function toolsOf(parts: object[], seq = 1): Promise<Record<string, unknown>[]> {
  return JSON.parse(factColumns(await factsOf({ role: 'assistant', parts }, seq))[1]);
}

test('a copy comes from the source of a fork, or has the mark of the gateway', async () => {
  const copied = async (...given: Parameters<typeof factsOf>) =>
    factColumns(await factsOf(...given))[0].at(-1);
  const fork = { forkedFrom: { seq: 1 }, copiedSeq: 1, createdAt: 0 } as ForkOrigin;
  const marked = (value: unknown) => copied({ metadata: { fastpaca_copy: value } });
  const found = [copied({}), copied({}, 1, fork), copied({}, 2, fork), marked(true), marked('no')];
  assert.deepEqual(await Promise.all(found), [0, 1, 0, 1, 0]);
});

test('a result names its call by message and part, both counted from 1', async () => {
  assert.deepEqual(await toolsOf([result('a')], 3), [
    {
      context_id: 'c',
      seq: 3,
      ordinal: 1,
      kind: 'result',
      type: 'tool_result',
      call_id: 'a',
      name: null,
      is_error: false,
      shares_id: false,
      call_seq: 2,
      call_ordinal: 2,
    },
  ]);
});

test('each tool part has a row with its kind and name, and only results fail', async () => {
  const found = await toolsOf([
    text(),
    { ...call('a'), name: 'ls\0', is_error: true },
    { ...result('a'), is_error: true },
    { type: 'tool-grep', toolCallId: 'b', state: 'output-error', errorText: 'no' },
    { type: 'tool-result', toolCallId: 'c' },
    call('d'),
    call('d'),
  ]);
  assert.deepEqual(
    found.map((row) =>
      ['ordinal', 'kind', 'name', 'is_error', 'shares_id', 'call_seq'].map((column) => row[column]),
    ),
    [
      [2, 'call', 'ls\ufffd', false, false, null],
      [3, 'result', null, true, false, null],
      [4, 'both', 'grep', true, false, null],
      [5, 'result', null, false, false, null],
      [6, 'call', null, false, true, null],
      [7, 'call', null, false, true, null],
    ],
  );
});
