/**
 * Long run of test/gateway/prompts/properties.test.ts, through a real node.
 *
 *   npm run property -- prompts [--conversations 1000] [--seed N] [--release COMMIT] [--trace]
 *
 * A failure names its seed; `--seed N --conversations 1 --trace` prints that conversation's prompts.
 * `--release` tests the server of an earlier commit.
 */
import { parseArgs } from 'node:util';
import { startSimulation, type Tally } from '../gateway/prompts/conversation.ts';
import { ClusterProcesses } from '../support/processes.ts';
import { releasedServer } from '../support/released.ts';

const AT_ONCE = 8;

const { values } = parseArgs({
  options: {
    conversations: { type: 'string', default: '1000' },
    seed: { type: 'string' },
    release: { type: 'string' },
    trace: { type: 'boolean' },
  },
});
const count = Number(values.conversations);
const first = Number(values.seed ?? Date.now() % 0x3fffffff);
if (!Number.isSafeInteger(count) || count < 1 || !Number.isSafeInteger(first))
  throw new Error('--conversations and --seed must be whole numbers');

const main = values.release === undefined ? undefined : releasedServer(values.release);
const simulation = await startSimulation();
const upstreams = { FASTPACA_UPSTREAM_URL: simulation.url, FASTPACA_ANTHROPIC_URL: simulation.url };
const cluster = await ClusterProcesses.create(1, upstreams);
const tally: Tally = {};
const options = { tally, trace: values.trace === true ? console.log : undefined };
let next = first;
let failures = 0;

async function playOn(): Promise<void> {
  while (next < first + count) {
    await simulation.play(cluster.node(0).url, next++, options).catch((error: Error) => {
      failures += 1;
      console.error(error.message);
    });
  }
}

try {
  // The packages for traces of earlier releases are not installed.
  cluster.node(0).start({ OTEL_SDK_DISABLED: 'true' }, main);
  await cluster.ready();
  await Promise.all(Array.from({ length: AT_ONCE }, playOn));
} finally {
  await cluster.stop();
  simulation.close();
}
for (const event of Object.keys(tally).toSorted())
  console.log(`${String(tally[event]).padStart(9)}  ${event}`);
console.log(`${count} conversations from seed ${first}: ${failures} failed`);
process.exitCode = failures === 0 ? 0 : 1;
