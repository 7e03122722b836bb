/**
 * The fault `failover`: an asynchronous standby falls behind, the primary crashes, and PgBouncer
 * is pointed at the promoted standby. The nodes must repair what it lacks, by themselves.
 */
import type { Dice } from '../providers/simulation/dice.ts';
import type { PostgresServer } from '../support/postgres/postgres.ts';
import type { NodeProcess } from '../support/processes.ts';
import type { Standby } from '../support/postgres/standby.ts';
import { awaitArchiveJobs, checkStorage } from './checks.ts';
import { lossesOf, tablesOf, type Tables } from './losses.ts';
import { GRACE_MS, type Site } from './site.ts';

/** For how long the nodes gather writes before the standby falls behind. */
const GATHER_MS = 1500;
/** For how long the standby gets no WAL. */
const BEHIND_MS = { least: 1200, most: GRACE_MS - 800 };
/** A failover that may have lost more is called off, because the nodes promise nothing then. */
const LOST_MS_MAX = GRACE_MS - 300;

const NEWEST_MESSAGE = 'SELECT max(inserted_at)::text AS text FROM messages';

type Plan = Site & { readonly victim: NodeProcess; readonly dice: Dice };

function chooseCourse(dice: Dice) {
  return {
    behindMs: dice.between(BEHIND_MS.least, BEHIND_MS.most),
    /** After the longer time, the grace of all lost commits has passed. */
    downMs: dice.pick([0, 0, GRACE_MS + 1000]),
    dropsClients: dice.chance(0.4),
    kills: dice.pick(['nobody', 'nobody', 'with the primary', 'in the repair'] as const),
    killDelayMs: dice.between(0, 1000),
  };
}

type Course = ReturnType<typeof chooseCourse>;

export async function failOver(plan: Plan): Promise<void> {
  const course = chooseCourse(plan.dice);
  const { database, journal, victim } = plan;
  const former = database.primary;
  const standby = await database.addStandby();
  await awaitFlush(plan);
  const lostMs = await crashAhead(plan, standby, course);
  journal.note(`FAILOVER loses up to ${Math.round(lostMs)} ms: ${JSON.stringify(course)}`);
  if (lostMs > LOST_MS_MAX) {
    await Promise.all([former.run(), standby.remove()]);
    await database.pooler.pointAt(former);
    return journal.count('failover called off');
  }

  if (course.kills === 'with the primary') await plan.stop([victim], 'SIGKILL');
  await journal.sleep(course.downMs);
  const promoted = await standby.promote();
  const kept = await tablesOf(promoted);
  database.rollBackTo(promoted);
  await database.pooler.pointAt(promoted, course);
  journal.note('PROMOTED');
  journal.count(
    course.dropsClients ? 'failover that drops clients' : 'failover that keeps clients',
  );
  if (course.kills === 'in the repair') {
    await journal.sleep(course.killDelayMs);
    await plan.stop([victim], 'SIGKILL');
  }

  const had = await lastTablesOf(former);
  const losses = lossesOf(had, kept);
  for (const [loss] of losses) journal.count(loss);
  journal.note(`LOST ${losses.map(([, what]) => what).join(', ') || 'nothing'}`);
  if (losses.length === 0) journal.count('failover that lost nothing');
  if (course.kills !== 'nobody') {
    journal.count('failover with a killed node');
    plan.start(victim);
  }
  await awaitRepair(plan, withoutDeleted(plan, had));
}

/** After a start or another fault, the nodes may pause before they write to Postgres again. */
export async function awaitFlush({ journal, query }: Site): Promise<void> {
  const newest = async () => (await query(NEWEST_MESSAGE))?.[0]?.text;
  const before = await newest();
  await journal.until('a flush', async () => ((await newest()) ?? before) !== before);
}

/** Crashes the primary while the standby is behind. Returns an upper bound of the lost time. */
async function crashAhead(plan: Plan, standby: Standby, course: Course): Promise<number> {
  const { archive, database, journal, phase } = plan;
  // Transactions wait for the lost time, so that a slow machine has some in it too.
  const transactions = archive.watch(['BEGIN'], { holds: true });
  phase.isFailoverNear = true;
  await journal.sleep(GATHER_MS);
  phase.isFailoverNear = false;
  // After this, `fallBehind` has little to wait for.
  await standby.catchUp();
  const since = performance.now();
  await standby.fallBehind();
  transactions.end();
  await journal.sleep(Math.max(0, since + course.behindMs - performance.now()));
  // PgBouncer would drop each client that asks while the server is down. The crash ends the wait.
  const paused = course.dropsClients ? null : database.pooler.pause();
  if (paused !== null) await Promise.race([paused, journal.sleep(100)]);
  await database.primary.stop('crash');
  const lostMs = performance.now() - since;
  await paused;
  return lostMs;
}

/** Starts a crashed primary once more. No node can reach it. */
async function lastTablesOf(former: PostgresServer): Promise<Tables> {
  await former.run();
  return tablesOf(former).finally(() => former.remove());
}

/** A row that the campaign has deleted need only return before a trim or a cooling. */
function withoutDeleted({ database }: Site, tables: Tables): Tables {
  return new Map(
    [...tables].map(([id, context]) => {
      const messages = context.messages.filter(({ seq }) => !database.deletedIn(id).includes(seq));
      return [id, { ...context, messages }];
    }),
  );
}

async function awaitRepair(site: Site, had: Tables): Promise<void> {
  const { database, journal } = site;
  let open: string[] = [];
  const isRepaired = async (): Promise<boolean> => {
    // A conversation whose image was lost has stayed on the nodes. It needs no new one.
    const losses = lossesOf(had, await tablesOf(database.primary));
    open = losses.filter(([loss]) => loss !== 'image lost').map(([, what]) => what);
    if (open.length > 0) journal.note(`Postgres still lacks ${open.join(', ')}`);
    return open.length === 0;
  };
  await journal.until('the repair of a failover', isRepaired, () => `Postgres lacks ${open}`);
  database.markRepaired();
  journal.note('REPAIRED');
  await checkStorage(site);
  await awaitArchiveJobs(site);
  journal.count('failover repaired');
}
