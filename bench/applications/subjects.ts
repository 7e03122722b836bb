/** Subjects of all comparisons: an application, its servers and its guarantee. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { missingPackage, missingPython } from '../packages/index.ts';
import { etcd } from '../subjects/etcd.ts';
import { fastpaca } from '../subjects/fastpaca.ts';
import { postgresDatabase } from '../subjects/postgres.ts';
import { redis } from '../subjects/redis.ts';
import type { Servers } from '../subjects/types.ts';
import type { Program } from './process.ts';

export interface Subject {
  readonly name: string;
  readonly program: Program;
  /** Subjects with the same object share the running servers. Default: the store's nodes. */
  readonly servers?: Servers;
  /** Subject whose conversations it uses. Default: its own. */
  readonly conversationsOf?: string;
  /** Checkout of the client. Default: this one. */
  readonly root?: string;
  /** Subject with which the tables compare it. */
  readonly baseline?: string;
  readonly guarantee: string;
  /** Command that installs what the application lacks. */
  readonly missing?: string | null;
}

export const RAFT = 'Synced on a majority of the replicas (two of three). Failover is automatic.';
const POSTGRES = 'Synced on the primary and one of two standbys. No automatic failover.';
const MAY_LOSE = 'A failover can lose acknowledged messages.';
const LIVE_STORE =
  'The reader gets a token once a majority of the replicas has synced it. ' +
  'It can resume after the loss of a node or of the writer. Failover is automatic.';
const LIVE_REDIS =
  'The reader gets a token once the primary has synced it; no replica is awaited. ' +
  'A failover is not automatic, and can lose tokens and messages.';

// Servers of their own: hand-written applications must not pay for the packages' cleanup.
const [packagePostgres, packageRedis] = [{ ...postgresDatabase }, { ...redis }];

export const TURN_SUBJECTS: readonly Subject[] = [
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
    guarantee:
      `${POSTGRES} Counts no tokens. ` + 'Reads 40 Mastra messages, which equal 80 ordinary ones.',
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
    program: 'agents.py',
    servers: packageRedis,
    missing: missingPython(),
    guarantee: `Synced on the primary only. ${MAY_LOSE} OpenAI Agents SDK, Python; no tokens.`,
  },
  {
    name: 'agents-postgres',
    program: 'agents.py',
    servers: packagePostgres,
    missing: missingPython(),
    guarantee: `${POSTGRES} OpenAI Agents SDK, Python; no tokens.`,
  },
];

export const CLIENT_SUBJECTS: readonly Subject[] = [
  {
    name: 'unrouted',
    program: 'unrouted',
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

export const LIVE_SUBJECTS: readonly Subject[] = [
  {
    name: 'client',
    program: 'drafts',
    baseline: 'redis',
    guarantee: `Drafts, JavaScript client. ${LIVE_STORE}`,
  },
  {
    name: 'redis',
    program: 'redis-streams',
    servers: redis,
    missing: missingPackage('redis'),
    guarantee: `XADD and PUBLISH for each token, \`appendfsync always\`. ${LIVE_REDIS}`,
  },
  {
    name: 'answer',
    program: 'answer',
    baseline: 'resumable-stream',
    guarantee: `\`answer()\` with \`streamText\`, which feeds the page directly. ${LIVE_STORE}`,
  },
  {
    name: 'resumable-stream',
    program: 'resumable-stream',
    servers: redis,
    missing: missingPackage('resumable-stream'),
    guarantee:
      '`streamText`, with the package on Redis. The page that asked is fed directly. ' +
      "Tokens are kept only in the writer's memory, and are lost with it. " +
      'Messages are synced on the primary only.',
  },
  {
    name: 'python',
    program: 'drafts.py',
    baseline: 'python-redis',
    missing: missingPython(),
    guarantee: `Drafts, \`AsyncClient\`. ${LIVE_STORE}`,
  },
  {
    name: 'python-redis',
    program: 'redis-streams.py',
    servers: redis,
    missing: missingPython(),
    guarantee: `As redis, with \`redis.asyncio\` and one round trip for each token. ${LIVE_REDIS}`,
  },
];

/** Nodes and client of the checkout at `path`, to replace a subject's own; null if it is none. */
export function checkoutAt(path: string): { root: string; servers: Servers } | null {
  const root = resolve(path);
  if (!existsSync(resolve(root, 'sdk/src/index.ts'))) return null;
  return { root, servers: fastpaca(path, root) };
}
