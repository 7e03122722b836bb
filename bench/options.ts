/** The command line of `npm run bench`. */
import { checkoutAt, RAFT, type Subject } from './applications/subjects.ts';
import {
  atLeast,
  flag,
  listOf,
  optional,
  positive,
  PROFILE,
  repeated,
  someOf,
  toggle,
  whole,
  type Values,
} from './flags.ts';
import { pointsOf, SCENARIOS, type Axes, type Scenario } from './scenarios.ts';
import { fastpaca, runningCluster } from './subjects/fastpaca.ts';
import type { Servers } from './subjects/types.ts';

export const FLAGS = {
  scenario: someOf(SCENARIOS, 'what is measured'),
  against: optional(listOf(String), 'peers, paths of other checkouts, six-nodes, or none'),
  runs: optional(whole, 'interleaved runs; the tables show medians (3)'),
  seconds: optional(positive, 'length of a measured load (8)'),
  warmup: optional(positive, 'seconds of load on each subject before its first run (30)'),
  settle: optional(atLeast(0), 'seconds that a load waits at most for a quiet machine (20)'),
  quick: toggle('one short run at small sizes'),
  clients: optional(listOf(whole), 'callers at once, such as 1,64'),
  contexts: optional(listOf(whole), 'conversations'),
  messagesEach: optional(listOf(atLeast(0)), 'messages in each conversation before the load'),
  messageBytes: flag(whole, '440', 'characters of a message'),
  nodes: optional(whole, 'nodes of the store; 6 or 9 share three zones'),
  url: optional(listOf(String), 'URLs of a running cluster, which is measured instead'),
  pids: optional(listOf(whole), 'processes of that cluster, for CPU and memory'),
  env: repeated(settingOf, "NAME=VALUE, a setting of the store's nodes"),
  profile: PROFILE,
  out: optional(String, 'file for all measurements, as JSON'),
};

/** Upper bounds of the axes with --quick, so that a scenario takes seconds. */
const QUICK = { clients: 16, contexts: 50, messagesEach: 60 };
const SIX_NODES: Servers = {
  name: 'fastpaca',
  start: (options) => fastpaca().start({ ...options, nodes: 6 }),
};

export type Options = ReturnType<typeof optionsOf>;

export function optionsOf(values: Values<typeof FLAGS>) {
  const { quick, url, scenario: scenarios, pids = [] } = values;
  const against = values.against?.filter((name) => name !== 'none');
  for (const name of against ?? []) assertSubject(name, scenarios);
  const axis = (key: keyof Axes, axes: Axes) => {
    const list = values[key];
    if (list !== undefined) return list;
    return [...new Set(axes[key].map((value) => (quick ? Math.min(value, QUICK[key]) : value)))];
  };
  return {
    comparisons: scenarios.map((scenario) => ({
      scenario,
      subjects: subjectsOf(scenario, against),
      nodes: values.nodes ?? scenario.nodes,
      points: pointsOf({
        messagesEach: axis('messagesEach', scenario.axes),
        contexts: axis('contexts', scenario.axes),
        clients: axis('clients', scenario.axes),
      }),
    })),
    store: url === undefined ? fastpaca() : runningCluster(url, pids),
    runs: values.runs ?? (quick ? 1 : 3),
    seconds: values.seconds ?? (quick ? 1 : 8),
    warmupSeconds: values.warmup ?? (quick ? 1 : 30),
    settleSeconds: values.settle ?? (quick ? 0 : 20),
    messageBytes: values.messageBytes,
    env: Object.fromEntries(values.env),
    profileDirectory: values.profile ?? null,
    out: values.out,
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

function settingOf(text: string): [string, string] {
  const at = text.indexOf('=');
  if (at < 1) throw new Error(`"${text}" is not NAME=VALUE`);
  return [text.slice(0, at), text.slice(at + 1)];
}
