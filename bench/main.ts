/**
 * `npm run bench`: measures the product and its yardsticks on this machine. Starts what it measures, several times over and
 * in turns, and prints medians as markdown. `--help` lists the options; scenarios.ts says what is measured.
 */
import { writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { Passes } from './applications/passes.ts';
import type { Outcome } from './applications/passes.ts';
import { applicationSubjects } from './applications/subjects.ts';
import { isInMemory } from './measure/proc.ts';
import { parseOptions, USAGE, UsageError } from './options.ts';
import type { Options } from './options.ts';
import { restart } from './probes.ts';
import type { ProbeFigure } from './probes.ts';
import { applicationChart } from './report/application-chart.ts';
import { section, writePage } from './report/page.ts';
import { machineName, mergeEntries, readEntries, writeEntries } from './report/results.ts';
import type { Entry } from './report/results.ts';
import { growths, ratios, summarise } from './report/summary.ts';
import { measureSubject } from './runner.ts';
import type { Measurement, RunOptions } from './runner.ts';
import { pointsOf, SCENARIOS } from './scenarios.ts';
import type { ApplicationScenario, Axes, LoadScenario } from './scenarios.ts';
import { etcd } from './subjects/etcd.ts';
import { fastpaca, runningCluster } from './subjects/fastpaca.ts';
import type { Subject } from './subjects/types.ts';

const DOCS = resolve(import.meta.dirname, '../docs');
const PROBE_NODES = 3;
const YARDSTICKS = [etcd];

/** Upper bounds of the axes with --quick, so that a scenario takes seconds. */
const QUICK: { readonly [axis in 'clients' | 'contexts' | 'messagesEach' | 'subscribers' | 'rate']: number } = { clients: 16, contexts: 50, messagesEach: 60, subscribers: 20, rate: 200 };

/** Progress goes to stderr, so that the tables can be sent to a file. */
function say(line: string, isTransient = false): void {
  const isTerminal = process.stderr.isTTY;
  if (isTransient && !isTerminal) return;
  process.stderr.write(`${isTerminal ? '\r\u001b[K' : ''}${line}${isTransient ? '' : '\n'}`);
}

function subjectOf(name: string): Subject {
  const found = YARDSTICKS.find((subject) => subject.name === name);
  if (found !== undefined) return found;
  if (name.includes('/')) return fastpaca(name, resolve(name));
  throw new UsageError(`--against: ${name} is not known`);
}

function subjectsOf(scenario: LoadScenario, { against, urls, pids }: Options): Subject[] {
  const product = urls.length > 0 ? runningCluster(urls, pids) : fastpaca();
  return [product, ...(against ?? scenario.against).map(subjectOf)];
}

function quickened(axes: Axes): Axes {
  const least = (values: readonly number[], bound: number): number[] => [...new Set(values.map((value) => Math.min(value, bound)))];
  return {
    ...axes,
    clients: least(axes.clients, QUICK.clients),
    contexts: least(axes.contexts, QUICK.contexts),
    messagesEach: least(axes.messagesEach, QUICK.messagesEach),
    subscribers: least(axes.subscribers, QUICK.subscribers),
    rate: [...new Set(axes.rate.map((rate) => (rate === null ? null : Math.min(rate, QUICK.rate))))],
  };
}

async function measureLoad(scenario: LoadScenario, options: Options, run: RunOptions): Promise<Measurement[]> {
  const points = pointsOf({ ...(options.isQuick ? quickened(scenario.axes) : scenario.axes), ...options.axes });
  const subjects = subjectsOf(scenario, options);
  const chosen = { ...scenario, nodes: options.nodes ?? scenario.nodes };
  const measured: Measurement[] = [];
  for (let pass = 1; pass <= options.runs; pass++) {
    // Every other pass backwards: nobody always comes first.
    for (const subject of pass % 2 === 1 ? subjects : subjects.toReversed()) measured.push(...(await measureSubject(chosen, points, subject, pass, run)));
  }
  return measured;
}

function measureApplications(scenario: ApplicationScenario, options: Options, run: RunOptions): Promise<Outcome> {
  const defaults = options.isQuick ? quickened(scenario.axes) : scenario.axes;
  const { clients, contexts, messagesEach, messageBytes } = { ...defaults, ...options.axes };
  const axes = { ...defaults, clients, contexts, messagesEach, messageBytes: messageBytes.slice(0, 1) };
  const points = pointsOf(axes, scenario.name === 'turns' ? 'messagesEach' : 'clients');
  if ([...clients, ...contexts].includes(0)) throw new UsageError('--clients and --contexts must be above 0');
  const chosen = { ...scenario, nodes: options.nodes ?? scenario.nodes, against: options.against ?? scenario.against };
  const product = options.urls.length > 0 ? runningCluster(options.urls, options.pids) : fastpaca();
  const subjects = applicationSubjects(chosen, product, YARDSTICKS.map(({ name }) => name));
  return new Passes({ ...run, scenario: chosen, points, runs: options.runs }).run(subjects);
}

async function measureProbe(options: Options, run: RunOptions): Promise<ProbeFigure[]> {
  const figures: ProbeFigure[] = [];
  const probe = { ...run, nodes: options.nodes ?? PROBE_NODES, messages: options.messages };
  for (let pass = 1; pass <= options.runs; pass++) figures.push(...(await restart(pass, probe)));
  return figures;
}

async function main(args: readonly string[]): Promise<void> {
  const options = parseOptions(args);
  if (isInMemory(tmpdir())) say(`warning: ${tmpdir()} is a disk in memory, where syncing is free; set TMPDIR to a folder on a real disk`);
  const run: RunOptions = { seconds: options.seconds, warmupSeconds: options.warmupSeconds, settleSeconds: options.settleSeconds, env: options.env, profileDirectory: options.profileDirectory, say };
  const everything: { measurements: Measurement[]; figures: ProbeFigure[] } = { measurements: [], figures: [] };
  for (const scenario of options.scenarios) {
    const outcome = scenario.kind === 'application' ? await measureApplications(scenario, options, run) : null;
    const measurements = scenario.kind === 'load' ? await measureLoad(scenario, options, run) : (outcome?.measurements ?? []);
    const figures = scenario.kind === 'probe' ? await measureProbe(options, run) : [];
    const entry: Entry = {
      name: scenario.name,
      title: scenario.title,
      date: new Date().toISOString().slice(0, 10),
      command: commandOf(scenario.name, args),
      machine: machineName(),
      runs: options.runs,
      seconds: options.seconds,
      rows: summarise(measurements),
      ratios: [...ratios(measurements), ...(scenario.kind === 'load' && scenario.grows !== null ? growths(measurements, scenario.grows) : [])],
      figures,
      ...(outcome === null ? {} : { guarantees: outcome.guarantees }),
    };
    process.stdout.write(`\n${section(entry)}\n`);
    // After each scenario: a run that is cut short keeps what it has.
    if (options.writesDocs) keep(entry);
    everything.measurements.push(...measurements);
    everything.figures.push(...figures);
    if (options.out !== null) writeFileSync(options.out, `${JSON.stringify(everything, null, 1)}\n`);
  }
}

/** Command that repeats this scenario. */
function commandOf(name: string, args: readonly string[]): string {
  const rest = args.filter((arg, i) => arg !== '--scenario' && args[i - 1] !== '--scenario' && !arg.startsWith('--scenario=') && arg !== '--write');
  return ['--scenario', name, ...rest].join(' ');
}

function keep(entry: Entry): void {
  const measured = join(import.meta.dirname, 'report/measured.json');
  const entries = mergeEntries(readEntries(measured), [entry], SCENARIOS.map(({ name }) => name));
  writeEntries(measured, entries);
  writePage(join(DOCS, 'benchmarks.md'), entries);
  if (entry.name === 'turns') writeFileSync(join(DOCS, 'images/benchmarks-turns.svg'), applicationChart(entry.rows, 'Turns'));
  if (entry.name === 'client') writeFileSync(join(DOCS, 'images/benchmarks-client.svg'), applicationChart(entry.rows, 'Appends'));
}

// Every running server, directory and application has an exit listener.
process.setMaxListeners(100);
// Servers are killed and their files removed as this process exits, which a signal alone would not make it do.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));

try {
  const args = process.argv.slice(2);
  if (args.includes('--help')) process.stdout.write(USAGE);
  else await main(args);
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  process.stderr.write(`${error.message}\n\n${USAGE}`);
  process.exitCode = 2;
}
