/**
 * CPU time of an append with a feature, as a multiple of that without. Single nodes take turns in
 * short bursts, so that a change of the machine's speed hits all alike. Each run starts new nodes.
 * `npm run bench:append-cpu -- [--against ../before] [--only TEXT] [--runs 5] [--bursts 40]`
 */
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { Pool } from 'undici';
import { ClusterProcesses } from '../test/e2e/processes.ts';
import { sampleProcesses } from './measure/proc.ts';

interface Variant {
  readonly name: string;
  readonly main?: string;
  readonly settings?: object;
}

const CLIENTS = 32;
const TURNS_OF_BURST = 8;
const WARM_BURSTS = 20;
const TEXT = 'The flight to Lisbon on the twelfth is full, so I moved your booking. '.repeat(6);
const BODIES = ['user', 'assistant'].map((role) =>
  JSON.stringify({ message: { role, parts: [{ type: 'text', text: TEXT }] } }),
);
const VARIANTS: readonly Variant[] = [
  { name: 'no settings' },
  { name: '`cache`', settings: { policy: { strategy: 'last_n', config: { cache: 'openai' } } } },
];

class Subject {
  readonly #cluster: ClusterProcesses;
  readonly #pool: Pool;

  private constructor(cluster: ClusterProcesses) {
    this.#cluster = cluster;
    this.#pool = new Pool(cluster.node(0).url, { connections: CLIENTS });
  }

  static async start({ main, settings = {} }: Variant): Promise<Subject> {
    const cluster = await ClusterProcesses.create(1, { FASTPACA_LOG_LEVEL: 'warn' });
    cluster.node(0).start({}, main);
    await cluster.ready();
    const subject = new Subject(cluster);
    const body = JSON.stringify({ token_budget: 16_000, ...settings });
    for (let client = 0; client < CLIENTS; client++) await subject.#send('PUT', `${client}`, body);
    return subject;
  }

  get cpuSeconds(): number {
    return sampleProcesses([this.#cluster.node(0).pid])?.cpuSeconds ?? Number.NaN;
  }

  async burst(): Promise<void> {
    const talk = async (client: number): Promise<void> => {
      for (let turn = 0; turn < TURNS_OF_BURST; turn++) {
        for (const body of BODIES) await this.#send('POST', `${client}/messages`, body);
      }
    };
    await Promise.all(Array.from({ length: CLIENTS }, (_, client) => talk(client)));
  }

  async stop(): Promise<void> {
    await this.#pool.destroy();
    await this.#cluster.stop();
  }

  async #send(method: 'PUT' | 'POST', path: string, body: string): Promise<void> {
    const headers = { 'content-type': 'application/json' };
    const answer = await this.#pool.request({
      method,
      path: `/v1/contexts/c${path}`,
      headers,
      body,
    });
    const text = await answer.body.text();
    if (answer.statusCode >= 300) throw new Error(`${method} ${path}: ${text}`);
  }
}

/** Microseconds of an append, for each variant. */
async function measure(variants: readonly Variant[], bursts: number): Promise<number[]> {
  const subjects: Subject[] = [];
  const play = async (count: number): Promise<void> => {
    for (let burst = 0; burst < count; burst++) {
      for (const subject of burst % 2 === 0 ? subjects : subjects.toReversed())
        await subject.burst();
    }
  };
  try {
    for (const variant of variants) subjects.push(await Subject.start(variant));
    await play(WARM_BURSTS);
    const before = subjects.map((subject) => subject.cpuSeconds);
    await play(bursts);
    const appends = bursts * CLIENTS * TURNS_OF_BURST * BODIES.length;
    return subjects.map((subject, i) => ((subject.cpuSeconds - (before[i] ?? 0)) * 1e6) / appends);
  } finally {
    await Promise.all(subjects.map((subject) => subject.stop()));
  }
}

const { values } = parseArgs({
  options: {
    against: { type: 'string' },
    only: { type: 'string', default: '' },
    runs: { type: 'string', default: '5' },
    bursts: { type: 'string', default: '40' },
  },
});
const { against } = values;
const variants = [
  ...(against === undefined ? [] : [{ name: against, main: resolve(against, 'src/main.ts') }]),
  ...VARIANTS.filter(({ name }, i) => i === 0 || name.includes(values.only)),
];
const runs: number[][] = [];
while (runs.length < Number(values.runs)) runs.push(await measure(variants, Number(values.bursts)));

const mean = (all: readonly number[]): number => all.reduce((a, b) => a + b, 0) / all.length;
console.log('| Variant | CPU µs | Against the first | Range of runs |\n|---|--:|--:|--:|');
for (const [i, { name }] of variants.entries()) {
  const ratios = runs.map((run) => (run[i] ?? 0) / (run[0] ?? 1));
  const range = `${Math.min(...ratios).toFixed(3)} to ${Math.max(...ratios).toFixed(3)}`;
  const micros = mean(runs.map((run) => run[i] ?? 0)).toFixed(0);
  console.log(`| ${name} | ${micros} | ${mean(ratios).toFixed(3)} | ${range} |`);
}
