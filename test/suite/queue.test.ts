/** The queue of `.ci/run`: what runs side by side, what a run records, and how it is continued. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { commandOf } from '../support/long/commands.ts';
import { execute } from '../support/long/execute.ts';
import { Results } from '../support/long/results.ts';
import { runSteps } from '../support/long/run-steps.ts';
import { jobsOf, nextJob } from '../support/long/schedule.ts';
import { listen } from '../support/ports.ts';

const folder = mkdtempDisposableSync(join(tmpdir(), 'fastpaca-queue-'));
after(() => folder.remove());

const CLUSTER = 'test/cluster/cluster.long.ts';
const OTHER_CLUSTER = 'test/cluster/routine.long.ts';
const ALONE = 'test/torture/short-round.long.ts';
const LIGHT = 'test/storage/wal.long.ts';

test('two cores take three steps, and a second cluster only if nothing else waits', () => {
  const next = (waiting: string[], running: string[]): string | undefined =>
    nextJob(jobsOf(waiting), jobsOf(running), 2)?.name;
  assert.equal(next([LIGHT, CLUSTER], ['lint']), CLUSTER);
  assert.equal(next([LIGHT, OTHER_CLUSTER], [CLUSTER]), LIGHT);
  assert.equal(next([OTHER_CLUSTER], [CLUSTER]), OTHER_CLUSTER);
  assert.equal(next(['short'], [CLUSTER, OTHER_CLUSTER]), undefined);
  assert.equal(next([LIGHT], [CLUSTER, 'lint']), LIGHT);
  assert.equal(next([LIGHT], [CLUSTER, 'lint', 'python']), undefined);
  assert.equal(next([ALONE], [LIGHT]), undefined);
  assert.equal(next([LIGHT], [ALONE]), undefined);
  assert.equal(next([ALONE, LIGHT], []), ALONE);
  assert.equal(next([CLUSTER, 'lint'], ['tools']), 'lint');
  assert.equal(next([CLUSTER, 'build'], []), 'build');
});

/** A run in which `failing` fails, and which is stopped as `last` begins. */
async function runOn(commit: string, { resumes = false, failing = '', last = '', editedAt = '' }) {
  const stop = new AbortController();
  const started: string[] = [];
  let output = '';
  const choice = { steps: [ALONE, CLUSTER, LIGHT], share: [LIGHT], installs: false, resumes };
  const { isComplete } = await runSteps(choice, {
    results: new Results(folder.path, () => ({ commit, isChanged: editedAt === started.at(-1) })),
    execute: async (step, logFile) => {
      started.push(step);
      if (step === last) stop.abort();
      writeFileSync(logFile, `output of ${step}`);
      return { hasPassed: step !== failing, seconds: 1, cpuSeconds: 1 };
    },
    print: (text) => void (output += `${text}\n`),
    signal: stop.signal,
  });
  return { isComplete, started: started.toSorted(), output };
}

test('a run goes on after a failure, and --resume repeats only that step', async () => {
  const first = await runOn('a', { failing: CLUSTER });
  assert.deepEqual([first.isComplete, first.started], [false, ['build', CLUSTER, LIGHT, ALONE]]);
  assert.deepEqual(first.output.match(/output of .*/g), [`output of ${CLUSTER}`]);
  assert.ok(first.output.endsWith(`FAILED:\n  ${CLUSTER}\n`), first.output);
  assert.ok(first.output.includes(`repeats:\n  ${LIGHT}\n`), first.output);

  const second = await runOn('a', { resumes: true });
  assert.deepEqual([second.isComplete, second.started], [true, ['build', CLUSTER]]);
  assert.deepEqual((await runOn('a', { resumes: true })).started, []);
});

test('--resume trusts neither another commit nor a pass before a failure', async () => {
  await runOn('b', {});
  assert.equal((await runOn('c', { resumes: true })).started.length, 4);
  await runOn('b', { failing: LIGHT });
  assert.deepEqual((await runOn('b', { resumes: true })).started, ['build', LIGHT]);
});

test('no test runs after a failed build, and no pass counts after an edit', async () => {
  const broken = await runOn('e', { failing: 'build' });
  assert.deepEqual([broken.isComplete, broken.started], [false, ['build']]);
  assert.ok(broken.output.endsWith(`Did not run:\n  ${ALONE}\n  ${CLUSTER}\n  ${LIGHT}\n`));
  assert.match((await runOn('e', { editedAt: 'build' })).output, /The checkout changed/);
  assert.equal((await runOn('e', { resumes: true })).started.length, 4);
});

test('a stopped run ends by naming what did not run', async () => {
  const { isComplete, output } = await runOn('d', { last: CLUSTER });
  assert.equal(isComplete, false);
  assert.ok(output.endsWith(`Did not run:\n  ${CLUSTER}\n  ${LIGHT}\n`), output);
  assert.deepEqual((await runOn('d', { resumes: true })).started, ['build', CLUSTER, LIGHT]);
});

const logFile = join(folder.path, 'log');
const shell = (line: string, signal = new AbortController().signal) =>
  execute(line, { logFile, env: process.env, signal });

test("a step's result has its exit code, its output and the CPU of its children", async () => {
  const { hasPassed, cpuSeconds } = await shell('node -p 1 && echo 2 >&2 && exit 3');
  assert.deepEqual([hasPassed, readFileSync(logFile, 'utf8')], [false, '1\n2\n']);
  assert.ok(cpuSeconds > 0);
  assert.equal((await shell('true')).hasPassed, true);
});

test('no process outlives its step', async () => {
  await using server = createServer();
  const line = `exec 5<>/dev/tcp/127.0.0.1/${await listen(server)}; trap "" TERM; sleep 600 &`;
  const closed = once(server, 'connection').then(([socket]) => once(socket.resume(), 'close'));
  assert.equal((await shell(line)).hasPassed, true);
  await closed;
});

test('a stopped step fails, has time to clean up, and ends the groups that it made', async () => {
  await using server = createServer();
  const script = join(folder.path, 'stopped.mjs');
  const port = await listen(server);
  writeFileSync(
    script,
    `import { spawn } from 'node:child_process';
    import { endOnStop } from ${JSON.stringify(import.meta.resolve('../support/programs.ts'))};
    const line = 'exec 5<>/dev/tcp/127.0.0.1/${port}; sleep 600';
    process.on('exit', () => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 400);
      console.log('cleaned');
    });
    process.on('SIGTERM', () => undefined);
    endOnStop(spawn('bash', ['-c', line], { detached: true }));`,
  );
  const stop = new AbortController();
  const result = shell(`node ${script}; true`, stop.signal);
  const [socket] = await once(server, 'connection');
  const closed = once(socket.resume(), 'close');
  stop.abort();
  assert.equal((await result).hasPassed, false);
  assert.match(readFileSync(logFile, 'utf8'), /cleaned/);
  await closed;
});

test('a file fails if it skips a test, ends early, or fails in its last hook', async () => {
  const files = {
    passes: "test('a', () => {});",
    skips: "test('a', { skip: true }, () => {});",
    exits: "test('a', () => process.exit(0));",
    hook: "after(() => { throw new Error('x'); }); test('a', () => {});",
  };
  const passed: string[] = [];
  for (const [name, code] of Object.entries(files)) {
    const file = join(folder.path, `${name}.mjs`);
    writeFileSync(file, `import { after, test } from 'node:test'; ${code}`);
    const line = `env -u NODE_TEST_CONTEXT ${commandOf(file).line}`;
    if ((await shell(line)).hasPassed) passed.push(name);
  }
  assert.deepEqual(passed, ['passes']);
});
