/**
 * `npm run test:long -- [FOLDER or FILE …]`: runs all *.long.ts, or those of the given paths.
 * Two files run at all times, and more while the machine is idle, because many files mostly wait.
 */
import { globSync, rmSync, writeFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { join, relative } from 'node:path';
import { PassThrough } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { run } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { bundle, ROOT } from '../../scripts/build/bundle.ts';
import report from './reporter.ts';

const FILES_MIN = 2;
const FILES_MAX = 4;
/** A further file starts if this many cores were idle during the last period. */
const IDLE_CORES = 0.5;
const PERIOD_MS = 1000;
/** A file that hangs is ended, and fails. */
const FILE_MS_MAX = 900_000;
/** Runs alone, because its clients take every core. */
const CAMPAIGN = 'test/torture/torture.long.ts';
/** Folders with files of minutes. At the end, such a file would leave a core idle. */
const FIRST = ['cluster', 'deploy', 'sdk', 'admin', 'service', 'raft', 'providers', 'programs'];

function rank(file: string): number {
  const index = FIRST.findIndex((folder) => file.startsWith(`test/${folder}/`));
  return index === -1 ? FIRST.length : index;
}

function filesOf(path: string): string[] {
  const files = globSync(path.endsWith('.ts') ? path : join(path, '**/*.long.ts'));
  if (files.length === 0) throw new Error(`${path} has no long test`);
  return files.map((file) => relative(ROOT, file));
}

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
  for await (const event of run({ files: [file], execArgv, timeout: 600_000, signal })) {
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

const idleMs = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0);

/** Resolves once another file may start. */
async function room(running: ReadonlySet<Promise<unknown>>): Promise<void> {
  while (running.size >= FILES_MIN) {
    const idleBefore = idleMs();
    await Promise.race([sleep(PERIOD_MS), ...running]);
    if (running.size < FILES_MAX && idleMs() - idleBefore >= IDLE_CORES * PERIOD_MS) return;
  }
}

const paths = process.argv.length > 2 ? process.argv.slice(2) : ['test'];
const files = new Set(
  paths
    .flatMap(filesOf)
    .toSorted()
    .toSorted((a, b) => rank(a) - rank(b)),
);
const began = performance.now();
const reported = pipeline(events, report, process.stdout);
await bundleServer();

const hasCampaign = files.delete(CAMPAIGN);
const running = new Set<Promise<unknown>>();
for (const file of files) {
  await room(running);
  const ended: Promise<unknown> = runFile(file).then(() => running.delete(ended));
  running.add(ended);
}
await Promise.all(running);
if (hasCampaign) await runFile(CAMPAIGN);
events.end({ type: 'test:summary', data: { counts, duration_ms: performance.now() - began } });
await reported;
// A file that was ended may have left processes behind, which hold its pipes.
process.stdout.write('', () => process.exit());
