/** When messages are written and acknowledged, with a scripted backlog and database. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { splitRow } from '../../archiver/archived-rows.ts';
import { contextState, type SliceBounds } from '../../archiver/backlog.ts';
import { FlushLoop } from '../../archiver/flush-loop.ts';
import { StaleProof } from '../../archiver/positions/ports.ts';
import { groupOf } from '../../src/base/context-id.ts';
import type { ArchiveAck } from '../../src/contexts/index.ts';
import { created, user } from '../support/contexts-fixture.ts';

const ignore = (): undefined => undefined;
const rows = created({}, [user()]);
const STATE = contextState(rows, 'c', () => '{}');
const MESSAGE = splitRow(1, rows.get('message', 'c', 1) ?? assert.fail(), () => Buffer.from('{}'));
const METRIC = { set: ignore, inc: ignore, reset: ignore, observe: ignore };
const SOUND = {
  batchSize: 3,
  mayWrite: true,
  fault: null as string | null,
  deposed: '',
  rejected: '',
  error: null as Error | null,
  failure: null as string | null,
  grownBy: 0,
};

/** `lastSeqs`: the unarchived messages of each context. The clock moves only when the test says so. */
function open(
  t: TestContext,
  lastSeqs: Record<string, number>,
  change: Partial<typeof SOUND> = {},
) {
  const world = { ...SOUND, ...change, now: 0 };
  t.mock.method(performance, 'now', () => world.now);
  const acked: string[] = [];
  const archived = new Map<string, number>();
  const proved: number[] = [];
  const backlog = {
    async *pending() {
      for (const [context, lastSeq] of Object.entries(lastSeqs)) {
        const archivedSeq = archived.get(context) ?? 0;
        if (archivedSeq < lastSeq) yield { context, lastSeq, archivedSeq, version: 1 };
      }
    },
    async read(context: string, { fromSeq, countMax }: SliceBounds) {
      const left = (lastSeqs[context] ?? 0) + world.grownBy - fromSeq + 1;
      const messages = Array.from({ length: Math.min(countMax, left) }, (_, i) => ({
        ...MESSAGE,
        seq: fromSeq + i,
      }));
      const next = left > countMax ? { fromSeq: fromSeq + countMax, afterVersion: 1 } : null;
      return { context, state: STATE, messages, removed: [], compactions: [], next };
    },
    async ack(acks: ArchiveAck[]) {
      if (acks.length > 0) acked.push(acks.map(({ context, upto }) => context + upto).join(' '));
      for (const { context, upto } of acks) archived.set(context, upto);
    },
  };
  const query = async (sql: string) => {
    if (sql.includes('IS DISTINCT FROM i.body'))
      return { rows: world.rejected === '' ? [] : [{ context_id: world.rejected, seq: 1 }] };
    if (!sql.includes('INSERT INTO contexts')) return { rows: [] };
    if (world.error !== null) throw world.error;
    return { rows: [{ contexts: 99, rows: 0, bytes: 0 }] };
  };
  const writerOf = (context: string) =>
    [groupOf(context), { group: groupOf(context), isLive: context !== world.deposed }] as const;
  const writers = {
    open: ignore,
    ready: () => new Map(Object.keys(lastSeqs).map(writerOf)),
    transact(groups: object[], work: (client: object) => unknown) {
      if (groups.length > 0) proved.push(groups.length);
      return work({ query });
    },
  };
  const options = {
    config: { batchSize: world.batchSize, flushIntervalMs: 3_600_000 },
    backlog,
    metrics: new Proxy({}, { get: () => METRIC }),
    log: { info: ignore, warn: ignore, error: ignore },
    random: () => 0.999,
  };
  const parts = {
    pool: { query },
    watch: Object.assign(world, { observe: ignore }),
    writers,
    repair: { step: async () => false },
    indexCleaner: { resume: ignore },
    onFlushed: () => world.failure,
  };
  const loop = new FlushLoop(options as never, parts as never);
  t.after(() => loop.close(ignore));
  /** The acknowledged batches, once the loop pauses. */
  const flushed = async (): Promise<string[]> => {
    for (let i = 0; i < 20; i++) await turn();
    return acked.splice(0);
  };
  const after = (ms: number): Promise<string[]> => {
    world.now += ms;
    loop.wake();
    return flushed();
  };
  loop.start();
  return { world, loop, flushed, after, proved, state: () => loop.job.report().state };
}

