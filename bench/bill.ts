/**
 * Replays conversations on real nodes with Postgres, times GET /v1/costs, and compares the API, the
 * command line and SQL with the replay's ledger: `npm run bench -- bill [--conversations 10000] [--nodes 1]`.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import * as replays from '../test/service/bill-replay.ts';
import { PostgresServer } from '../test/support/postgres.ts';
import { call, ClusterProcesses, type NodeProcess } from '../test/support/processes.ts';

const WAIT_MS = 300_000;
const ROUNDS = 3;

/** CPU time of the node's main thread, which other programs on the machine do not inflate. */
function cpuMs({ pid }: NodeProcess): number {
  return Number(readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')[0]) / 1e6;
}

/** A new `since` makes the node read all calls again. */
async function timeSums(node: NodeProcess, groupings: readonly string[], since: string) {
  const [start, cpu] = [performance.now(), cpuMs(node)];
  const url = `${node.url}/v1/costs?since=${since}&by=`;
  const answers = Promise.all(groupings.map((by) => call(url + by)));
  let [isDone, pingMs] = [false, 0];
  void answers.finally(() => (isDone = true));
  for (; !isDone; await new Promise((resolve) => setTimeout(resolve, 10))) {
    const sent = performance.now();
    await call(`${node.url}/health/live`);
    pingMs = Math.max(pingMs, performance.now() - sent);
  }
  for (const { status, text } of await answers) assert.equal(status, 200, text);
  const [ms, used, ping] = [performance.now() - start, cpuMs(node) - cpu, pingMs].map(Math.round);
  return `${ms} ms (CPU ${used} ms, slowest other request ${ping} ms)`;
}

const { values } = parseArgs({
  options: {
    conversations: { type: 'string', default: '10000' },
    nodes: { type: 'string', default: '1' },
  },
});
const postgres = await PostgresServer.start();
let cluster: ClusterProcesses | undefined;
try {
  cluster = await ClusterProcesses.create(Number(values.nodes), {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_REQUEST_TIMEOUT_MS: '30000',
  });
  for (const node of cluster.nodes) node.start();
  for (const node of cluster.nodes) await node.ready(WAIT_MS);
  const [first, urls] = [cluster.node(0), cluster.nodes.map(({ url }) => url)];
  const ledger = await replays.replay(urls, Number(values.conversations));
  console.log(`${values.conversations} conversations, ${ledger.length} calls`);
  await replays.assertSql(postgres.url, ledger, WAIT_MS);
  for (let round = 1; round <= ROUNDS; round++) {
    console.log(`four groupings: ${await timeSums(first, replays.GROUPINGS, `202${round}-01-01`)}`);
    console.log(`the same again: ${await timeSums(first, replays.GROUPINGS, `202${round}-01-01`)}`);
    console.log(`one grouping:   ${await timeSums(first, ['day'], `202${round}-01-02`)}`);
  }
  await replays.assertApi(urls, ledger, 4000);
  await replays.assertCommandLine(first.url, ledger);
  console.log('API, command line and SQL equal the ledger');
} finally {
  await cluster?.stop();
  await postgres.remove();
}
