/** The pace at which a call writes its draft, on a clock that the test moves. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { ApiError } from '../../../src/base/errors.ts';
import { DraftWriter } from '../../../src/models/draft-writer.ts';
import type { ChunkWrite } from '../../../src/service/index.ts';

const shown = ({ offset, lines }: ChunkWrite): string => `${offset}:${lines}`;

function start(t: TestContext, { now = 0, bytesMax = 10 } = {}) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'], now });
  const writes: string[] = [];
  const ends: string[] = [];
  /** The results of the next writes: an error, or whether the call was stopped. */
  const results: (Error | boolean | Promise<boolean>)[] = [];
  const writer = new DraftWriter({
    bytesMax,
    onEnded: ({ code }) => ends.push(code),
    write: async (chunks) => {
      writes.push(shown(chunks));
      const result = results.shift() ?? false;
      return result instanceof Error ? Promise.reject(result) : result;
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

test('drafts that began at different times are written at the same time', async (t) => {
  for (const now of [10, 490]) {
    const { writes, pass } = start(t, { now });
    await pass(1999 - now);
    assert.deepEqual(writes, []);
    await pass(1);
    assert.deepEqual(writes, ['0:']);
    t.mock.timers.reset();
  }
});

test('chunks of text are joined until somebody follows, and count as one', async (t) => {
  const { writer, writes, pass } = start(t, { bytesMax: 100 });
  for (const delta of 'ab') writer.add(JSON.stringify({ delta }));
  await pass(2000);
  writer.attend();
  for (const delta of 'cd') writer.add(JSON.stringify({ delta }));
  await pass(1);
  assert.deepEqual(writes, ['0:{"delta":"ab"}', '1:{"delta":"c"}\n{"delta":"d"}']);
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

test('chunks are written up to the bound of their bytes, and none after a gap', (t) => {
  const written = (...chunks: string[]) => {
    const { writer } = start(t);
    writer.attend();
    for (const chunk of chunks) writer.add(chunk);
    t.mock.timers.reset();
    return writer.lastWrites().map(shown);
  };
  assert.deepEqual(written('12345', '67890', 'x'), ['0:12345\n67890']);
  assert.deepEqual(written('12345', '678901', 'x'), ['0:12345']);
});

test('the end repeats a write of unknown fate, and later renewals do not', async (t) => {
  const { writer, writes, ends, results, pass } = start(t);
  results.push(new ApiError('rate_limited', ''), new Error('no answer'));
  writer.add('a');
  await pass(2000);
  await pass(2000);
  writer.add('b');
  assert.deepEqual(writer.lastWrites().map(shown), ['0:a', '1:b']);
  await pass(2000);
  assert.deepEqual([writes, ends], [['0:a', '0:a', '2:'], []]);
});

test('writes do not overlap, and a reader gets the next one soon after a slow one', async (t) => {
  const { writer, writes, results, pass } = start(t);
  const slow = Promise.withResolvers<boolean>();
  results.push(slow.promise);
  writer.add('a');
  writer.attend();
  await pass(1);
  writer.add('b');
  await pass(2000);
  assert.deepEqual(writes, ['0:a']);
  slow.resolve(false);
  await pass(0);
  await pass(100);
  assert.deepEqual(writes, ['0:a', '1:b']);
});

test('chunks for a reader are written together', async (t) => {
  const { writer, writes, pass } = start(t);
  writer.attend();
  await pass(1);
  for (const chunk of ['a', 'b']) {
    writer.add(chunk);
    await pass(50);
  }
  await pass(100);
  assert.deepEqual(writes, ['0:', '0:a\nb']);
});

test('a closed writer writes nothing, also if a reader waits', async (t) => {
  const { writer, writes, pass } = start(t);
  writer.attend();
  writer.close();
  await pass(2000);
  assert.deepEqual(writes, []);
});

test('chunks that came during a refused write are left out too', async (t) => {
  const { writer, writes, results, pass } = start(t);
  const slow = Promise.withResolvers<boolean>();
  results.push(slow.promise);
  writer.add('a');
  await pass(2000);
  writer.add('b');
  slow.reject(new ApiError('payload_too_large', ''));
  await pass(0);
  await pass(2000);
  assert.deepEqual(writes, ['0:a', '1:']);
});
