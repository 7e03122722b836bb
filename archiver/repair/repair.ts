/**
 * Repairs an archive that was rolled back. Once an operator has accepted the loss, each group's
 * leader passes over its headers, so ids that the nodes do not know are never touched. The flush
 * loop calls `step` in its pauses. Postgres lists the groups that are done; any other begins again
 * after a failure, or under a new leader.
 */
import type { Client } from 'pg';
import { valueOf } from '../reader.ts';
import { ContextRepair, type RepairOptions } from './context-repair.ts';
import { settleLosses } from './losses.ts';

const PAGE = 500;
/** Repeated purges that wait for their check. Further ones get none. */
const PURGED_MAX = 10_000;

const DUE = `
SELECT n AS "group", loss_accepted_at::text AS "acceptedAt" FROM fastpaca_archive a, unnest($1::int[]) AS n
WHERE loss_accepted_at IS NOT NULL
  AND NOT EXISTS (SELECT FROM fastpaca_repairs r WHERE raft_group = n AND r.loss_accepted_at = a.loss_accepted_at)`;

const DONE = `
INSERT INTO fastpaca_repairs VALUES ($1, $2)
ON CONFLICT (raft_group) DO UPDATE SET loss_accepted_at = excluded.loss_accepted_at`;

interface DueGroup {
  readonly group: number;
  readonly acceptedAt: string;
}

export class Repair {
  readonly #options: RepairOptions;
  readonly #purged = new Set<string>();
  /** Outlasts a failed request, after which the check finds no rows any more. */
  #owesRebuild = false;
  /** A pass ends with its connection, since the next may reach another state of the archive. */
  #pass: { readonly client: Client; readonly steps: AsyncGenerator<void, boolean> } | null = null;

  constructor(options: RepairOptions) {
    this.#options = options;
  }

  /** A purge was repeated, perhaps because a rollback has brought the content back. */
  checkPurged(context: string): void {
    if (this.#purged.size < PURGED_MAX) this.#purged.add(context);
  }

  /** False if this node has nothing more to do for now. Throws errors of Postgres. */
  async step(client: Client): Promise<boolean> {
    await this.#options.reader.resumeIndexCleaning(client);
    const [purged] = this.#purged;
    if (purged !== undefined) {
      await this.#eraseAgain(client, purged);
      this.#purged.delete(purged);
      return true;
    }
    if (this.#pass?.client !== client) this.#pass = { client, steps: this.#repairGroup(client) };
    const step = await this.#pass.steps.next();
    if (step.done !== true) return true;
    this.#pass = null;
    return step.value;
  }

  async #eraseAgain(client: Client, context: string): Promise<void> {
    const { node, reader } = this.#options;
    const repair = new ContextRepair(client, context, this.#options);
    // The group may have moved away since the purge.
    if (node.hosts(node.groupOf(context)) && (await repair.erasePurged())) this.#owesRebuild = true;
    if (this.#owesRebuild) valueOf(await reader.requestIndexCleaning());
    this.#owesRebuild = false;
  }

  /** True if it has completed a group. */
  async *#repairGroup(client: Client): AsyncGenerator<void, boolean> {
    const { node, random, log } = this.#options;
    const { rows } = await client.query<DueGroup>(DUE, [node.groups().filter(node.leads)]);
    // At random, so that a group that fails holds up no other.
    const due = rows[Math.floor(random() * rows.length)];
    if (due === undefined || !(await node.catchUp(due.group))) return false;
    const { group, acceptedAt } = due;
    const steps = this.#repairContexts(client, group);
    while ((await steps.next()).done !== true) {
      yield;
      if (!node.leads(group)) return false;
    }
    if (!(await node.catchUp(group)) || !node.leads(group)) return false;
    await client.query(DONE, [group, acceptedAt]);
    if (rows.length === 1)
      log.info({ type: 'archive_repaired' }, 'archive is repaired for the groups led here');
    return true;
  }

  async *#repairContexts(client: Client, group: number): AsyncGenerator<void> {
    const { node, reader } = this.#options;
    let hasErasures = false;
    for (let from = {}; ;) {
      const page = await node.storage.contexts(group, { ...from, limit: PAGE });
      for (const { context } of page) {
        const repair = new ContextRepair(client, context, this.#options);
        await repair.erasePurged();
        yield* repair.rewrite();
        hasErasures ||= repair.hasErasures();
        yield;
      }
      await settleLosses(
        client,
        page.map(({ context }) => context),
        node,
      );
      if (page.length < PAGE) break;
      from = { after: page.at(-1)?.context };
    }
    if (hasErasures) valueOf(await reader.requestIndexCleaning());
  }
}
