/**
 * Time in which the nodes repair a failover of Postgres, with default settings. Linux only.
 * Beside steady appends and some erasures, an asynchronous standby falls behind and is promoted.
 * PgBouncer keeps the nodes' connections meanwhile.
 */
import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { PgBouncer } from '../../test/support/postgres/pgbouncer.ts';
import { PostgresServer } from '../../test/support/postgres/postgres.ts';
import { call, until } from '../../test/support/processes.ts';
import { Standby } from '../../test/support/postgres/standby.ts';
import {
  archiveAt,
  copyNodes,
  fillBacklog,
  MESSAGE_BYTES,
  startNodes,
} from '../archive/backlog.ts';
import { appendSteadily, type MessageKey } from '../archive/steady.ts';
import { flag, oneOf, optional, positive, WARMUP, whole } from '../flags.ts';
import { idsOf } from '../measure/data-directory.ts';
import { refuse, startProgram, temporary } from '../program.ts';
import { printHead, printRow } from '../report/table.ts';
import { HERE } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';

const MESSAGES = 2;
/** Of each run. One in two erases a message, and the others purge their conversation. */
const ERASURES = 4;
const POLL_MS = 200;
const WAIT_MS = 3_600_000;

const KEYS = 'SELECT context, seq::int FROM unnest($1::text[], $2::int8[]) AS k(context, seq)';
const HAS_TEXT = `EXISTS (SELECT FROM messages m
  WHERE m.context_id = k.context AND m.seq = k.seq AND m.role <> '')`;

const options = startProgram('failover', {
  contexts: flag(whole, '200000', `archived conversations of ${MESSAGES} messages`),
  nodes: flag(oneOf(['1', '3']), '3', 'nodes of the store'),
  rate: flag(whole, '200', 'appends a second'),
  lost: flag(positive, '5', 'seconds for which the standby is behind, at least'),
  runs: flag(whole, '3', 'failovers in a row'),
  warmup: WARMUP,
  dir: optional(String, 'folder that keeps the filled nodes and database for the next time'),
});
if (options.contexts <= options.runs * ERASURES) {
  refuse(`--contexts must exceed ${options.runs * ERASURES} for these --runs`);
}
const nodes = Number(options.nodes);
const dir = resolve(options.dir ?? temporary());
const filled = join(dir, `${options.contexts}-on-${nodes}`);
/** Written last, so it also says that the fill is complete. */
const keptDatabase = join(filled, 'postgres');
const ids = idsOf(options.contexts);
const toErase = ids.splice(0, options.runs * ERASURES);

/** Whether the job `archive` is well on all nodes. `isDrained`: and has nothing left to do. */
async function isWell({ urls }: RunningSubject, { isDrained = false } = {}): Promise<boolean> {
  const { json } = await call(`${urls[0]}/v1/cluster/jobs`);
  const jobs = (json['jobs'] ?? []) as { name: string; state: string; backlog: number }[];
  const well = jobs.filter(({ name, state }) => name === 'archive' && state === 'ok');
  return well.filter(({ backlog }) => !isDrained || backlog === 0).length === urls.length;
}

async function fill(): Promise<void> {
  const site = { root: HERE, directory: filled, nodes };
  await fillBacklog(site, [...toErase, ...ids], MESSAGES);
  const postgres = await PostgresServer.start();
  // Without a grace, nothing of the fill is left to do in the runs.
  const env = { ...archiveAt(postgres.url), FASTPACA_ARCHIVE_GRACE_MS: '0' };
  const cluster = await startNodes(site, env);
  const isArchived = async (): Promise<boolean> => {
    await delay(2000);
    const [row] = await postgres.query('SELECT count(*)::int FROM contexts').catch(() => []);
    console.error(`${row?.['count'] ?? 0} conversations are archived`);
    return row?.['count'] > options.contexts && isWell(cluster, { isDrained: true });
  };
  await until('the archive to have all conversations', isArchived, WAIT_MS);
  await cluster.stop();
  await postgres.query('VACUUM ANALYZE');
  await postgres.stop('fast');
  fs.cpSync(postgres.dataDir, `${keptDatabase}.partial`, { recursive: true });
  fs.renameSync(`${keptDatabase}.partial`, keptDatabase);
  await postgres.remove();
}

