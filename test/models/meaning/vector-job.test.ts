import assert from 'node:assert/strict';
import { test } from 'node:test';
import { VectorJob, type VectorJobOptions } from '../../../src/models/meaning/vector-job.ts';
import { UpstreamError } from '../../../src/models/upstream.ts';
import { KeptLog } from '../../support/archive/memory-archive.ts';

type Step = 'prepare' | 'check' | 'embed' | 'finish';

/** An answer to a read of lines, with only the next seq. */
const LINES = Buffer.alloc(8);
LINES.writeDoubleBE(2);

/** Runs five rounds without pauses. Returns the job's state at the beginning of each step. */
async function run(backlog: 0 | 1, fails: (step: Step, round: number) => boolean) {
  const states: Record<Step, string[]> = { prepare: [], check: [], embed: [], finish: [] };
  let round = 0;
  let waiting = [{ context: 'c', seq: 1, ticket: 't', isNeeded: true }].slice(0, backlog);
  async function take(step: Step): Promise<void> {
    states[step].push(vectorJob.job.report().state);
    if (step === 'check' || step === 'embed') embedder.isAnswering = !fails(step, round);
    if (embedder.isAnswering) embedder.dimensions = 1;
    if (step === 'prepare') vectors.isPrepared = !fails(step, round);
    if (fails(step, round)) throw new UpstreamError(`${step} failed`);
  }
  const embedder = {
    model: 'small',
    dimensions: 0,
    check: () => take('check'),
    isAnswering: false,
    afterQuestions: async () => undefined,
    embedPassages: () => take('embed').then(() => [[1]]),
  };
  const queue = {
    state: async () => ({ name: 'small', dimensions: 1, isListed: true }),
    count: async () => waiting.length,
    countOld: async () => 0,
    next: async () => waiting,
    unchanged: async (messages: unknown[]) => messages,
    finish: () => take('finish').then(() => (waiting = [])),
  };
  const vectors = { queue, prepare: () => take('prepare'), isPrepared: true, mayWrite: true };
  const vectorJob = new VectorJob({
    embedder,
    vectors,
    store: {
      typed: { info: async () => ({ metadata: {}, last_seq: 1 }) },
      reads: { read: async () => ({ body: LINES }) },
      scanner: { ask: async () => [{ seq: 1, hash: 0, text: 'A puppy.' }] },
    },
    apps: { of: () => ({}) },
    leads: () => true,
    logger: new KeptLog(),
  } as unknown as VectorJobOptions);
  await new Promise<void>((resolve) => {
    vectorJob.job.pause = async () => {
      if (++round > 5) resolve();
      return round <= 5;
    };
    vectorJob.start();
  });
  return { states, waiting, vectorJob };
}

test('without a backlog, the job stays failing while it checks a failed model again', async () => {
  const { states, vectorJob } = await run(0, (step) => step === 'check');
  assert.deepEqual(states.check, ['ok', 'failing', 'failing', 'failing', 'failing']);
  assert.equal(vectorJob.job.report().succeededAt, null);
});

test('the job stays failing while the model takes only its check', async () => {
  const { states } = await run(1, (step) => step === 'embed');
  assert.deepEqual(states.embed, ['ok', 'failing', 'failing', 'failing', 'failing']);
});

test('vectors that Postgres refuses for a while are paid for once', async () => {
  const { states, waiting } = await run(1, (step, round) => step === 'finish' && round < 5);
  assert.equal(states.embed.length, 1);
  assert.deepEqual(waiting, []);
});

test('the backlog is unknown once its tables cannot be read', async () => {
  const { vectorJob } = await run(0, (step, round) => step === 'prepare' && round > 3);
  assert.equal(vectorJob.backlog, null);
});
