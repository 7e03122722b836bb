/** `npm run bench` from end to end, at a small size: every figure is present and every request succeeds. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import type { LoadResult } from '../../bench/load/job.ts';
import type { Measurement } from '../../bench/runner.ts';

const run = promisify(execFile);
const MAIN = join(import.meta.dirname, '../../scripts/run.ts');

let directory = '';
before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'fastpaca-bench-test-'));
});
after(() => rm(directory, { recursive: true, force: true }));

interface Outcome {
  readonly printed: string;
  readonly measurements: readonly Measurement[];
}

async function bench(...args: string[]): Promise<Outcome> {
  const out = join(directory, 'out.json');
  const { stdout } = await run(process.execPath, [MAIN, 'bench', '--quick', '--seconds', '0.5', '--clients', '4', '--out', out, ...args]);
  const { measurements } = JSON.parse(await readFile(out, 'utf8')) as { measurements: Measurement[] };
  return { printed: stdout, measurements };
}

function assertSound(name: string, result: LoadResult): void {
  assert.deepEqual(result.errorKinds, {}, `${name}: requests failed`);
  assert.equal(result.unanswered, 0, `${name}: requests stayed unanswered`);
  assert.ok(result.requests > 0 && result.units >= result.requests, `${name}: nothing was answered`);
  const { p50 = NaN, p95 = NaN, p99 = NaN, p999 = NaN, max = NaN } = result.latency ?? {};
  assert.ok(p50 > 0 && p50 <= p95 && p95 <= p99 && p99 <= p999 && p999 <= max, `${name}: percentiles ${JSON.stringify(result.latency)}`);
  if (process.platform !== 'linux') return;
  for (const figure of ['serverCpuSeconds', 'serverResidentBytes', 'otherCpuSeconds'] as const) assert.ok((result[figure] ?? -1) >= 0, `${name}: no ${figure}`);
  assert.ok((result.serverResidentBytes ?? 0) > 10_000_000, `${name}: the servers' memory`);
}

test('batches, reads and mixed loads are measured', async () => {
  const { measurements } = await bench('--scenario', 'batches', '--nodes', '1', '--operation', 'append,tail,window,mixed', '--messages-each', '3', '--batch', '5');
  const results = new Map(measurements.map(({ point, result }) => [point.operation, result]));
  assert.deepEqual([...results.keys()], ['append', 'tail', 'window', 'mixed']);
  for (const [operation, result] of results) assertSound(operation, result);
  const { append, tail } = Object.fromEntries(results);
  assert.equal(append?.units, (append?.requests ?? 0) * 5, 'messages are counted, not calls');
  assert.ok((tail?.answerBytes ?? 0) / (tail?.requests ?? 1) > 3 * 440, 'a tail read brings the messages that were filled in');
});

test('a fixed rate and streams are measured', async () => {
  const { measurements } = await bench('--scenario', 'open,fanout', '--nodes', '1', '--rate', '100', '--subscribers', '10');
  assert.deepEqual(measurements.map(({ scenario }) => scenario), ['open', 'fanout']);
  for (const { scenario, result } of measurements) assertSound(scenario, result);
  const [open, fanout] = measurements.map(({ result }) => result);
  // A machine that is late catches up; as fast as answers come it would be thousands.
  assert.ok((open?.requests ?? 0) > 0 && (open?.requests ?? 0) < 300 * (open?.seconds ?? 0), `100 a second, not ${open?.requests} in ${open?.seconds} s`);
  assert.ok((fanout?.frames ?? 0) > 0 && (fanout?.frameLatency?.p50 ?? 0) > 0, 'frames are counted and timed');
});

test('turns read a window that is cut to the budget', async () => {
  const { printed, measurements } = await bench('--scenario', 'turns', '--nodes', '1', '--against', 'none', '--contexts', '4', '--messages-each', '20,200', '--warmup', '0.05');
  assert.deepEqual(measurements.map(({ subject }) => subject), ['fastpaca', 'fastpaca']);
  for (const { subject, point, result } of measurements) {
    assertSound(subject, result);
    const read = (result.messagesRead ?? 0) / result.units;
    assert.ok(read >= (point.messagesEach === 20 ? 10 : 40) && read <= 120, `${subject}, ${point.label}: ${read} messages read`);
  }
  assert.match(printed, /\| fastpaca \| Synced on a majority/);
  assert.doesNotMatch(printed, /reads the window in a call of its own/);
});

test('live answers reach their readers through the client and through answer()', async () => {
  const args = ['--nodes', '1', '--subjects', 'client,answer', '--answers', '2', '--tokens', '5', '--runs', '1'];
  const { stdout } = await run(process.execPath, [MAIN, 'bench', 'live', ...args]);
  assert.match(stdout, /^\| 2 \| client( \| [\d.,]+){5} \|$/m);
  assert.match(stdout, /^\| 2 \| answer( \| [\d.,]+){6} \|$/m);
});

test('unknown options are refused with the usage text', async () => {
  const refused = await run(process.execPath, [MAIN, 'bench', '--scenario', 'apend']).catch((error: { code: number; stderr: string }) => error);
  assert.equal('code' in refused ? refused.code : 0, 2);
  assert.match(refused.stderr, /apend is none of turns, client, append/);
});

test('a name runs its benchmark, and an unknown one lists the names', async () => {
  await assert.rejects(run(process.execPath, [MAIN, 'bench', 'cost', '--bugdet', '1']), { stderr: /--bugdet[^]*npm run bench -- cost/ });
  await assert.rejects(run(process.execPath, [MAIN, 'bench', 'cots']), { code: 2, stderr: /Unknown name: cots[^]* cost, / });
});

test('scale fills a folder, measures a copy of it, and keeps only the folder', async () => {
  const dir = join(directory, 'scale');
  const { stdout } = await run(process.execPath, [MAIN, 'bench', 'scale', '--dir', dir, '--contexts', '20', '--turns', '10', '--runs', '1']);
  assert.match(stdout, /^\| this \| 20( \| [\d.]+){5} \|$/m);
  assert.deepEqual(await readdir(dir), ['20']);
});
