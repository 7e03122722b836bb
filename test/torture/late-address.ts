/**
 * The fault `late-address`: a planned switchover, after which the former primary is a standby. The
 * address of Postgres leads there for some seconds more, and open connections stay there for good.
 */
import { awaitArchiveJobs } from './checks.ts';
import { awaitFlush } from './failover.ts';
import type { Site } from './site.ts';

export async function switchOverLate(plan: Site & { readonly last: () => Promise<void> }) {
  const { archive, database, journal } = plan;
  const { primary: former, pooler: formerPooler } = database;
  const standby = await database.addStandby();
  await database.switchTo(await standby.switchOver());
  journal.note('SWITCHED OVER');
  await plan.last();
  archive.moveTo(database.pooler.port);
  journal.note('ADDRESS MOVED');
  // The former primary must stay up until the nodes have left it by themselves.
  await awaitFlush(plan);
  await awaitArchiveJobs(plan);
  await Promise.all([formerPooler.remove(), former.remove()]);
  journal.count('late address followed');
}
