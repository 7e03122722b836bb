/**
 * `npm run cluster` and `fastpaca cluster start`: starts a cluster on this machine. Each node is a process with its own data directory and log file.
 *
 *   npm run cluster -- [--nodes 3] [--zones N] [--base-port 4000] [--dir data/cluster] [--fresh] [--restart]
 */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { join, relative, resolve } from 'node:path';
import { isSea } from 'node:sea';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Agent, fetch } from 'undici';
import { takeSettings } from '../config/setting-options.ts';
import { VARIABLES } from '../config/config.ts';
import { MODEL_ANSWERS_MS } from '../base/constants.ts';
import { messageOf } from '../base/errors.ts';
import { shellWord } from '../base/shell-word.ts';
import { loadSharedSettings, USAGE } from './local-cluster-settings.ts';

const ROOT = resolve(import.meta.dirname, '../..');
/** Run by `fastpaca`, which works in the current folder and reads its .env. */
const IS_PROGRAM = process.argv.includes('--dotenv');
const NODE_FOLDER = IS_PROGRAM ? process.cwd() : ROOT;
const NODE_ARGUMENTS = IS_PROGRAM ? [...(isSea() ? [] : process.argv.slice(1, 2)), 'start'] : ['src/main.ts'];
const HOST = '127.0.0.1';
const NODES_MAX = 16;
const READY_TIMEOUT_MS = 60_000;
const READY_POLL_MS = 50;
const STOP_TIMEOUT_MS = 15_000 + MODEL_ANSWERS_MS;
/** Launchers such as npm pass on a signal that the whole process group got too. */
const REPEATED_SIGNAL_MS = 500;
const RESTART_DELAY_MS = 1000;
const LOG_TAIL_LINES = 8;

interface Options {
  readonly nodes: number;
  /** Zones that the nodes are spread over; 0: each node is a zone of its own. */
  readonly zones: number;
  readonly host: string;
  readonly basePort: number;
  readonly dir: string;
  readonly fresh: boolean;
  readonly restart: boolean;
}

interface Node {
  readonly name: string;
  readonly url: string;
  readonly port: number;
  readonly dataDir: string;
  readonly logFile: string;
  /** Environment of this node, added to that of this process. */
  readonly settings: Readonly<Record<string, string>>;
  child: ChildProcess | null;
}

/** No proxy of the environment could reach the nodes. */
const direct = new Agent();
const options = readOptions();
const nodes = describeNodes(options);
let stopping = false;
let killsFrom = Infinity;

process.on('SIGINT', () => void stop(0));
process.on('SIGTERM', () => void stop(0));
// The nodes are detached, and would outlive a closed terminal or pipe.
if (IS_PROGRAM) process.on('SIGHUP', () => void (stopping || stop(0)));
process.on('exit', () => nodes.forEach((node) => node.child?.kill()));
await main();

async function main(): Promise<void> {
  for (const node of nodes) {
    if (await portIsFree(node.port)) continue;
    fail(`Port ${node.port} is in use, so ${node.name} cannot listen there. Stop what uses it (is a cluster running already?) or choose others with ${IS_PROGRAM ? '--port' : '--base-port'}.`);
  }
  try {
    if (options.fresh) removeData();
    mkdirSync(options.dir, { recursive: true });
  } catch (error) {
    fail(`Cannot keep data in ${options.dir}: ${messageOf(error)}`);
  }
  const started = performance.now();
  for (const node of nodes) start(node);
  console.log(`Starting ${nodes.length} nodes; data and logs are in ${shown(options.dir)}`);
  if (!(await allReady())) return;
  console.log(`Ready in ${seconds(performance.now() - started)}: ${nodes.map((node) => node.url).join('  ')}\n`);
  console.log(walkthrough());
  for (const node of nodes) console.log(`  ${node.name}  pid ${node.child?.pid ?? '-'}  log ${shown(node.logFile)}`);
  console.log('\nKill one (kill -9 PID) and the others go on. Ctrl-C stops all.');
  if (process.env['FASTPACA_UPSTREAM_URL'] || process.env['FASTPACA_ANTHROPIC_URL']) await reportUpstream();
}

/** Prints nothing if the node needs a key that this process does not have. Its log has the same. */
async function reportUpstream(): Promise<void> {
  const key = process.env['FASTPACA_API_KEY']?.split(',')[0]?.trim();
  const headers = key === undefined ? {} : { authorization: `Bearer ${key}` };
  try {
    const response = await fetch(`${nodes[0]?.url}/v1/cluster/upstream`, { headers, dispatcher: direct });
    const { summary, anthropic } = (await response.json()) as { readonly summary: string; readonly anthropic?: { readonly summary: string } };
    if (response.ok) console.log(`\nUpstream ${summary}`);
    if (anthropic !== undefined) console.log(`Upstream ${anthropic.summary}`);
  } catch {
    // The node has ended, which died() reports.
  }
}

