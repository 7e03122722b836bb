/** The pace at which a call writes its draft, on a clock that the test moves. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { ApiError } from '../../src/base/errors.ts';
import { DraftWriter } from '../../src/models/draft-writer.ts';
import type { ChunkWrite } from '../../src/service/index.ts';

const shown = ({ offset, lines }: ChunkWrite): string => `${offset}:${lines}`;

function start(t: TestContext) {
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval'] });
  const writes: string[] = [];
  const ends: string[] = [];
  /** The results of the next writes: an error, or whether the call was stopped. */
  const results: (ApiError | boolean)[] = [];
  const writer = new DraftWriter({
    bytesMax: 10,
    onEnded: ({ code }) => ends.push(code),
    write: async (chunks) => {
      writes.push(shown(chunks));
      const result = results.shift() ?? false;
      return result instanceof ApiError ? Promise.reject(result) : result;
    },
  });
  const pass = (ms: number) => {
    t.mock.timers.tick(ms);
    return setImmediate();
  };
  return { writer, writes, ends, results, pass };
}

test('a short answer without a reader writes nothing', async (t) => {
  const { writer, writes, pass } = start(t);
  writer.add('a');
  await pass(1999);
  assert.deepEqual([writer.lastWrites(), writes], [[], []]);
});

test('without a reader, chunks and renewals are written every two seconds, and the rest with the end', async (t) => {
  const { writer, writes, pass } = start(t);
  for (const chunk of ['a', 'b']) writer.add(chunk);
  await pass(2000);
  await pass(2000);
  writer.add('c');
  assert.deepEqual([writes, writer.lastWrites().map(shown)], [['0:a\nb', '2:'], ['2:c']]);
  await pass(2000);
  assert.equal(writes.at(-1), '3:', 'the call is renewed while its end is stored');
});

test('a reader gets the earlier chunks at once, and later ones within a tenth of a second', async (t) => {
  const { writer, writes, pass } = start(t);
  writer.add('a');
  writer.attend();
  await pass(1);
  writer.add('b');
  await pass(100);
  assert.deepEqual(writes, ['0:a', '1:b']);
});

test('a write of unknown fate is repeated as it was, and a refusal or a stop ends the call', async (t) => {
  const { writer, writes, ends, results, pass } = start(t);
  results.push(new ApiError('timeout', ''), true, new ApiError('draft_not_found', ''));
  for (const chunk of ['a', 'b', 'c']) {
    writer.add(chunk);
    await pass(2000);
  }
  assert.deepEqual(
    [writes, ends],
    [
      ['0:a', '0:a', '1:b\nc'],
      ['draft_ended', 'draft_not_found'],
    ],
  );
});

test('a full draft takes no more chunks, and is still renewed', async (t) => {
  const { writer, writes, ends, results, pass } = start(t);
  results.push(new ApiError('payload_too_large', ''));
  for (const chunk of ['a', 'b']) {
    writer.add(chunk);
    await pass(2000);
  }
  assert.deepEqual([writes, ends], [['0:a', '1:'], []]);
});