test('batches span contexts, prove their groups, and are acknowledged in order', async (t) => {
  const { loop, flushed, proved } = open(t, { a: 2, b: 5, c: 1 });
  assert.deepEqual(await flushed(), ['a2 b1', 'b4', 'b5 c1']);
  assert.deepEqual([proved[0], proved.at(2), loop.job.backlog], [2, 1, 8]);
  assert.notEqual(loop.job.report().succeededAt, null);
});

test('a flush ends at the messages that were pending when it began', async (t) => {
  assert.deepEqual(await open(t, { a: 4 }, { grownBy: 9 }).flushed(), ['a3', 'a6']);
});

test('only a full batch is written before the interval', async (t) => {
  const lastSeqs = { a: 0 };
  const { loop, flushed } = open(t, lastSeqs);
  await flushed();
  lastSeqs.a = 3;
  loop.noteAppended(2);
  assert.deepEqual(await flushed(), []);
  loop.noteAppended(1);
  assert.deepEqual(await flushed(), ['a3']);
});

test('a group that is no longer led here is not acknowledged', async (t) => {
  assert.deepEqual(await open(t, { a: 1, b: 1 }, { deposed: 'a' }).flushed(), ['b1']);
});

test('a rejected context is not acknowledged, fails the job, and is tried again after a minute', async (t) => {
  const { world, flushed, after, state } = open(t, { a: 1, b: 3 }, { rejected: 'b' });
  assert.deepEqual([await flushed(), state()], [['a1'], 'failing']);
  world.rejected = '';
  assert.deepEqual([await after(59_999), state()], [[], 'failing']);
  assert.deepEqual([await after(1), state()], [['b3'], 'ok']);
});

test('nothing is written without the right to, and a wrong archive needs an operator', async (t) => {
  const { world, loop, flushed, after, state } = open(t, { a: 2 }, { mayWrite: false });
  assert.deepEqual([await flushed(), state(), loop.job.backlog], [[], 'ok', 2]);
  world.fault = 'behind';
  assert.deepEqual([await after(0), state(), loop.isUnusable], [[], 'failing', true]);
  Object.assign(world, { fault: null, mayWrite: true });
  assert.deepEqual([await after(200), state(), loop.isUnusable], [['a2'], 'ok', false]);
});

test('after a timeout the loop backs off, halves its batch, and grows it again', async (t) => {
  const error = new Error('Query read timeout');
  const { world, loop, flushed, after, state } = open(t, { a: 1000 }, { batchSize: 400, error });
  assert.deepEqual([await flushed(), state(), loop.isUnusable], [[], 'failing', false]);
  world.error = null;
  assert.deepEqual(await after(0), []);
  const uptos = (await after(200)).map((ack) => Number(ack.slice(1)));
  const sizes = uptos.map((upto, i) => upto - (uptos[i - 1] ?? 0));
  assert.deepEqual([sizes[0], Math.max(...sizes) > 200, uptos.at(-1)], [200, true, 1000]);
});

test('the backoff grows while Postgres answers, but refuses the writes', async (t) => {
  const { flushed, after, proved } = open(t, { a: 1 }, { error: new Error('permission denied') });
  await flushed();
  for (let i = 0; i < 4; i++) await after(200);
  assert.equal(proved.length, 3);
});

test('only 25 stale proofs in a row are a failure', async (t) => {
  const { after, state, proved } = open(t, { a: 1 }, { error: new StaleProof('stale') });
  for (let i = 0; i < 30 && state() === 'ok'; i++) await after(0);
  assert.deepEqual([state(), proved.length], ['failing', 25]);
});

test('the job fails while the work after a flush does', async (t) => {
  const { loop, flushed } = open(t, {}, { failure: 'cannot trim' });
  await flushed();
  assert.equal(loop.job.report().error?.reason, 'cannot trim');
});
