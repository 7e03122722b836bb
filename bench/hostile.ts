/**
 * Effect of one attacking client on a node: health probes, latency and errors of another client, memory.
 * `npm run bench -- hostile [--only NAME,NAME] [--seconds 10] [--nodes 3] [--server CHECKOUT] [--memory MIB] [--json FILE]`.
 * Prints a markdown table; exits with 1 when an attack breaks a bound.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { attack } from './hostile/attacker.ts';
import type { Outcome } from './hostile/attacker.ts';
import { ATTACKS } from './hostile/attacks.ts';
import type { Attack } from './hostile/attacks.ts';
import { fill } from './hostile/fill.ts';
import { probeHealth } from './hostile/health.ts';
import type { HealthResult } from './hostile/health.ts';
import { Neighbour } from './hostile/neighbour.ts';
import type { NeighbourResult } from './hostile/neighbour.ts';
import { KEYS, Nodes } from './hostile/nodes.ts';
import { residentMegabytes } from './measure/resident.ts';

const HEALTH_MS_MAX = 100;
const SLOWDOWN_MAX = 3;
const WARMUP_MS = 1500;
/** From the end of an attack to the look at the memory that remains. */
const AFTERWARDS_MS = 1500;

interface Row {
  readonly attack: string;
  readonly health: HealthResult;
  readonly usual: NeighbourResult;
  readonly neighbour: NeighbourResult;
  readonly megabytes: { readonly before: number; readonly peak: number; readonly afterwards: number };
  readonly isAlive: boolean;
  /** Answers that the attacker got. */
  readonly outcome: Outcome;
  readonly broken: readonly string[];
}

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    seconds: { type: 'string', default: '10' },
    nodes: { type: 'string', default: '1' },
    server: { type: 'string', default: join(import.meta.dirname, '..') },
    memory: { type: 'string', default: '512' },
    json: { type: 'string' },
  },
});
const seconds = Number(values.seconds);
const memoryMax = Number(values.memory);

async function measure(nodes: Nodes, one: Attack): Promise<Row> {
  await nodes.restart(one.descriptors ?? null);
  const { port, pid } = nodes;
  const host = `127.0.0.1:${port}`;
  const neighbour = await Neighbour.start({ url: `http://${host}`, key: KEYS.neighbour });
  try {
    await pause(WARMUP_MS);
    await neighbour.take();
    await pause(seconds * 1000);
    const usual = await neighbour.take();
    const before = residentMegabytes(pid);
    const attacking = attack({ name: one.name, port, host, key: KEYS.attacker }, seconds * 1000);
    const [health, during] = await Promise.all([probeHealth({ port, pid }, attacking), attacking.then(() => neighbour.take())]);
    await pause(AFTERWARDS_MS);
    const afterwards = residentMegabytes(pid);
    const megabytes = { before, peak: Math.max(before, health.peakMegabytes, afterwards), afterwards };
    const row = { attack: one.name, health, usual, neighbour: during, megabytes, isAlive: nodes.isAlive, outcome: await attacking };
    return { ...row, broken: brokenBounds(row) };
  } finally {
    neighbour.stop();
  }
}

function brokenBounds({ health, usual, neighbour, megabytes, isAlive }: Omit<Row, 'broken'>): string[] {
  const bounds: readonly (readonly [string, boolean])[] = [
    ['health', health.failed > 0 || health.p99 > HEALTH_MS_MAX],
    ['latency', (neighbour.latency?.p99 ?? Infinity) > SLOWDOWN_MAX * (usual.latency?.p99 ?? 0)],
    ['errors', Object.keys(neighbour.errors).length > 0],
    ['memory', megabytes.peak - megabytes.before > memoryMax],
    ['process', !isAlive],
  ];
  return bounds.filter(([, isBroken]) => isBroken).map(([name]) => name);
}

const ms = (value: number | undefined): string => (value === undefined || !Number.isFinite(value) ? '–' : value < 10 ? value.toFixed(1) : Math.round(value).toLocaleString('en'));
const counts = (list: Outcome): string => Object.entries(list).map(([what, count]) => `${count} × ${what}`).join(', ');
const total = (list: Outcome): number => Object.values(list).reduce((sum, count) => sum + count, 0);

const HEAD = [
  '| attack | health p50 / p99 / max, ms | usual p50 / p99, ms | under attack p50 / p99, ms | errors of calls | RSS before / peak / after, MiB | lived | the attacker got | broken |',
  '| -- | --: | --: | --: | --: | --: | -- | -- | -- |',
];

function rowText({ attack: name, health, usual, neighbour, megabytes, isAlive, outcome, broken }: Row): string {
  const cells = [
    name,
    `${ms(health.p50)} / ${ms(health.p99)} / ${ms(health.max)}${health.failed > 0 ? `, ${health.failed} failed` : ''}`,
    `${ms(usual.latency?.p50)} / ${ms(usual.latency?.p99)}`,
    `${ms(neighbour.latency?.p50)} / ${ms(neighbour.latency?.p99)}`,
    `${total(neighbour.errors)} of ${neighbour.calls}`,
    `${megabytes.before} / ${megabytes.peak} / ${megabytes.afterwards}`,
    isAlive ? 'yes' : '**no**',
    counts(outcome),
    broken.length === 0 ? '' : `**${broken.join(', ')}**`,
  ];
  return `| ${cells.join(' | ')} |`;
}

const only = values.only?.split(',');
const unknown = only?.find((name) => !ATTACKS.some((one) => one.name === name));
if (unknown !== undefined) throw new Error(`--only: ${unknown} is none of ${ATTACKS.map(({ name }) => name).join(', ')}`);

const chosen = ATTACKS.filter(({ name }) => only?.includes(name) ?? true);
// So that the nodes are ended and no file stays.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));

const directory = mkdtempSync(join(tmpdir(), 'fastpaca-hostile-'));
process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
const nodes = await Nodes.create({ root: resolve(values.server), count: Number(values.nodes), directory });
const rows: Row[] = [];
try {
  await nodes.restart(null);
  await fill({ url: `http://127.0.0.1:${nodes.port}`, key: KEYS.attacker }, chosen);
  for (const one of chosen) {
    const row = await measure(nodes, one);
    rows.push(row);
    process.stderr.write(`${rowText(row)}\n`);
    if (!row.isAlive) process.stderr.write(`${nodes.logTail()}\n`);
  }
} finally {
  await nodes.stop();
}
process.stdout.write([...HEAD, ...rows.map(rowText)].join('\n') + '\n');
if (values.json !== undefined) writeFileSync(values.json, JSON.stringify(rows, null, 2));
if (rows.some(({ attack: name, broken }) => name === 'nothing' && broken.length > 0)) process.stderr.write('bounds are broken without an attack: this machine is too busy to judge\n');
process.exitCode = rows.some(({ broken }) => broken.length > 0) ? 1 : 0;
