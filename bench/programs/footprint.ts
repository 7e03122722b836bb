/**
 * Bytes written and resident memory of three nodes after a fixed amount of work. Timed windows
 * are too short for this: most bytes are written later, when LevelDB compacts.
 */
import { appends, turns } from '../applications/fastpaca.ts';
import { partition } from '../applications/plans.ts';
import { atLeast, checkout, flag, oneOf, operand, optional } from '../flags.ts';
import { closedLoop } from '../load/loops.ts';
import { sampleProcesses } from '../measure/proc.ts';
import { startProgram } from '../program.ts';
import { Runner } from '../runner.ts';
import { fastpaca, HERE } from '../subjects/fastpaca.ts';

const MESSAGE_BYTES = 440;
const WORKERS = 64;
const CONTEXTS = 256;
const STEPS = 5;

async function measure(isTurns: boolean, count: number, root: string): Promise<void> {
  const store = fastpaca('fastpaca', root);
  const runner = new Runner({ store, nodes: 3, env: {}, profileDirectory: null });
  const servers = await runner.startServers();
  if (servers === null) throw new Error(`${root} has no server`);
  const connection = { urls: servers.urls, workers: WORKERS, root, messageBytes: MESSAGE_BYTES };
  const application = await (isTurns ? turns : appends)(connection);
  const ids = Array.from({ length: CONTEXTS }, (_, i) => `footprint-${i}`);
  for (const id of ids) await application.fill(id, 4, 0);
  const before = sampleProcesses(servers.pids())?.writtenBytes ?? 0;
  let done = 0;
  for (let step = 1; step <= STEPS; step++) {
    const start = performance.now();
    const loop = { plans: partition(ids, WORKERS), isOver: () => done >= (count * step) / STEPS };
    const { errors } = await closedLoop(loop, (id, worker) => {
      done++;
      return application.perform(id, worker);
    });
    if (errors.length > 0) throw new Error(errors[0]);
    const rate = Math.round(count / STEPS / ((performance.now() - start) / 1000));
    const sample = sampleProcesses(servers.pids());
    const textBytes = done * MESSAGE_BYTES * (isTurns ? 4 : 1);
    const perByte = ((sample?.writtenBytes ?? NaN) - before) / textBytes;
    const mib = Math.round((sample?.residentBytes ?? NaN) / 2 ** 20);
    console.log(`${done}: ${rate}/s, ${perByte.toFixed(1)} bytes per byte, ${mib} MiB`);
  }
  await runner.stop();
}

const options = startProgram('footprint [WORK] [COUNT] [CHECKOUT]', {
  work: operand(flag(oneOf(['turns', 'appends']), 'turns', 'turns or appends')),
  count: operand(flag(atLeast(STEPS), '40000', 'how many')),
  checkout: operand(optional(checkout, 'another checkout, which is measured instead')),
});
await measure(options.work === 'turns', options.count, options.checkout ?? HERE);
