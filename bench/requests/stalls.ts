/**
 * Sends the largest requests to a real node with a small heap, and measures the most CPU time that
 * its event loop uses without answering a health check. Linux only.
 */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { temporary } from '../program.ts';
import { figure, tableOf } from '../report/table.ts';
import { fastpaca } from '../subjects/fastpaca.ts';
import { PLAIN_APPEND, type RequestCase } from './cases.ts';
import { startModel } from './model.ts';

const HEAP = '--max-old-space-size=512';
const PROBE_PAUSE_MS = 5;
const STALL_MS_MAX = 500;

type Model = Awaited<ReturnType<typeof startModel>>;

async function startNode(model: Model) {
  const env = {
    NODE_OPTIONS: `${HEAP} ${process.env['NODE_OPTIONS'] ?? ''}`,
    FASTPACA_UPSTREAM_URL: model.url,
    FASTPACA_BALLAST_BYTES: '0',
  };
  const directory = mkdtempSync(join(temporary(), 'node-'));
  const node = await fastpaca().start({ nodes: 1, env, directory, profileDirectory: null });
  assert.ok(node);
  return { url: node.urls[0] ?? '', pid: node.pids()[0] ?? 0, stop: node.stop };
}

type Node = Awaited<ReturnType<typeof startNode>>;

/** CPU time of the node's main thread. Throws if the node has ended. */
function loopMs({ pid }: Node): number {
  const stat = readFileSync(`/proc/${pid}/task/${pid}/stat`, 'latin1').split(') ')[1]?.split(' ');
  return (Number(stat?.[11]) + Number(stat?.[12])) * 10;
}

async function longestStallMs(node: Node, work: Promise<unknown>): Promise<number> {
  const state = { isDone: false };
  void Promise.allSettled([work]).then(() => (state.isDone = true));
  let longest = 0;
  for (let since = loopMs(node); !state.isDone; await sleep(PROBE_PAUSE_MS)) {
    await (await fetch(`${node.url}/health/live`)).text();
    const now = loopMs(node);
    longest = Math.max(longest, now - since);
    since = now;
  }
  return longest;
}

/** Sends the turns, and reads the record of the last call. Returns the statuses. */
async function send(
  url: string,
  path: string,
  bodies: readonly Buffer<ArrayBuffer>[],
): Promise<number[]> {
  const statuses: number[] = [];
  let context: string | null = null;
  const read = async (response: Response): Promise<void> => {
    if (!response.ok) console.error(`  ${(await response.text()).slice(0, 300).trim()}`);
    else await response.body?.pipeTo(new WritableStream());
    statuses.push(response.status);
    context = response.headers.get('fastpaca-context');
  };
  const headers = { 'content-type': 'application/json' };
  for (const body of bodies)
    await read(await fetch(`${url}/v1${path}`, { method: 'POST', headers, body }));
  if (context !== null) await read(await fetch(`${url}/v1/contexts/${context}/calls`));
  return statuses;
}

/** Prints a table, and sets the exit code 1 if a node ends, or gives a wrong status. */
export async function measureRequests(cases: readonly RequestCase[], share: number): Promise<void> {
  const model = await startModel();
  let node = await startNode(model);
  const rows: [string, number | null, string][] = [];
  for (const [i, one] of [PLAIN_APPEND, ...cases].entries()) {
    const { turns, repeated = '' } = one.make(share);
    const bodies = turns.map((turn) => Buffer.from(turn));
    model.isStreamed = one.isStreamed === true;
    model.repeated = Buffer.from(repeated);
    const startMs = performance.now();
    const sending = send(node.url, one.path.replace('ID', `case-${i}`), bodies);
    const [stallMs, statuses] = await Promise.all([longestStallMs(node, sending), sending]).catch(
      () => [null, null],
    );
    const isRight = (status: number) => status < 300 || (one.isBeyond === true && status === 413);
    if (statuses?.every(isRight) !== true) process.exitCode = 1;
    const result = statuses?.join(' ') ?? 'the node has ended';
    rows.push([one.title, stallMs, result]);
    const seconds = figure((performance.now() - startMs) / 1000);
    console.error(`${figure(stallMs)} ms, ${result}, in ${seconds} s; ${one.title}`);
    if (statuses !== null) continue;
    await node.stop();
    node = await startNode(model);
  }
  await node.stop();
  model.close();
  const boundMs = Math.max(STALL_MS_MAX, rows[0]?.[1] ?? 0);
  const above = rows.filter(([, stallMs]) => stallMs === null || stallMs > boundMs).length;
  const longestMs = Math.max(...rows.slice(1).map(([, stallMs]) => stallMs ?? Infinity));
  const all = [...rows, ['All other requests', longestMs, '']];
  console.log(`\n${tableOf(['Request', 'Longest stall, ms', 'Statuses'], all)}`);
  console.log(`\n${above} of ${cases.length} requests exceed ${figure(boundMs)} ms.`);
}
