/**
 * Real servers, PgBouncer and Postgres, with a relay on every connection of a node, and disks that
 * can lose power.
 */
import { COMMAND_FORMAT } from '../../src/contexts/index.ts';
import { Dice } from '../providers/simulation/dice.ts';
import { buildFaultyDisk } from '../support/machine/faulty-disk.ts';
import { pgvectorBin } from '../support/model/embeddings.ts';
import { call, ClusterProcesses, type NodeProcess } from '../support/processes.ts';
import { ArchiveRelay, Network } from '../support/relays.ts';
import { Database } from './database.ts';
import { serveEmbeddings } from './embeddings.ts';
import { Assistant } from './gateway/assistant.ts';
import { Balancer } from './gateway/balancer.ts';
import { Journal, PATIENCE_MS } from './journal.ts';
import { TAIL_KEEP } from './losses.ts';
import { Markers } from './markers.ts';
import { serveUpstream } from './upstream.ts';

export const GRACE_MS = 3000;

/** Little stays in hot storage and in the logs, so that archive and snapshots are always in use. */
const SETTINGS = {
  FASTPACA_CLUSTER_SECRET: 'secret-of-the-campaign',
  FASTPACA_ARCHIVER_ENABLED: 'true',
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '300',
  FASTPACA_TAIL_KEEP: String(TAIL_KEEP),
  FASTPACA_COLD_AFTER_MS: '1000',
  FASTPACA_LOG_KEEP_BYTES: '65536',
  DB_POOL_SIZE: '4',
};

export type Site = Awaited<ReturnType<typeof createSite>>;

export async function viewOf({ url }: NodeProcess): Promise<Record<string, unknown>> {
  return (await call(`${url}/v1/cluster`).catch(() => null))?.json ?? {};
}

/** Waits until all nodes use the command format of this version. */
export function awaitUpgrade({ nodes, journal }: Site): Promise<void> {
  const isUpgraded = async (): Promise<boolean> => {
    const views = await Promise.all(nodes.map(viewOf));
    return views.every(({ formats }) => Object(formats).command === COMMAND_FORMAT);
  };
  return journal.until('all nodes to use the command format of this version', isUpgraded);
}

/** Starts Postgres and the upstream, but no node. */
export async function createSite(count: number, seed: number, hasMeaning: boolean) {
  const cluster = await ClusterProcesses.create(count, SETTINGS);
  const { nodes, dir } = cluster;
  const disk = await buildFaultyDisk(dir);
  const database = await Database.start(hasMeaning ? pgvectorBin() : undefined);
  const [network, archive] = [new Network(), new ArchiveRelay()];
  const journal = new Journal(`${dir}/history.log`);
  const markers = new Markers();
  const assistant = new Assistant(journal, markers, new Dice(seed + 1));
  const upstream = await serveUpstream(journal, assistant, new Dice(seed));
  const embeddings = hasMeaning ? await serveEmbeddings(new Dice(seed + 2)) : null;
  await network.connect(nodes);
  const host = await archive.connect(database.pooler.port);
  const DATABASE_URL = `postgres://postgres@${host}/postgres?sslmode=disable`;
  for (const node of nodes) Object.assign(node.env, { DATABASE_URL }, disk.env(node));
  const stopped = new Set<NodeProcess>();

  function start(node: NodeProcess, main?: string, env: Record<string, string> = {}): void {
    journal.ended.signal.throwIfAborted();
    stopped.delete(node);
    const model = { FASTPACA_UPSTREAM_URL: upstream.url, FASTPACA_SUMMARY_MODEL: 'stand-in' };
    const grace = { FASTPACA_ARCHIVE_GRACE_MS: String(GRACE_MS) };
    const meaning = embeddings && {
      FASTPACA_EMBEDDING_URL: embeddings.url,
      FASTPACA_EMBEDDING_MODEL: 'stand-in',
    };
    node.start({ ...model, ...meaning, ...grace, ...env }, main);
    void node.exited().then(async () => {
      if (!stopped.has(node)) journal.fail(`${node.name} ended by itself: ${await node.logTail()}`);
    });
  }

  async function stop(victims: readonly NodeProcess[], signal: NodeJS.Signals): Promise<void> {
    for (const node of victims) stopped.add(node);
    await Promise.all(victims.filter(({ running }) => running).map((node) => node.kill(signal)));
  }

  /** Waits until all nodes are ready and all groups have their replicas, as an operator would. */
  async function recovered(): Promise<void> {
    for (const node of nodes) {
      await node.ready(PATIENCE_MS);
      await journal.until(`${node.name} to see all replicas in place`, async () => {
        const { moves, damaged } = await viewOf(node);
        return JSON.stringify([moves, damaged]) === '[[],[]]';
      });
    }
  }

  /** After a violation, logs, data directories and history stay. */
  async function close(): Promise<void> {
    journal.ended.abort();
    await stop(nodes, 'SIGKILL');
    await network.cut([]);
    upstream.close();
    embeddings?.close();
    await database.close();
    if (journal.violation === null) await cluster.stop();
  }

  const query = (text: string, ...values: unknown[]) => database.query(text, values);
  // Calm ends with a fault, and returns when the cluster has recovered from it.
  const phase = { isCalm: true, isFailoverNear: false };
  const parts = { cluster, nodes, database, disk, network, archive, journal, phase };
  const gateway = { assistant, balancer: new Balancer(nodes) };
  return { ...parts, ...gateway, embeddings, markers, start, stop, recovered, query, close };
}
