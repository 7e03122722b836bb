/** The chart's hooks. They run in the release's image, and use only its command line. */
import { spawn, spawnSync } from 'node:child_process';
import { on, once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

const TIMEOUT_MS = 60_000;
const POLL_MS = 2000;
const HEALTH_ATTEMPTS = 5;
const EXIT_UNREACHABLE = 3;
const NO_KEY = `This release has no API key for its hooks, because auth.enabled is false.
See "Scale by hand" and "Check a release" in the chart's README.`;

/** Repeats a command that reaches no member: DNS may remember for 30 s that a name was missing. */
async function untilReached(run) {
  const deadline = performance.now() + TIMEOUT_MS;
  for (; ; await sleep(POLL_MS)) {
    const result = await run();
    if (result.status !== EXIT_UNREACHABLE || performance.now() > deadline) return result;
  }
}

async function fastpaca(...args) {
  const options = { encoding: 'utf8', timeout: TIMEOUT_MS };
  const run = () => spawnSync('fastpaca', ['--json', ...args], options);
  const { status, stdout, stderr } = await untilReached(run);
  if (status === 0) return JSON.parse(stdout);
  if (stderr.includes('unauthorized') && !process.env.FASTPACA_API_KEY) throw new Error(NO_KEY);
  throw new Error(`fastpaca ${args.join(' ')} failed: ${stderr || 'no answer in time'}`);
}

const isDown = ({ state, version }) => state !== 'removed' && version === null;

function problemsOf(nodes, groups) {
  const problems = nodes.filter(isDown).map(({ id }) => `${id} is unreachable.`);
  for (const { id, reason } of nodes)
    if (reason?.startsWith('not ready')) problems.push(`${id} is ${reason}.`);
  const leaderless = groups.filter(({ leader }) => leader === null).length;
  return leaderless === 0 ? problems : [...problems, `${leaderless} groups have no leader.`];
}

/** Retries, because a group has no leader for a moment while its leadership moves. */
async function healthyStatus(isNeeded) {
  for (let attempt = 1; ; attempt++) {
    const status = await fastpaca('cluster', 'status');
    const problems = problemsOf(status.nodes.filter(isNeeded), status.groups);
    if (problems.length === 0) return status;
    if (attempt === HEALTH_ATTEMPTS)
      throw new Error(`The cluster is not healthy: ${problems.join(' ')}`);
    await sleep(POLL_MS);
  }
}

async function test() {
  const { nodes, groups } = await healthyStatus(() => true);
  console.log(`Members that answer: ${nodes.length}. Groups with a leader: ${groups.length}.`);
  // An erased id stays reserved.
  const id = `helm-test-${crypto.randomUUID()}`;
  await fastpaca('append', id, 'first', '--create');
  try {
    const { hasBoth } = await untilReached(() => follow(id));
    if (!hasBoth) throw new Error('The stream ended before it had both messages.');
    console.log('Append, read and stream work.');
  } finally {
    await fastpaca('rm', id, '--purge', '--yes');
  }
}

/** Appends a second message once the stream has the first. */
async function follow(id) {
  const tail = spawn('fastpaca', ['--json', 'tail', id, '--follow'], { stdio: [0, 'pipe', 2] });
  const exit = once(tail, 'exit');
  try {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const lines = on(createInterface(tail.stdout), 'line', { signal, close: ['close'] });
    for await (const [line] of lines) {
      if (line.includes('"first"')) await fastpaca('append', id, 'second');
      if (line.includes('"second"')) return { status: 0, hasBoth: true };
    }
    const [status] = await exit;
    return { status, hasBoth: false };
  } finally {
    tail.kill();
  }
}

/** Derives each step from the cluster's status, so that a second run continues the first. */
async function scaleDown(name, replicas) {
  const stays = ({ id }) => !(Number(id.match(`^${name}-(\\d+)$`)?.[1]) >= Number(replicas));
  const { nodes } = await healthyStatus(stays);
  const active = nodes.filter((node) => stays(node) && node.state === 'active').length;
  const needed = nodes.length < 3 ? 1 : 3;
  if (active < needed)
    throw new Error(`Nothing was changed: ${needed} active members must remain, not ${active}.`);
  for (let shown = ''; ; await sleep(POLL_MS)) {
    const { nodes: members, waiting } = await fastpaca('cluster', 'status');
    const surplus = members.filter((node) => !stays(node));
    if (surplus.length === 0) return console.log('All surplus members are removed.');
    const states = surplus.map((node) => `${node.id}: ${node.state}, groups: ${node.groups}`);
    const line = [...states, ...waiting].join('; ');
    if (line !== shown) console.log((shown = line));
    for (const { id, state } of surplus)
      if (state === 'active' || state === 'unreachable') await fastpaca('cluster', 'drain', id);
    // A member that is down never shows as drained. Each keeps the topology group until removed.
    const isDrained = (node) => node.state === 'drained' || (isDown(node) && node.groups <= 1);
    // One at a time: a removed member is listed until it has left the topology group.
    if (surplus.every(isDrained)) await fastpaca('cluster', 'remove', surplus[0].id);
  }
}

const [task, ...args] = process.argv.slice(1);
await { test, 'scale-down': scaleDown }[task](...args).catch((error) => {
  console.error(error.message);
  process.exitCode = 1;
});
