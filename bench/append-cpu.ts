/**
 * CPU time of an append with a feature, as a multiple of that without. Single nodes take turns in
 * short bursts, so that a change of the machine's speed hits all alike. Each run starts new nodes,
 * and counts the median burst, which has no flush or compilation. Linux only.
 * `npm run bench -- append-cpu [--against ../before] [--only TEXT] [--runs 5] [--bursts 60]`
 * With `--turns`, it is the time of a turn: the window, a question, an answer with a tool call.
 */
import { randomUUID } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { Pool } from 'undici';
import { call, ClusterProcesses, until } from '../test/support/processes.ts';
import { seeded } from '../test/property/texts.ts';

interface Variant {
  readonly name: string;
  readonly main?: string;
  readonly settings?: object;
  readonly env?: Record<string, string>;
  /** Uses the node of the first variant: two processes differ by more than the check costs. */
  readonly token?: 'none' | 'plain' | 'tenant';
}

const CLIENTS = 32;
const STEPS_OF_BURST = 8;
const WARM_BURSTS = 40;
const TEXT = 'The flight to Lisbon on the twelfth is full, so I moved your booking. '.repeat(6);
const BODIES = ['user', 'assistant'].map((role) =>
  JSON.stringify({ message: { role, parts: [{ type: 'text', text: TEXT }] } }),
);
const TOOL_PARTS = [
  { type: 'tool_call', name: 'find_flight', payload: { to: 'Lisbon', day: 13 } },
  { type: 'tool_result', name: 'find_flight', payload: { seats: 4, note: TEXT } },
  { type: 'text', text: TEXT },
];
const ANSWER = JSON.stringify({ message: { role: 'assistant', parts: TOOL_PARTS } });
const VARIANTS: readonly Variant[] = [
  { name: 'no settings' },
  { name: 'no settings, again' },
  { name: '`cache`', settings: { policy: { strategy: 'last_n', config: { cache: 'openai' } } } },
  { name: 'rights: no credential', token: 'none' },
  { name: 'rights: a token', token: 'plain' },
  { name: 'rights: a token, and the limits of a tenant', token: 'tenant' },
  { name: 'audit trail', env: { FASTPACA_AUDIT: 'file' } },
];

async function tokenHeaders(url: string, kind: Variant['token']): Promise<Record<string, string>> {
  if (kind === undefined || kind === 'none') return {};
  const headers = kind === 'tenant' ? { 'fastpaca-tenant': 'acme' } : {};
  const body = { contexts: ['c*'], rights: ['write'], ttl_seconds: 86_400 };
  const ask = () => call(`${url}/v1/tokens`, 'POST', body, headers);
  await until('tenants', async () => (await ask()).status === 201);
  return { authorization: `Bearer ${(await ask()).json['token']}` };
}

async function startNode({ main, env }: Variant): Promise<ClusterProcesses> {
  const unlimited = main === undefined ? { FASTPACA_TENANT_LIMITS: 'share=100' } : {};
  const cluster = await ClusterProcesses.create(1, {
    FASTPACA_LOG_LEVEL: 'warn',
    ...unlimited,
    ...env,
  });
  cluster.node(0).start({}, main);
  await cluster.ready();
  return cluster;
}

class Subject {
  readonly #cluster: ClusterProcesses;
  readonly #pool: Pool;
  /** Start of the ids of its contexts. */
  readonly #prefix = `c${randomUUID().slice(0, 4)}-`;
  readonly #headers: Record<string, string>;

  private constructor(cluster: ClusterProcesses, headers: Record<string, string>) {
    this.#headers = { 'content-type': 'application/json', ...headers };
    this.#cluster = cluster;
    this.#pool = new Pool(cluster.node(0).url, { connections: CLIENTS });
  }

  static async start(variant: Variant, first: Subject | undefined): Promise<Subject> {
    const { settings, token } = variant;
    const cluster = token && first ? first.#cluster : await startNode(variant);
    const subject = new Subject(cluster, await tokenHeaders(cluster.node(0).url, token));
    const body = JSON.stringify({ token_budget: 16_000, ...settings });
    for (let client = 0; client < CLIENTS; client++) await subject.#send('PUT', `${client}`, body);
    return subject;
  }

  /** CPU microseconds of an append. Clients go in step, so that all nodes sync equal batches. */
  async burst(): Promise<number> {
    const before = this.#cpuMicros();
    for (let step = 0; step < STEPS_OF_BURST; step++) {
      const body = BODIES[step % BODIES.length] ?? '';
      const append = (_: unknown, client: number) => this.#send('POST', `${client}/messages`, body);
      const turn = async (_: unknown, client: number) => {
        await this.#send('GET', `${client}/context`, null);
        await this.#send('POST', `${client}/messages`, BODIES[0] ?? '');
        await this.#send('POST', `${client}/messages`, ANSWER);
      };
      await Promise.all(Array.from({ length: CLIENTS }, values.turns ? turn : append));
    }
    return (this.#cpuMicros() - before) / (STEPS_OF_BURST * CLIENTS);
  }

  async stop(): Promise<void> {
    await this.#pool.destroy();
    await this.#cluster.stop();
  }

  #cpuMicros(): number {
    const threads = `/proc/${this.#cluster.node(0).pid}/task`;
    const nanos = (id: string) => parseInt(readFileSync(`${threads}/${id}/schedstat`, 'latin1'));
    return readdirSync(threads).reduce((sum, id) => sum + nanos(id), 0) / 1000;
  }

  async #send(method: 'GET' | 'PUT' | 'POST', path: string, body: string | null): Promise<void> {
    const headers = this.#headers;
    const answer = await this.#pool.request({
      method,
      path: `/v1/contexts/${this.#prefix}${path}`,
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
  const [order, pick] = [[] as number[], seeded(1)];
  const costs = variants.map((): number[] => []);
  try {
    for (const variant of variants)
      subjects.push(
        await Subject.start(
          variant,
          subjects.find((_, i) => variants[i]?.main === undefined),
        ),
      );
    for (let turn = 0; turn < (WARM_BURSTS + bursts) * subjects.length; turn++) {
      // A subject pays for some of the work of the one before, so the order varies.
      if (order.length === 0) order.push(...subjects.keys());
      const [at = 0] = order.splice(pick(order.length), 1);
      costs[at]?.push((await subjects[at]?.burst()) ?? 0);
    }
    return costs.map((all) => all.slice(WARM_BURSTS).sort((a, b) => a - b)[bursts >> 1] ?? 0);
  } finally {
    for (const subject of subjects) await subject.stop();
  }
}

const { values } = parseArgs({
  options: {
    against: { type: 'string' },
    only: { type: 'string', default: '' },
    turns: { type: 'boolean', default: false },
    runs: { type: 'string', default: '5' },
    bursts: { type: 'string', default: '60' },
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
