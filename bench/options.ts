/** The command line of `npm run bench`. */
import { parseArgs } from 'node:util';
import { checkoutAt, RAFT, type Subject } from './applications/subjects.ts';
import { named, whole, wholes } from './program.ts';
import { pointsOf, SCENARIOS, type Axes, type Scenario } from './scenarios.ts';
import { fastpaca, runningCluster } from './subjects/fastpaca.ts';
import type { Servers } from './subjects/types.ts';

export const USAGE = `npm run bench -- [options]

  --scenario A,B     ${SCENARIOS.map(({ name }) => name).join(', ')} (all)
  --against A,B      subjects beside the store: the path of another checkout, six-nodes, or none
                     for turns: postgres, redis, mastra, langgraph, agents-redis, agents-postgres
                     for client: unrouted, etcd
  --runs N           interleaved runs; the tables show medians (3)
  --seconds S        length of a measured load (8); --warmup S comes before it (2)
  --settle S         longest wait before each load for other work on the machine to end (20)
  --quick            one short run at small sizes
  --clients 1,64     replaces the scenario's list, as do --contexts and --messages-each
  --message-bytes N  characters of a message (440)
  --nodes N          nodes of the store; 6 or 9 share three zones
  --url A,B,C        measures a running cluster; --pids 1,2,3 are its processes, for CPU and memory
  --env NAME=VALUE   setting of the store's nodes; may be repeated
  --profile DIR      writes CPU profiles of the nodes, and of the applications into subfolders
  --out FILE         writes all measurements as JSON
  --write            updates the tables and charts of turns and client in docs/benchmarks.md
`;

/** Upper bounds of the axes with --quick, so that a scenario takes seconds. */
const QUICK = { clients: 16, contexts: 50, messagesEach: 60 };
const TEXT = { type: 'string' } as const;
const SIX_NODES: Servers = {
  name: 'fastpaca',
  start: (options) => fastpaca().start({ ...options, nodes: 6 }),
};

export type Options = ReturnType<typeof parseOptions>;

export function parseOptions(args: string[]) {
  const { values } = parseArgs({
    args,
    options: {
      scenario: TEXT,
      against: TEXT,
      runs: TEXT,
      seconds: TEXT,
      warmup: TEXT,
      settle: TEXT,
      quick: { type: 'boolean', default: false },
      clients: TEXT,
      contexts: TEXT,
      'messages-each': TEXT,
      'message-bytes': { type: 'string', default: '440' },
      nodes: TEXT,
      url: TEXT,
      pids: TEXT,
      env: { type: 'string', multiple: true, default: [] },
      profile: TEXT,
      out: TEXT,
      write: { type: 'boolean', default: false },
    },
  });
  const { quick, url } = values;
  const scenarios = values.scenario ? named('scenario', values.scenario, SCENARIOS) : SCENARIOS;
  const against = values.against?.split(',').filter((name) => name !== 'none');
  for (const name of against ?? []) assertSubject(name, scenarios);
  const axis = (option: 'clients' | 'contexts' | 'messages-each', key: keyof Axes, axes: Axes) => {
    const list = values[option];
    if (list !== undefined) return wholes(option, list, key === 'messagesEach' ? 0 : 1);
    return [...new Set(axes[key].map((value) => (quick ? Math.min(value, QUICK[key]) : value)))];
  };
  const pids = values.pids === undefined ? [] : wholes('pids', values.pids);
  return {
    comparisons: scenarios.map((scenario) => ({
      scenario,
      subjects: subjectsOf(scenario, against),
      nodes: values.nodes === undefined ? scenario.nodes : whole('nodes', values.nodes),
      points: pointsOf({
        messagesEach: axis('messages-each', 'messagesEach', scenario.axes),
        contexts: axis('contexts', 'contexts', scenario.axes),
        clients: axis('clients', 'clients', scenario.axes),
      }),
    })),
    store: url === undefined ? fastpaca() : runningCluster(url.split(','), pids),
    runs: whole('runs', values.runs ?? (quick ? '1' : '3')),
    seconds: positive('seconds', values.seconds ?? (quick ? '1' : '8')),
    warmupSeconds: positive('warmup', values.warmup ?? (quick ? '0.1' : '2')),
    settleSeconds: whole('settle', values.settle ?? (quick ? '0' : '20'), 0),
    messageBytes: whole('message-bytes', values['message-bytes']),
    env: Object.fromEntries(values.env.map(settingOf)),
    profileDirectory: values.profile ?? null,
    out: values.out,
    writesDocs: values.write,
  };
}

/** One --against serves all scenarios of a run, so one of them must know the name. */
function assertSubject(name: string, scenarios: readonly Scenario[]): void {
  const known = ['six-nodes', ...scenarios.flatMap(({ others }) => others.map((one) => one.name))];
  if (known.includes(name) || checkoutAt(name) !== null) return;
  throw new Error(`--against: ${name} is no checkout and none of ${known.join(', ')}`);
}

/** The store, then the subjects that are compared with it. */
function subjectsOf({ program, others }: Scenario, against?: readonly string[]): Subject[] {
  const store: Subject = { name: 'fastpaca', program, guarantee: RAFT };
  const known = [...others, { ...store, name: 'six-nodes', servers: SIX_NODES }];
  const subjectOf = (name: string): Subject | [] => {
    const checkout = checkoutAt(name);
    return (
      known.find((one) => one.name === name) ?? (checkout ? { ...store, ...checkout, name } : [])
    );
  };
  const chosen = against === undefined ? others : [...new Set(against)].flatMap(subjectOf);
  return [store, ...chosen.map((subject) => ({ ...subject, baseline: store.name }))];
}

function positive(option: string, text: string): number {
  if (Number(text) > 0) return Number(text);
  throw new Error(`--${option}: "${text}" is no number above 0`);
}

function settingOf(text: string): [string, string] {
  const at = text.indexOf('=');
  if (at < 1) throw new Error(`--env: "${text}" is not NAME=VALUE`);
  return [text.slice(0, at), text.slice(at + 1)];
}
