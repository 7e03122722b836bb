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

/** Ends the write, and lets the next batch begin. */
async function end(write: Write | undefined): Promise<void> {
  write?.resolve();
  await turn();
  await turn();
}

function openWriter({ isBehind = false } = {}) {
  const writes: Write[] = [];
  const errors: Error[] = [];
  const write = ({ sync = false } = {}): Promise<void> => {
    const ending = Promise.withResolvers<void>();
    writes.push({ sync, ...ending });
    return ending.promise;
  };
  const batch = () => ({ length: 1, put: () => undefined, write });
  const db = { batch } as unknown as Database;
  const admitted: number[] = [];
  const admit = (bytes: number): Promise<void> | null => {
    admitted.push(bytes);
    return isBehind ? Promise.resolve() : null;
  };
  const onError = (error: Error): void => void errors.push(error);
  const writer = new DurableWriter(db, { throttle: { admit }, onError, onSynced: () => undefined });
  return { writer, writes, errors, admitted };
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
  await end(writes[0]);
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

test('a batch has urgent jobs first, and 256 KiB of bulk work beside them or 1 MiB alone', async () => {
  const { writer, writes } = openWriter();
  const batches: string[] = [];
  const note = (kind: string) => (): void =>
    void (batches[writes.length] = (batches[writes.length] ?? '') + kind);
  writer.submit(note('u'), () => undefined);
  for (let job = 0; job < 11; job++) void writer.runBulk(128 * 1024, note('b'));
  void writer.run(note('u'));
  let isDrained = false;
  void writer.drained().then(() => (isDrained = true));
  for (const write of writes) {
    assert.equal(isDrained, false);
    await end(write);
  }
  assert.deepEqual([batches, isDrained], [['u', 'ubb', 'bbbbbbbb', 'b'], true]);
});

test('jobs that callbacks submit share the next batch', async () => {
  const { writer, writes } = openWriter();
  let done = 0;
  writer.submit(putRow, () => [1, 2].forEach(() => writer.submit(putRow, () => done++)));
  for (const write of writes) await end(write);
  assert.deepEqual([writes.length, done], [2, 2]);
});

test("other jobs share a batch with Raft's next write, which comes at the end of the turn", async () => {
  const { writer, writes } = openWriter();
  const ignore = (): void => undefined;
  writer.submit(putRow, () => {
    setImmediate(() => writer.submit(putRow, ignore));
    queueMicrotask(() => void writer.run(putRow));
    queueMicrotask(() => void writer.runBulk(1, putRow));
  });
  void writer.run(putRow);
  await turn();
  for (const write of writes) await end(write);
  await writer.drained();
  assert.equal(writes.length, 2);
});

test('after its end or a throwing encoder, the writer refuses jobs, never inside the call', async () => {
  const throwing = (): never => assert.fail('cannot encode');
  for (const isEnded of [true, false]) {
    const { writer, writes } = openWriter();
    if (isEnded) writer.end();
    const results: unknown[] = [];
    writer.submit(isEnded ? putRow : throwing, (error) => results.push(error));
    assert.equal(results.length, 0);
    await assert.rejects(writer.runBulk(1, putRow), isEnded ? /closed/ : /cannot encode/);
    await assert.rejects(writer.run(putRow));
    assert.deepEqual([writes, results], [[], [writer.failure]]);
  }
});

test('a batch waits until the throttle admits its bytes', () => {
  const { writer, writes, admitted } = openWriter({ isBehind: true });
  new Promise((resolve) => writer.submit(putRow, resolve));
  assert.deepEqual([writes.length, admitted], [0, [2]]);
});
