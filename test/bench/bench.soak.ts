/** `npm run bench` from end to end, at a small size: every figure is present and every request succeeds. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import type { Measurement } from '../../bench/runner.ts';
import { newDirectory } from '../storage/stores.ts';
import { PREVIOUS_RELEASE, releasedServer } from '../support/released.ts';

const run = promisify(execFile);
const MAIN = join(import.meta.dirname, '../../scripts/run.ts');

const directory = newDirectory();

interface Outcome {
  readonly printed: string;
  readonly measurements: readonly Measurement[];
}

async function bench(...args: string[]): Promise<Outcome> {
  const out = join(directory, 'out.json');
  const { stdout } = await run(process.execPath, [MAIN, 'bench', '--quick', '--seconds', '0.5', '--clients', '4', '--out', out, ...args]);
  const measured: Record<string, Measurement[]> = JSON.parse(await readFile(out, 'utf8'));
  return { printed: stdout, measurements: Object.values(measured).flat() };
}

function assertSound(one: Measurement): void {
  const name = `${one.subject}, ${one.load}`;
  assert.deepEqual(one.errors, [], `${name}: requests failed`);
  const { p50 = NaN, p99 = NaN } = one.latency ?? {};
  assert.ok(one.count > 0 && p50 > 0 && p50 <= p99, `${name}: ${one.count} answers, ${JSON.stringify(one.latency)}`);
  if (process.platform !== 'linux') return;
  for (const figure of ['serverSeconds', 'otherSeconds'] as const) assert.ok((one[figure] ?? -1) >= 0, `${name}: no ${figure}`);
  assert.ok((one.residentBytes ?? 0) > 10_000_000, `${name}: the servers' memory`);
}

test('appends and window reads are measured on raw sockets', async () => {
  const { measurements } = await bench('--scenario', 'append,window', '--nodes', '1', '--contexts', '4', '--messages-each', '3', '--warmup', '0.01');
  assert.equal(measurements.length, 2);
  measurements.forEach(assertSound);
});

test('turns read a window that is cut to the budget', async () => {
  const { printed, measurements } = await bench('--scenario', 'turns', '--nodes', '1', '--against', 'none', '--contexts', '4', '--messages-each', '20,200', '--warmup', '0.05');
  assert.deepEqual(measurements.map(({ subject }) => subject), ['fastpaca', 'fastpaca']);
  for (const one of measurements) {
    assertSound(one);
    const read = (one.messagesRead ?? 0) / one.count;
    assert.ok(read >= (one.load === '20 messages each' ? 10 : 40) && read <= 120, `${one.load}: ${read} messages read`);
  }
  assert.match(printed, /\| fastpaca \| Synced on a majority/);
  assert.doesNotMatch(printed, /reads the window in a call of its own/);
});

test('live answers reach their readers through the client and through answer()', async () => {
  const args = ['--nodes', '1', '--subjects', 'client,answer', '--answers', '2', '--tokens', '5', '--warmup', '0.1', '--runs', '1'];
  const { stdout } = await run(process.execPath, [MAIN, 'bench', 'live', ...args]);
  assert.match(stdout, /^\| 2 \| client( \| [\d.,]+){4} \| –( \| [\d.,]+){2} \|$/m);
  assert.match(stdout, /^\|  \| answer( \| [\d.,]+){7} \|$/m);
});

test('plain calls are timed alone and beside live answers', async () => {
  const args = ['--nodes', '1', '--beside', '--answers', '2', '--tokens', '5', '--warmup', '0.1', '--runs', '1'];
  const { stdout } = await run(process.execPath, [MAIN, 'bench', 'live', ...args]);
  assert.match(stdout, /^\| 2 \| client( \| [\d.,]+){9} \|$/m);
});

test('unknown options are refused with the usage text', async () => {
  const refused = await run(process.execPath, [MAIN, 'bench', '--scenario', 'apend']).catch((error: { code: number; stderr: string }) => error);
  assert.equal('code' in refused ? refused.code : 0, 2);
  assert.match(refused.stderr, /"apend" is none of turns, client, append/);
});

test('a name runs its benchmark, and an unknown one lists the names', async () => {
  await assert.rejects(run(process.execPath, [MAIN, 'bench', 'cost', '--bugdet', '1']), { stderr: /--bugdet[^]*npm run bench -- cost/ });
  await assert.rejects(run(process.execPath, [MAIN, 'bench', 'cots']), { code: 2, stderr: /Unknown name: cots[^]* cost, / });
});

test('scale keeps its data in --dir, and rebuilds it for an older release', async () => {
  const dir = join(directory, 'scale');
  const runScale = async (...more: string[]) => {
    const args = ['--dir', dir, '--contexts', '20', '--nodes', '1', '--rest', '0.1', '--warmup', '0.1', '--runs', '1'];
    const { stdout } = await run(process.execPath, [MAIN, 'bench', 'scale', ...args, ...more]);
    return stdout.match(/(?<=^\| ).+(?= \| 20( \| [\d.,]+){4} \|$)/gm);
  };
  assert.deepEqual(await runScale(), ['this']);
  assert.deepEqual(await readdir(dir), ['20']);
  const previous = join(releasedServer(PREVIOUS_RELEASE), '../..');
  assert.deepEqual(await runScale('--against', previous), [previous, 'this']);
});

test('the gateway is measured, and stores each call once', async () => {
  const args = ['--nodes', '1', '--calls', '2', '--clients', '2', '--seconds', '0.1', '--warmup', '0.01', '--runs', '1', '--answers', '2', '--tokens', '10'];
  const { stdout, stderr } = await run(process.execPath, [MAIN, 'bench', 'gateway', ...args]);
  const rows = ['Streamed calls a second', 'CPU ms a whole call', 'Added ms, 2,000 stored messages', 'CPU ms a paced answer', 'Times'];
  for (const row of rows) assert.match(stdout, new RegExp(`^\\| ${row} \\| -?[\\d.,]+ \\|`, 'm'), stderr);
});

test('the stall of each command is measured', async () => {
  const args = ['--messages', '100,200', '--share', '0.01'];
  const { stdout } = await run(process.execPath, [MAIN, 'bench', 'stalls', ...args]);
  for (const row of ['`append`', '`salvage`', 'All commands']) assert.match(stdout, new RegExp(`^\\| ${row} (\\| [\\d.,]+ ){3}\\| .+ \\|$`, 'm'));
  assert.match(stdout, /^\| rows in tools; .+ \| [\d.,]+ \| 200 200 200 \|$/m);
  assert.match(stdout, /^A plain append of the largest size stalls for [\d.,]+ ms\.\nCases above both/m);
});
