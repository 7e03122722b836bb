/**
 * Bytes written and resident memory of three nodes after a fixed amount of work. Timed windows
 * are too short for this: most bytes are written later, when LevelDB compacts.
 *
 *   npm run bench -- footprint turns|appends COUNT [CHECKOUT]
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { appends, turns } from './applications/fastpaca.ts';
import { partition } from './applications/plans.ts';
import { sampleProcesses } from './measure/proc.ts';
import { fastpaca } from './subjects/fastpaca.ts';

const MESSAGE_BYTES = 440;
const WORKERS = 64;
const CONTEXTS = 256;
const STEPS = 5;

async function measure(isTurns: boolean, count: number, root: string): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'fastpaca-bench-'));
  const options = { nodes: 3, env: {}, directory, profileDirectory: null };
  const servers = await fastpaca('fastpaca', root).start(options);
  try {
    if (servers === null) throw new Error(`${root} has no server`);
    const connection = { urls: servers.urls, workers: WORKERS, root, messageBytes: MESSAGE_BYTES };
    const application = await (isTurns ? turns(connection) : appends(connection, true));
    const ids = Array.from({ length: CONTEXTS }, (_, i) => `footprint-${i}`);
    for (const id of ids) await application.fill(id, 4, 0);
    const before = sampleProcesses(servers.pids())?.writtenBytes ?? 0;
    let done = 0;
    for (let step = 1; step <= STEPS; step++) {
      const start = performance.now();
      await Promise.all(
        partition(ids, WORKERS).map(async (plan, worker) => {
          for (let i = 0; done < (count * step) / STEPS; i++) {
            done++;
            await application.perform(plan[i % plan.length] ?? '', worker);
          }
        }),
      );
      const rate = count / STEPS / ((performance.now() - start) / 1000);
      const sample = sampleProcesses(servers.pids());
      const textBytes = done * MESSAGE_BYTES * (isTurns ? 4 : 1);
      const perByte = ((sample?.writtenBytes ?? NaN) - before) / textBytes;
      const mib = (sample?.residentBytes ?? NaN) / 2 ** 20;
      console.log(
        `${done}: ${rate.toFixed(0)}/s, ${perByte.toFixed(1)} bytes per byte, ${mib.toFixed(0)} MiB`,
      );
    }
  } finally {
    await servers?.stop();
    rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
  }
}

const [work, count, root = join(import.meta.dirname, '..')] = process.argv.slice(2);
if ((work === 'turns' || work === 'appends') && Number(count) >= STEPS) {
  await measure(work === 'turns', Number(count), resolve(root));
} else {
  console.error('usage: npm run bench -- footprint turns|appends COUNT [CHECKOUT]');
  process.exitCode = 2;
}