/** Those of the messages whose text the server has, or lacks. */
function select(server: PostgresServer, which: 'has' | 'lacks', keys: readonly MessageKey[]) {
  const text = `${KEYS} WHERE ${which === 'has' ? '' : 'NOT'} ${HAS_TEXT}`;
  const columns = [keys.map(({ context }) => context), keys.map(({ seq }) => seq)];
  return server.query<MessageKey>(text, columns);
}

/** Resolves to the seconds from `start` until `select` finds none of the messages. */
async function secondsUntilNone(start: number, find: () => Promise<MessageKey[]>): Promise<number> {
  const isDone = async () => (await find()).length === 0 || delay(POLL_MS, false);
  await until('the repair', isDone, WAIT_MS);
  return (performance.now() - start) / 1000;
}

async function erase({ urls }: RunningSubject): Promise<MessageKey[]> {
  const erased: MessageKey[] = [];
  for (const [i, context] of toErase.splice(0, ERASURES).entries()) {
    const path = i % 2 === 0 ? '/messages/1?erase=true' : '?purge=true';
    const { status, text } = await call(`${urls[0]}/v1/contexts/${context}${path}`, 'DELETE');
    assert.ok(status < 300, text);
    erased.push({ context, seq: 1 });
  }
  return erased;
}

/** The standby stays behind until it lacks some messages and some erasures. */
async function failOver(primary: PostgresServer): Promise<PostgresServer> {
  const standby = await Standby.of(primary);
  await standby.catchUp();
  await standby.fallBehind();
  console.error('the standby is behind');
  const [behindSince, first] = [performance.now(), load.acknowledged.length];
  const [erased] = await Promise.all([erase(cluster), delay(options.lost * 1000)]);
  await until(
    'a flush and an erasure that the standby lacks',
    async () =>
      (await select(primary, 'has', load.acknowledged.slice(first))).length > 0 &&
      (await select(primary, 'has', erased)).length < erased.length,
    WAIT_MS,
  );
  await pooler.pause();
  const appended = [...load.acknowledged];
  const [flushed, deleted] = await Promise.all([
    select(primary, 'has', appended),
    select(primary, 'lacks', erased),
  ]);
  const lostSeconds = (performance.now() - behindSince) / 1000;
  const promoted = await standby.promote();
  const promotedAt = performance.now();
  const lost = await select(promoted, 'lacks', flushed);
  const undone = await select(promoted, 'has', deleted);
  const missing = await select(promoted, 'lacks', appended);
  await pooler.pointAt(promoted);
  console.error(`the standby is promoted, and lacks ${lost.length} archived messages`);
  const seconds = await Promise.all([
    secondsUntilNone(promotedAt, () => select(promoted, 'lacks', missing)),
    secondsUntilNone(promotedAt, () => select(promoted, 'has', erased)),
  ]);
  await until('the job archive to be ok', () => isWell(cluster), WAIT_MS);
  const counts = [lost.length, undone.length].map(String);
  printRow(String(options.contexts), lostSeconds, ...counts, ...seconds);
  await primary.remove();
  return promoted;
}

if (!fs.existsSync(keptDatabase)) await fill();
const directory = temporary(join(dir, 'run'));
copyNodes(filled, directory);
let primary = await PostgresServer.start({ data: keptDatabase });
const pooler = await PgBouncer.start(primary);
const cluster = await startNodes({ root: HERE, directory, nodes }, archiveAt(pooler.url));
const load = appendSteadily(cluster.urls, { ids, rate: options.rate, messageBytes: MESSAGE_BYTES });
await delay(options.warmup * 1000);
printHead(
  'Conversations',
  'Lost, s',
  'Messages lost',
  'Erasures undone',
  'All messages back, s',
  'No erased text, s',
);
for (let run = 1; run <= options.runs; run++) primary = await failOver(primary);
await load.stop();
await cluster.stop();
await Promise.all([pooler.remove(), primary.remove()]);
