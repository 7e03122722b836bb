/** Subjects of the scenarios `turns` and `client`: an application, its servers, its guarantee. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { UsageError } from '../options.ts';
import { missingPackage, missingPython } from '../packages/index.ts';
import type { ApplicationScenario } from '../scenarios.ts';
import { etcd } from '../subjects/etcd.ts';
import { fastpaca } from '../subjects/fastpaca.ts';
import { postgresDatabase } from '../subjects/postgres.ts';
import { redis } from '../subjects/redis.ts';
import type { Servers } from '../subjects/types.ts';
import type { Program } from './types.ts';

export interface ApplicationSubject {
  readonly name: string;
  readonly program: Program | 'agents';
  /** Subjects with the same object share the running servers. */
  readonly servers: Servers;
  /** Subject whose conversations it uses; default: its own. */
  readonly conversationsOf?: string;
  /** Checkout of the JavaScript client; default: this one. */
  readonly root?: string;
  readonly guarantee: string;
  /** Command that installs what the application lacks. */
  readonly missing?: string | null;
}

const RAFT = 'Synced on a majority of the replicas (two of three). Failover is automatic.';
const POSTGRES = 'Synced on the primary and one of two standbys. No automatic failover.';
const MAY_LOSE = 'A failover can lose acknowledged messages.';

function turnSubjects(): ApplicationSubject[] {
  // Servers of their own: hand-written applications must not pay for the packages' cleanup.
  const [packagePostgres, packageRedis] = [{ ...postgresDatabase }, { ...redis }];
  return [
    {
      name: 'postgres',
      program: 'postgres',
      servers: postgresDatabase,
      guarantee: `${POSTGRES} Hand-written; the application counts tokens with js-tiktoken.`,
    },
    {
      name: 'redis',
      program: 'redis',
      servers: redis,
      missing: missingPackage('redis'),
      guarantee:
        'Synced on the primary and received by one of two replicas. ' +
        `${MAY_LOSE} Hand-written, as postgres.`,
    },
    {
      name: 'mastra',
      program: 'mastra',
      servers: packagePostgres,
      missing: missingPackage('@mastra/pg'),
      guarantee: `${POSTGRES} Counts no tokens: reads 40 messages, which hold 80 of the others.`,
    },
    {
      name: 'langgraph',
      program: 'langgraph',
      servers: packagePostgres,
      missing: missingPackage('@langchain/langgraph-checkpoint-postgres'),
      guarantee: `${POSTGRES} PostgresSaver in a graph of one node; tokens are estimated.`,
    },
    {
      name: 'agents-redis',
      program: 'agents',
      servers: packageRedis,
      missing: missingPython(),
      guarantee: `Synced on the primary only. ${MAY_LOSE} OpenAI Agents SDK, Python; no tokens.`,
    },
    {
      name: 'agents-postgres',
      program: 'agents',
      servers: packagePostgres,
      missing: missingPython(),
      guarantee: `${POSTGRES} OpenAI Agents SDK, Python; no tokens.`,
    },
  ];
}

function clientSubjects(product: Servers): ApplicationSubject[] {
  return [
    {
      name: 'unrouted',
      program: 'unrouted',
      servers: product,
      conversationsOf: 'fastpaca',
      guarantee: 'As fastpaca. Appends go to each node in turn, not to their leader.',
    },
    {
      name: 'etcd',
      program: 'etcd',
      servers: etcd,
      guarantee: `${RAFT} Puts through undici at the leader; no tokens, no idempotency key.`,
    },
  ];
}

/** The product, then the subjects that `against` names. Throws UsageError for an unknown name. */
export function applicationSubjects(
  { name: scenario, against }: Pick<ApplicationScenario, 'name' | 'against'>,
  product: Servers,
  otherNames: readonly string[],
): ApplicationSubject[] {
  const program = scenario === 'turns' ? 'turns' : 'appends';
  const store = (name: string, servers: Servers): ApplicationSubject => ({
    name,
    servers,
    program,
    guarantee: RAFT,
  });
  const start: Servers['start'] = (options) => fastpaca().start({ ...options, nodes: 6 });
  const all = { turns: turnSubjects(), client: clientSubjects(product) };
  const known = [...all[scenario], store('six-nodes', { name: 'fastpaca', start })];
  const elsewhere = [
    ...otherNames,
    ...Object.values(all)
      .flat()
      .map(({ name }) => name),
  ];
  const others = [...new Set(against)].flatMap((name) => {
    const found = known.find((subject) => subject.name === name);
    if (found !== undefined) return [found];
    // One --against serves all scenarios of a run.
    if (elsewhere.includes(name)) return [];
    const root = resolve(name);
    const isCheckout = existsSync(resolve(root, 'sdk/src/index.ts'));
    if (isCheckout) return [{ ...store(name, fastpaca(name, root)), root }];
    const names = known.map((subject) => subject.name).join(', ');
    throw new UsageError(`--against: ${name} is no checkout and none of ${names}`);
  });
  return [store('fastpaca', product), ...others];
}
