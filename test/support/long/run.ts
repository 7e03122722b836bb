/**
 * `npm run test:long -- [PART, FOLDER or FILE …]`: runs all *.long.ts, or those that are named.
 * With UPDATE_TIMES=1, on Linux, it records the times by which they are scheduled.
 */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { run } from 'node:test';
import { bundle, ROOT } from '../../../scripts/build/bundle.ts';
import { packTarball } from '../../sdk/package.ts';
import report from '../reporter.ts';
import { filesOf } from './parts.ts';
import { canRunTogether, jobsOf, type Job } from './schedule.ts';
import { recordTimes } from './times.ts';

/** A file that hangs is ended, and fails. */
const FILE_MS_MAX = 1_500_000;

/** The tests start hundreds of nodes, and a bundled one starts in half the time. */
async function bundleServer(): Promise<void> {
  const folder = join(ROOT, 'node_modules/.cache/server');
  rmSync(folder, { recursive: true, force: true });
  await bundle(folder, {
    external: ['level', 'classic-level'],
    entries: { server: 'src/main.ts' },
  });
  // Else Node parses each module once more, to learn its kind.
  writeFileSync(join(folder, 'package.json'), '{"type":"module"}');
  process.env['TEST_SERVER'] = join(folder, 'server.js');
}

const events = new PassThrough({ objectMode: true });
const counts = { tests: 0, passed: 0, skipped: 0 };

async function runFile(file: string): Promise<void> {
  const signal = AbortSignal.timeout(FILE_MS_MAX);
  let hasEnded = false;
  // Only the simulation runs for long enough to repay V8's top compiler.
  const execArgv = file.startsWith('test/raft/') ? [] : ['--max-opt=2'];
  for await (const event of run({ files: [file], execArgv, timeout: FILE_MS_MAX, signal })) {
    if (event.type !== 'test:summary' || event.data.file !== undefined) {
      hasEnded ||= event.type === 'test:summary';
      events.write(event);
      continue;
    }
    if (!event.data.success) process.exitCode = 1;
    counts.tests += event.data.counts.tests;
    counts.passed += event.data.counts.passed;
    counts.skipped += event.data.counts.skipped;
  }
  if (hasEnded) return;
  console.log(`FAILED ${file} ended before its last test`);
  process.exitCode = 1;
}

/** Of all child processes that have ended: `cutime` and `cstime` in proc_pid_stat(5). */
function childrenCpuSeconds(): number {
  const fields = readFileSync('/proc/self/stat', 'utf8').split(' ');
  return (Number(fields[15]) + Number(fields[16])) / 100;
}

/** Returns a `runFile` that records its times. */
function recording(): typeof runFile {
  let counted = childrenCpuSeconds();
  return async (file) => {
    const started = performance.now();
    await runFile(file);
    const cpuSeconds = childrenCpuSeconds() - counted;
    counted += cpuSeconds;
    recordTimes(file, { seconds: (performance.now() - started) / 1000, cpuSeconds });
  };
}

const names = process.argv.length > 2 ? process.argv.slice(2) : ['test'];
const waiting = new Set(jobsOf(names.flatMap(filesOf)));
const began = performance.now();
const reported = pipeline(events, report, process.stdout);
await bundleServer();
process.env['TEST_CLIENT'] = await packTarball();

const runOne = process.env['UPDATE_TIMES'] ? recording() : runFile;
const running = new Map<Job, Promise<unknown>>();
while (waiting.size + running.size > 0) {
  for (const job of waiting) {
    if (!canRunTogether([...running.keys(), job])) continue;
    waiting.delete(job);
    const ended = runOne(job.name).then(() => running.delete(job));
    running.set(job, ended);
  }
  await Promise.race(running.values());
}
events.end({ type: 'test:summary', data: { counts, duration_ms: performance.now() - began } });
await reported;
// A file that was ended may have left processes behind, which hold its pipes.
process.stdout.write('', () => process.exit());
