/** The single writer, on a database whose batches end when the test says so. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import type { Database } from '../../src/storage/database.ts';
import { DurableWriter, type RowSink } from '../../src/storage/durable-writer.ts';

interface Write extends PromiseWithResolvers<void> {
  readonly sync: boolean;
}

const putRow = (sink: RowSink): void => sink.put(Uint8Array.of(1), Uint8Array.of(2));

function openWriter({ isBehind = false } = {}) {
  const writes: Write[] = [];
  const errors: Error[] = [];
  const write = ({ sync = false } = {}): Promise<void> => {
    const ending = Promise.withResolvers<void>();
    writes.push({ sync, ...ending });
    return ending.promise;
  };
  const batch = () => ({ length: 1, put: () => undefined, write });
  const db = { isBehind, caughtUp: async () => undefined, batch } as unknown as Database;
  const onError = (error: Error): void => void errors.push(error);
  return { writer: new DurableWriter(db, onError, () => undefined), writes, errors };
}

test('every batch is written with a sync', async () => {
  for (const isBehind of [false, true]) {
    const { writer, writes } = openWriter({ isBehind });
    for (const submit of [() => writer.run(putRow), () => writer.runBulk(1, putRow)]) {
      const done = submit();
      await turn();
      writes.at(-1)?.resolve();
      await done;
    }
    assert.deepEqual(
      writes.map(({ sync }) => sync),
      [true, true],
    );
  }
});

test('a job is done only when its own batch is durable', async () => {
  const { writer, writes } = openWriter();
  const done: string[] = [];
  for (const name of ['first', 'second']) writer.submit(putRow, () => done.push(name));
  await turn();
  assert.deepEqual([writes.length, done], [1, []]);
  writes[0]?.resolve();
  await turn();
  assert.deepEqual([writes.length, done], [2, ['first']]);
  writes[1]?.resolve();
  await writer.drained();
  assert.deepEqual(done, ['first', 'second']);
});

test('after a failed write, nothing is written or acknowledged', async () => {
  const { writer, writes, errors } = openWriter();
  const results: (Error | null)[] = [];
  const submit = (): void => writer.submit(putRow, (error) => results.push(error));
  submit();
  submit();
  writes[0]?.reject(new Error('no space left'));
  await turn();
  submit();
  await turn();
  assert.equal(writes.length, 1);
  assert.equal(errors.length, 1);
  assert.match(String(errors[0]), /no space left/);
  assert.deepEqual(results, [errors[0], errors[0], errors[0]]);
});