function readOptions(): Options {
  if (process.argv.includes('--help') || process.argv.includes('-h')) {
    process.stdout.write(USAGE);
    process.exit(0);
  }
  try {
    const { settings, others, warnings } = takeSettings(process.argv.slice(2));
    for (const warning of warnings) process.stderr.write(`fastpaca: ${warning}\n`);
    const shared = IS_PROGRAM || Object.keys(settings).length > 0 ? loadSharedSettings(settings, IS_PROGRAM) : null;
    const { values } = parseArgs({
      args: others,
      options: {
        dotenv: { type: 'boolean' },
        nodes: { type: 'string', default: '3' },
        zones: { type: 'string', default: '0' },
        'base-port': { type: 'string', default: String(shared?.port ?? VARIABLES.PORT.defaultText) },
        dir: { type: 'string', default: join(shared?.dataDir ?? 'data', 'cluster') },
        fresh: { type: 'boolean', default: false },
        restart: { type: 'boolean', default: false },
      },
    });
    const number = (name: 'nodes' | 'zones' | 'base-port', min: number, max: number): number => {
      const value = Number(values[name]);
      if (!/^\d+$/.test(values[name]) || value < min || value > max) fail(`--${name} is ${JSON.stringify(values[name])}; allowed: an integer from ${min} to ${max}.`);
      return value;
    };
    const nodes = number('nodes', 1, NODES_MAX);
    const zones = number('zones', 0, nodes);
    const basePort = number('base-port', 1, 65_535 - nodes + 1);
    return { nodes, zones, host: shared?.host ?? HOST, basePort, dir: resolve(values.dir), fresh: values.fresh, restart: values.restart };
  } catch (error) {
    if (IS_PROGRAM) fail(`${messageOf(error)}\n'fastpaca cluster start --help' lists the options.`);
    fail(`${messageOf(error)}\nKnown: --nodes N, --zones N, --base-port PORT, --dir DIRECTORY, --fresh (delete the data first), --restart (start a dead node again).`);
  }
}

function describeNodes({ nodes, zones, host, basePort, dir }: Options): Node[] {
  const reached = host === '0.0.0.0' || host === '::' ? HOST : host;
  const address = reached.includes(':') ? `[${reached}]` : reached;
  const ports = Array.from({ length: nodes }, (_, at) => basePort + at);
  return ports.map((port, at) => {
    const name = `node-${at + 1}`;
    const dataDir = join(dir, name);
    return {
      name,
      url: `http://${address}:${port}`,
      port,
      dataDir,
      logFile: `${dataDir}.log`,
      settings: {
        PORT: String(port),
        FASTPACA_HOST: host,
        FASTPACA_ADVERTISE: `${address}:${port}`,
        FASTPACA_NODE_NAME: name,
        FASTPACA_RAFT_DATA_DIR: dataDir,
        ...(nodes === 1 ? {} : { FASTPACA_CLUSTER_SEED: ports.map((seed) => `${address}:${seed}`).join(',') }),
        FASTPACA_CLUSTER_SIZE: String(nodes),
        ...(zones === 0 ? {} : { FASTPACA_ZONE: `zone-${(at % zones) + 1}` }),
      },
      child: null,
    };
  });
}

function start(node: Node): void {
  const log = openSync(node.logFile, 'a');
  // Detached: a Ctrl-C in the terminal reaches this process only, which then stops the nodes in order, once.
  const child = spawn(process.execPath, NODE_ARGUMENTS, {
    cwd: NODE_FOLDER,
    env: { ...process.env, ...node.settings },
    stdio: ['ignore', log, log],
    detached: true,
  });
  closeSync(log);
  node.child = child;
  child.on('error', (error) => console.error(`${node.name} could not be started: ${error.message}`));
  child.on('exit', (code, signal) => {
    node.child = null;
    if (!stopping) died(node, signal ?? `exit code ${code}`);
  });
}

function died(node: Node, how: string): void {
  console.error(`\n${node.name} died (${how}). The last lines of ${shown(node.logFile)}:`);
  for (const line of logTail(node)) console.error(`  ${line}`);
  if (options.restart) {
    console.error(`Starting it again in ${seconds(RESTART_DELAY_MS)}.`);
    setTimeout(() => void restart(node), RESTART_DELAY_MS);
    return;
  }
  if (nodes.every((other) => other.child === null)) {
    console.error('No node is left.');
    process.exit(1);
  }
  const settings = Object.entries(node.settings).map(([name, value]) => `${name}=${shellWord(value)}`);
  const inherited = Object.keys(VARIABLES).filter((name) => process.env[name] !== undefined && !(name in node.settings));
  const asHere = inherited.length === 0 ? '' : `, with ${inherited.join(', ')} set as here`;
  console.error(`The others go on. To start it again (then it is yours to stop)${asHere}:\n  cd ${shellWord(NODE_FOLDER)} && ${settings.join(' ')} ${[process.execPath, ...NODE_ARGUMENTS].map(shellWord).join(' ')} >> ${shellWord(node.logFile)} 2>&1 &\n`);
}

