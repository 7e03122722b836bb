/** Speed of a tenant with the default share and of one with 100, beside a nearly idle one. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import { request } from 'undici';
import { bearer, GuardedCluster, keyOf, said } from '../../test/access/setup.ts';
import { textOf } from '../load/text.ts';
import { printHead, printRow } from '../report/table.ts';
import { withFile } from './loads.ts';

const NEIGHBOUR_PAUSE_MS = 5000;
const USERS = 10;
const CHATS_OF_A_USER = 50;
const IMPORT = { conversations: 100, messages: 100, bytes: 2000 };
/** Longer than savings last. */
const TURN_MS = 1800;
/** The two measured tenants must not be each other's active neighbour. */
const GAP_MS = 1100;
/** Cancels a drift of the node's speed. */
const ROUND = ['usual', 'free', 'free', 'usual', 'free', 'usual', 'usual', 'free'] as const;
/** In one round, the flushes of the storage make equal tenants differ by more than a tenth. */
const ORDER = [...ROUND, ...ROUND.toReversed(), ...ROUND];
const CLI = join(import.meta.dirname, '../../cli/fastpaca.js');

type Tenant = (typeof ORDER)[number];
/** Rejects unless every call succeeds. */
type Work = (tenant: Tenant) => Promise<unknown>;

async function prepare(cluster: GuardedCluster): Promise<Record<string, Work>> {
  const tokens: Record<Tenant, string[]> = { usual: [], free: [] };
  for (const tenant of ['usual', 'free'] as const) {
    for (let user = 0; user < USERS; user++) {
      const grant = { contexts: [`u${user}/*`], rights: ['read', 'write'] };
      tokens[tenant].push(await cluster.token(keyOf(tenant), grant));
      const put = (chat: number) =>
        cluster.as(keyOf(tenant))('PUT', `/contexts/u${user}%2F${chat}`, {});
      await Promise.all(Array.from({ length: CHATS_OF_A_USER }, (_, chat) => put(chat)));
    }
  }
  const send = async (token: string, path: string, body: Buffer | null): Promise<void> => {
    const headers = { ...bearer(token), 'content-type': 'application/json' };
    const method = body === null ? 'GET' : 'POST';
    const answer = await request(`${cluster.url()}/v1${path}`, { method, headers, body });
    const text = await answer.body.text();
    if (answer.statusCode >= 300) throw new Error(`${method} ${path}: ${text}`);
  };
  const { conversations, messages, bytes } = IMPORT;
  const texts = Array.from({ length: messages }, (_, i) => textOf(i, bytes));
  const chat = texts.map((text, i) => said(text, { role: i % 2 === 0 ? 'user' : 'assistant' }));
  let turn = 0;
  return {
    // First, because the node compacts its files for a while after the others.
    '10 listings at once': (tenant) =>
      Promise.all(tokens[tenant].map((token) => send(token, '/contexts', null))),
    '10 photos of 4 MB at once': (tenant) =>
      Promise.all(
        tokens[tenant].map((token, user) =>
          send(token, `/contexts/u${user}%2F${turn % CHATS_OF_A_USER}/messages`, withFile(turn++)),
        ),
      ),
    'import of 20 MB': async (tenant) => {
      const line = () => JSON.stringify({ id: `i${turn++}`, messages: chat });
      await cluster.write('chats.jsonl', Array.from({ length: conversations }, line).join('\n'));
      const env = { FASTPACA_URL: cluster.url(), FASTPACA_API_KEY: keyOf(tenant) };
      const file = join(cluster.folder, 'chats.jsonl');
      await promisify(execFile)(process.execPath, [CLI, 'import', file], { env });
    },
  };
}

/** Mean milliseconds of `work`: a median would hide a wait in every fifth second. */
async function measure(work: Work): Promise<Record<Tenant, number>> {
  const sums = { usual: { ms: 0, count: 0 }, free: { ms: 0, count: 0 } };
  await work('usual');
  for (const tenant of ORDER) {
    await pause(GAP_MS);
    const start = performance.now();
    for (; performance.now() < start + TURN_MS; sums[tenant].count++) await work(tenant);
    sums[tenant].ms += performance.now() - start;
  }
  return { usual: sums.usual.ms / sums.usual.count, free: sums.free.ms / sums.free.count };
}

/** Prints the figures. */
export async function besideIdle(nodes: number): Promise<void> {
  const names = ['usual', 'free', 'idle'];
  const keys = names.map((tenant) => [tenant, { tenant, rights: ['read', 'write'] }]);
  const env = { FASTPACA_TENANT_LIMITS: 'free.share=100' };
  const cluster = await GuardedCluster.start(nodes, Object.fromEntries(keys), { env });
  const idle = cluster.as(keyOf('idle'));
  let lastCall: Promise<unknown> = idle('PUT', '/contexts/c', {});
  const neighbour = setInterval(() => (lastCall = idle('GET', '/contexts/c')), NEIGHBOUR_PAUSE_MS);
  try {
    printHead('Mean ms, beside one GET in 5 s', '`share=100`', 'Default share', 'Times');
    for (const [name, work] of Object.entries(await prepare(cluster))) {
      const { free, usual } = await measure(work);
      printRow(name, free, usual, usual / free);
    }
  } finally {
    clearInterval(neighbour);
    await lastCall.finally(() => cluster.stop());
  }
}
