/**
 * Compares whole groups with the archive, and writes the contexts that differ again: after an
 * acceptance, or a rollback beyond their journal.
 * The flush loop calls `step` in its pauses, and flushes a group only when its repair is done.
 * Postgres has the repairs that are due, so one begins again after a failure, or under a new leader.
 */
import { pages } from '../../src/base/pages.ts';
import { archiveErasure } from '../../src/contexts/records/index.ts';
import type { ArchiveNode } from '../backlog.ts';
import { eraseAll } from '../erasures.ts';
import type { ArchiveOptions } from '../options.ts';
import type { GroupWriter } from '../positions/group-writer.ts';
import type { Queryable } from '../postgres.ts';
import { provedClient, type PostgresWriters } from '../proved-client.ts';
import { ContextRepair } from './context-repair.ts';
import { differingContexts } from './differences.ts';
import { settleLosses } from './losses.ts';
import type { MissingRows } from './count-before-trim.ts';
import { refillTables } from './rows-from-older-images.ts';
import { changesFor, compare, summariesOf } from './surplus-changes.ts';
import { deleteSurplus, deleteUnknown } from './surplus.ts';

/** Contexts that one transaction compares. Erasures of all groups wait for it. */
const PAGE = 200;

/** Earlier releases told operators to count these rows. */
const DONE = `
INSERT INTO fastpaca_repairs SELECT $1, loss_handled_at FROM fastpaca_archive WHERE loss_handled_at IS NOT NULL
ON CONFLICT (raft_group) DO UPDATE SET loss_accepted_at = excluded.loss_accepted_at`;

export interface RepairOptions extends Pick<ArchiveOptions, 'log' | 'random'> {
  readonly node: ArchiveNode;
  readonly writers: PostgresWriters;
  readonly missing: Pick<MissingRows, 'writeAgain'>;
  /** Called after the last group. */
  readonly onRepaired: () => void;
}

export class Repair {
  readonly #options: RepairOptions;
  /** Writers of adopted groups in which the archive has no unknown context any more. */
  readonly #cleared = new WeakSet<GroupWriter>();
  #steps: AsyncGenerator<void> | null = null;

  constructor(options: RepairOptions) {
    this.#options = options;
  }

  /** False if this node has nothing more to do for now. Throws StaleProof, and errors of Postgres. */
  async step(): Promise<boolean> {
    const steps = this.#steps ?? this.#repairAll();
    this.#steps = null;
    if ((await steps.next()).done === true) return false;
    this.#steps = steps;
    return true;
  }

  async *#repairAll(): AsyncGenerator<void> {
    yield* this.#repairGroups();
    yield* this.#options.missing.writeAgain();
  }

  async *#repairGroups(): AsyncGenerator<void> {
    const { node, writers, random, log, onRepaired } = this.#options;
    const due = node.groups().flatMap((group) => {
      const writer = writers.of(group);
      return writer === undefined || writer.repair === null ? [] : writer;
    });
    if (due.length === 0) return;
    yield* this.#deleteUnknown(due);
    // From a random one on, so that a group that fails holds up no other.
    const first = Math.floor(random() * due.length);
    for (const writer of [...due.slice(first), ...due.slice(0, first)]) {
      if (writer.isLive) yield* this.#repairGroup(writer);
    }
    log.info({ type: 'archive_repaired' }, 'archive is repaired for the groups led here');
    onRepaired();
  }

  /** One scan of the archive serves all groups. */
  async *#deleteUnknown(due: readonly GroupWriter[]): AsyncGenerator<void> {
    const { node, writers } = this.#options;
    const adopted = due.filter((each) => each.repair === 'adoption' && !this.#cleared.has(each));
    if (adopted.length === 0) return;
    const clients = adopted.map((each) => [each.group, provedClient(writers, [each])] as const);
    yield* deleteUnknown(provedClient(writers), new Map(clients), node);
    for (const writer of adopted) this.#cleared.add(writer);
  }

  async *#repairGroup(writer: GroupWriter): AsyncGenerator<void> {
    const { node, writers } = this.#options;
    const client = provedClient(writers, [writer]);
    const readAfter = (last?: { context: string }) =>
      node.storage.contexts(writer.group, { ...(last && { after: last.context }), limit: PAGE });
    for await (const page of pages(PAGE, readAfter)) {
      const contexts = page.map(({ context }) => context);
      const differing = await this.#differing(writer, contexts);
      for (const context of writer.repair === 'adoption' ? differing : []) {
        if (!writer.isLive) return;
        await deleteSurplus(client, context, node);
        yield;
      }
      // Before the erasures, which delete former images with all else that is in them.
      if (writer.repair !== 'rewrite' && contexts.length > 0) {
        await refillTables(client, contexts, node);
        await settleLosses(client, contexts, node);
      }
      for (const context of differing) {
        if (!writer.isLive) return;
        yield* new ContextRepair(client, context, this.#options).run();
        yield;
      }
      if (page.length === PAGE) yield;
    }
    const finish = async (last: Queryable): Promise<void> => {
      await last.query(DONE, [writer.group]);
      await eraseAll(last, [archiveErasure('words')], node.renderMessage);
    };
    await writers.transact([writer], finish, null);
    yield;
  }

  /** It moves the group's position, so a rollback of what it has seen ends the repair. */
  async #differing(writer: GroupWriter, contexts: readonly string[]): Promise<string[]> {
    const { node, writers } = this.#options;
    if (contexts.length === 0) return [];
    return writers.transact([writer], async (db) => {
      const differing = await differingContexts(db, contexts, node);
      const others = contexts.filter((context) => !differing.has(context));
      const surplus = writer.repair === 'adoption' ? await withSurplus(db, others, node) : [];
      return [...differing, ...surplus];
    });
  }
}

async function withSurplus(
  db: Queryable,
  contexts: readonly string[],
  node: ArchiveNode,
): Promise<string[]> {
  const found: string[] = [];
  for (const summary of await summariesOf(db, contexts, node)) {
    const compared = await compare(db, summary, node);
    if (compared !== null && (await changesFor(summary, compared).next()).done !== true)
      found.push(summary.context);
  }
  return found;
}