async function restart(node: Node): Promise<void> {
  if (stopping) return;
  const started = performance.now();
  start(node);
  while (node.child !== null && !stopping) {
    if ((await readiness(node)) === null) {
      console.log(`${node.name} is ready again after ${seconds(performance.now() - started)} (pid ${node.child.pid ?? '-'}).`);
      return;
    }
    await sleep(READY_POLL_MS);
  }
}

/** Waits until every node is ready. Otherwise says why not, stops everything, and answers false. */
async function allReady(): Promise<boolean> {
  const deadline = performance.now() + READY_TIMEOUT_MS;
  for (;;) {
    if (stopping) return false;
    const reasons = await Promise.all(nodes.map(readiness));
    if (reasons.every((reason) => reason === null)) return true;
    const dead = nodes.some((node) => node.child === null);
    if (performance.now() > deadline || (dead && !options.restart)) {
      if (!dead) console.error(`Not ready after ${seconds(READY_TIMEOUT_MS)}:`);
      nodes.forEach((node, at) => console.error(`  ${node.name}: ${node.child === null ? 'dead' : (reasons[at] ?? 'ready')}`));
      await stop(1);
      return false;
    }
    await sleep(READY_POLL_MS);
  }
}

/** null when ready, else why not. */
async function readiness(node: Node): Promise<string | null> {
  try {
    const response = await fetch(`${node.url}/health/ready`, { signal: AbortSignal.timeout(2000), dispatcher: direct });
    const body = await response.text();
    return response.ok ? null : body;
  } catch {
    return 'does not answer yet';
  }
}

/** Asks every node to stop, waits, and ends this process. A second call kills what is left. */
async function stop(code: number): Promise<void> {
  if (stopping) {
    if (performance.now() >= killsFrom) for (const node of nodes) node.child?.kill('SIGKILL');
    return;
  }
  stopping = true;
  killsFrom = performance.now() + REPEATED_SIGNAL_MS;
  const running = nodes.filter((node) => node.child !== null);
  console.log(`\nStopping ${running.length} node${running.length === 1 ? '' : 's'} (again to kill)`);
  await Promise.all(running.map(stopNode));
  process.exit(code);
}

async function stopNode(node: Node): Promise<void> {
  const child = node.child;
  if (child === null) return;
  const gone = new Promise<void>((done) => child.once('exit', () => done()));
  child.kill('SIGTERM');
  const timer = setTimeout(() => {
    console.error(`${node.name} did not stop within ${seconds(STOP_TIMEOUT_MS)}; killing it.`);
    child.kill('SIGKILL');
  }, STOP_TIMEOUT_MS);
  await gone;
  clearTimeout(timer);
}

/** Only what this script made: the directory may hold other things. */
function removeData(): void {
  for (const node of nodes) {
    rmSync(node.dataDir, { recursive: true, force: true });
    rmSync(node.logFile, { force: true });
  }
}

function portIsFree(port: number): Promise<boolean> {
  return new Promise((answer) => {
    const probe = createServer();
    probe.once('error', (error: NodeJS.ErrnoException) => (error.code === 'EADDRINUSE' ? answer(false) : fail(`Cannot listen: ${error.message}`)));
    probe.listen(port, options.host, () => probe.close(() => answer(true)));
  });
}

function logTail(node: Node): string[] {
  if (!existsSync(node.logFile)) return ['(empty)'];
  return readFileSync(node.logFile, 'utf8').trimEnd().split('\n').slice(-LOG_TAIL_LINES);
}

function walkthrough(): string {
  const [first, second = first, third = first] = nodes;
  const json = `-H 'content-type: application/json'`;
  const key = process.env['FASTPACA_API_KEY'] === undefined ? '' : ` -H "authorization: Bearer \${FASTPACA_API_KEY%%,*}"`;
  return `Paste these; each goes to another node:

  curl -X PUT ${first?.url}/v1/contexts/demo${key} ${json} \\
    -d '{"token_budget":8000}'
  curl -X POST ${second?.url}/v1/contexts/demo/messages${key} ${json} \\
    -d '{"message":{"role":"user","parts":[{"type":"text","text":"Where is my order?"}]}}'
  curl ${third?.url}/v1/contexts/demo/context${key}

Then open ${first?.url}/console/ in a browser to see the cluster and this conversation.
`;
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

/** A path as short as it can be typed from here. */
function shown(path: string): string {
  const short = relative(process.cwd(), path);
  return short.startsWith('..') ? path : short;
}

function fail(message: string): never {
  console.error(IS_PROGRAM ? `fastpaca: ${message}` : message);
  process.exit(IS_PROGRAM ? 2 : 1);
}
