/**
 * One run of a node in the simulation. Its watch, keeper, witnesses, writers, backlog, trims, counts,
 * cooling and report are the real ones. The loops around them follow those of the archiver, with
 * the model for SQL.
 */
import { splitRow } from '../../../archiver/archived-rows.ts';
import { Backlog, type ArchiveNode, type ContextSlice } from '../../../archiver/backlog.ts';
import type { ImageName, ImageRow, NewImage, StoredImage } from '../../../archiver/index.ts';
import type { GroupWriter } from '../../../archiver/positions/group-writer.ts';
import { Keeper } from '../../../archiver/positions/keeper.ts';
import { reportOf, type ArchiveState } from '../../../archiver/positions/node-report.ts';
import { StaleProof, type ArchiveCluster, type Report } from '../../../archiver/positions/ports.ts';
import { Watch } from '../../../archiver/positions/watch.ts';
import { Witnesses } from '../../../archiver/positions/witnesses.ts';
import { Writers } from '../../../archiver/positions/writers.ts';
import { MissingRows } from '../../../archiver/repair/count-before-trim.ts';
import { groupOf } from '../../../src/base/context-id.ts';
import {
  archiveErasure,
  encodeCommand,
  erasedSeqs,
  erasuresOf,
  idleSince,
  isVisible,
  POSITION_FORMAT,
  type ArchiveErasure,
  type Command,
} from '../../../src/contexts/index.ts';
import { Cooling } from '../../../src/jobs/cooling.ts';
import { policyText, renderMessage } from '../../../src/queries/index.ts';
import { KeptLog } from '../../support/archive/memory-archive.ts';
import { erase, hasRange, modelStore, PostgresDown, writeSlice } from './postgres.ts';
import type { Database, Tables } from './postgres.ts';
import type { Volumes } from './raft.ts';
import type { Scheduler } from './scheduler.ts';

export const TICK_MS = 500;
const STILL_MS = 3000;
const IDLE_MS = 1000;

/** The surroundings of a node. */
export interface Site {
  readonly scheduler: Scheduler;
  readonly volumes: Volumes;
  readonly graceMs: number;
  readonly skipsProofs: boolean;
  readonly others: () => readonly (ModelNode | null)[];
  readonly database: () => Database;
  /** Whether an answer of Raft or Postgres gets lost now. */
  readonly losesAnswer: () => boolean;
  /** The rows of an image, by `context image`. */
  readonly imageRows: Map<string, readonly ImageRow[]>;
  readonly onRollback: () => void;
  readonly onMissing: () => void;
  readonly onError: (error: unknown) => void;
}

export class ModelNode {
  isRunning = true;
  /** By group. It may not know yet that another node leads. */
  readonly terms = new Map<number, number>();
  readonly watch: Watch;
  readonly keeper: Keeper;
  readonly #site: Site;
  readonly #writers: Writers<Tables>;
  readonly #backlog: Backlog;
  readonly #missing: MissingRows;
  /** Of the last round of each loop. */
  readonly #failures: Record<'position' | 'job', string | null> = { position: null, job: null };
  /** This replica lags until it catches up. */
  #record: Volumes['record'];

  constructor(site: Site) {
    const { scheduler, volumes, graceMs, onRollback } = site;
    this.#site = site;
    this.#record = volumes.record;
    const now = (): number => scheduler.now;
    const store = modelStore({ ...site, now, send: (statement) => this.#send(statement) });
    const [node, cluster] = [this.#archiveNode(), this.#cluster()];
    const watch = new Watch({ store, cluster, node, graceMs });
    watch.owner = 'cluster';
    this.watch = watch;
    this.#writers = new Writers({ store, cluster, node, watch, onRollback });
    this.#backlog = new Backlog(node);
    const randomId = (): string => `run-${scheduler.below(2 ** 30)}`;
    this.keeper = new Keeper({ store, cluster, watch, stillMs: STILL_MS, now, randomId });
    const witnesses = new Witnesses({ cluster, watch, graceMs });
    const missing = this.#missingRows(node);
    this.#missing = missing;
    const cooling = this.#cooling();
    void this.#repeat(() => this.keeper.round().then(() => witnesses.round()), 'position');
    void this.#repeat(() => this.#flush(), 'job');
    void this.#repeat(() => this.#eraseListed());
    void this.#repeat(() => this.#backlog.trim({ missing, isClosed: () => false }));
    void this.#repeat(() => cooling.pass());
  }

  report(): Promise<Report & { readonly state: ArchiveState }> {
    return reportOf(this.watch, () => ({
      positionFailure: this.#failures.position,
      jobFailure: this.#failures.job,
      hasMissingRows: this.#missing.areDue,
    }));
  }

  /** Steps down where another node leads. */
  learnTerms(): void {
    for (const [group, term] of this.terms) {
      if (term !== this.#site.volumes.group(group).term) this.terms.delete(group);
    }
  }

  async #repeat(work: () => Promise<unknown>, name?: 'position' | 'job'): Promise<void> {
    for (;;) {
      await this.#pause(TICK_MS);
      let failure: string | null = null;
      await work().catch((error: unknown) => {
        if (error instanceof PostgresDown) failure = 'Postgres has refused';
        else if (!(error instanceof StaleProof)) this.#site.onError(error);
      });
      if (name !== undefined) this.#failures[name] = failure;
    }
  }

  /** Never resolves after a crash. */
  async #pause(ms = 0): Promise<void> {
    await this.#site.scheduler.pause(ms);
    if (!this.isRunning) await new Promise(() => undefined);
  }

  /** A statement that is on its way outlives a crash. */
  async #send<T>(statement: () => T | Promise<T>): Promise<T> {
    await this.#site.scheduler.pause();
    const result = this.#site.database().isDown ? Promise.reject(new PostgresDown()) : statement();
    await Promise.allSettled([result, this.#pause()]);
    if (this.#site.losesAnswer()) throw new PostgresDown();
    return result;
  }

  async #propose(group: number, bytes: Uint8Array) {
    const { volumes, losesAnswer } = this.#site;
    const term = this.terms.get(group) ?? 0;
    const reply = await volumes.group(group).propose(term, bytes, losesAnswer());
    await this.#pause();
    return reply;
  }

  #archiveNode(): ArchiveNode {
    const { volumes } = this.#site;
    return {
      storage: {
        listed: async (group, table) => volumes.group(group).listed(table),
        contexts: async () => [],
        rows: async () => [],
        stats: () => ({ level0Files: 0 }),
      },
      groupOf,
      rowsOf: (context) => volumes.group(groupOf(context)).rows,
      groupRows: (group) => volumes.group(group).rows,
      groups: () => [...volumes.groups.keys()],
      hosts: () => true,
      leads: (group) => this.terms.has(group),
      termLed: (group) => this.terms.get(group) ?? null,
      catchUp: async () => {
        await this.#pause();
        this.learnTerms();
        return true;
      },
      propose: async (group, bytes) => (await this.#propose(group, bytes)) !== undefined,
      prices: async () => ({ usdOf: () => null }),
      renderMessage,
      renderPolicy: policyText,
      tailKeep: 2,
      trimmed: { inc: () => undefined },
    };
  }

  #cluster(): ArchiveCluster {
    const { scheduler, volumes, others, losesAnswer } = this.#site;
    return {
      record: () => this.#record,
      catchUp: async () => {
        await this.#pause();
        this.#record = volumes.record;
        return true;
      },
      propose: async (command) => {
        await this.#pause();
        const isApplied = volumes.apply(command);
        await this.#pause();
        return isApplied && !losesAnswer();
      },
      askMembers: () =>
        others().map(async (other) => {
          const timeout = this.#pause(4 * TICK_MS).then(() => null);
          const report = other && (await Promise.race([other.report(), timeout]));
          await this.#pause();
          return report;
        }),
      askAcked: () => [],
      hasArchivedContexts: async () => false,
      now: () => scheduler.now,
    };
  }

  async #flush(): Promise<void> {
    await this.#writers.open();
    for (const group of this.terms.keys()) {
      const writer = this.#writers.of(group);
      if (writer?.repair) await this.#repair(writer);
    }
    await Array.fromAsync(this.#missing.writeAgain());
    const writers = this.#writers.ready();
    for await (const { context } of this.#backlog.pending(writers)) {
      const writer = writers.get(groupOf(context));
      if (writer === undefined) continue;
      // Small slices, so that a context spans several transactions.
      for (let start: ContextSlice['next'] = { fromSeq: 1, afterVersion: 0 }; start !== null;) {
        const slice = await this.#backlog.read(context, { ...start, countMax: 3, bytesMax: 1e6 });
        if (slice === null) break;
        await this.#writers.transact([writer], async (tables) => {
          if (this.#site.database().isLocked) throw new PostgresDown();
          writeSlice(tables, slice);
        });
        const { version, configRevision } = slice.state;
        const upto = slice.messages.at(-1)?.seq ?? 0;
        await this.#backlog.ack([{ context, upto, version, configRevision }], writers);
        start = slice.next;
      }
    }
  }

  /** As the erasure job: the rows on the nodes are gone already. */
  async #eraseListed(): Promise<void> {
    for (const id of this.terms.keys()) {
      const group = this.#site.volumes.group(id);
      for (const context of group.listed('purging')) {
        const header = group.rows.header(context);
        const version = erasuresOf(group.rows, context).at(-1)?.version ?? 0;
        const isPurged = header?.status === 'purged';
        if (!(await this.#writers.erase(id, this.#erasuresOf(context)))) continue;
        // A flush under way may still write what it has read before.
        if (!isPurged && (header?.archivedVersion ?? 0) < version) continue;
        const done: Command = isPurged
          ? { type: 'purge_done', context }
          : { type: 'erase_done', context, version };
        await this.#propose(id, encodeCommand(done, POSITION_FORMAT));
      }
    }
  }

  #erasuresOf(context: string): ArchiveErasure[] {
    const { rows } = this.#site.volumes.group(groupOf(context));
    const header = rows.header(context);
    if (!isVisible(header)) return [archiveErasure('context', { context })];
    const seqs = erasedSeqs(rows, context);
    const erasures = seqs.flatMap((from, i) => {
      const range = { context, from, upto: (seqs[i + 1] ?? 0) - 1 };
      return i % 2 === 0 ? archiveErasure('messages', range) : [];
    });
    if (seqs.length === 0) return [];
    return [...erasures, archiveErasure('images', { context, upto: header.warmedAt ?? 0 })];
  }

  /** As archiver/repair: all that the nodes have, context by context. */
  async #repair(writer: GroupWriter): Promise<void> {
    const group = this.#site.volumes.group(writer.group);
    for (const context of group.listed('header')) await this.#rewrite(context, writer);
    await this.#writers.transact([writer], async () => undefined, null);
  }

  async #rewrite(context: string, writer: GroupWriter): Promise<void> {
    const group = this.#site.volumes.group(writer.group);
    const archivedSeq = group.rows.header(context)?.archivedSeq ?? 0;
    const messages = group
      .rowsOf(context, ['message'])
      .filter(({ key }) => Number(key) <= archivedSeq)
      .map(({ key, value }) => splitRow(Number(key), value, renderMessage));
    const erasures = this.#erasuresOf(context);
    await this.#writers.transact([writer], async (tables) => {
      writeSlice(tables, { context, messages });
      for (const erasure of erasures) erase(tables, erasure);
    });
  }

  #missingRows({ rowsOf }: ArchiveNode): MissingRows {
    const { database, onMissing } = this.#site;
    const rewrite = this.#rewrite.bind(this);
    return new MissingRows({
      rowsOf,
      writers: this.#writers,
      count: (ranges) =>
        this.#writers.transact([], async () =>
          ranges.filter((range) => !hasRange(database(), range)).map(({ context }) => context),
        ),
      async *rewrite(context, writer) {
        yield await rewrite(context, writer);
      },
      onFound: onMissing,
    });
  }

  #cooling(): Cooling {
    const { scheduler, volumes } = this.#site;
    return new Cooling({
      storage: {
        get: (group, table, context, key) => volumes.group(group).rows.get(table, context, key),
        allRows: async function* (group, context, tables) {
          yield* volumes.group(group).rowsOf(context, tables);
        },
        markDiverged: (_group, reason) => this.#site.onError(new Error(reason)),
      },
      router: { hasFormat: () => true, propose: (group, bytes) => this.#propose(group, bytes) },
      images: {
        writableGroups: () => new Set(this.#writers.ready().keys()),
        store: async (contexts, begin) => {
          const stored: StoredImage[] = [];
          for (const context of contexts) stored.push(...(await this.#storeImage(context, begin)));
          return stored;
        },
        intact: (names) => this.#intact(names),
        deleteOutdated: async () => undefined,
      },
      checkArchive: async () => undefined,
      thaws: undefined as never,
      idle: async function* (groups, before, isSkipped) {
        for (const { rows, id } of groups.flatMap((group) => contextsOf(volumes, group))) {
          const header = rows.header(id);
          const isIdle = isVisible(header) && idleSince(header) <= before;
          if (isIdle && header.cold?.phase !== 'cold' && !isSkipped(id)) yield id;
        }
      },
      groups: () => [...this.terms.keys()],
      idleMs: IDLE_MS,
      now: () => scheduler.now,
      logger: new KeptLog(),
    });
  }

  async #intact<Name extends ImageName>(names: readonly Name[]): Promise<Name[]> {
    const { volumes, database } = this.#site;
    const staying = await this.#missing.among(
      names.map(({ context }) => {
        const upto = volumes.group(groupOf(context)).rows.header(context)?.lastSeq ?? 0;
        return { context, upto };
      }),
    );
    return this.#writers.transact([], async ({ images }) =>
      names.filter(({ context, image }) => {
        database().counted.add(`${context} ${image}`);
        return images.has(`${context} ${image}`) && !staying.has(context);
      }),
    );
  }

  async #storeImage(context: string, begin: (context: string) => Promise<NewImage | null>) {
    const writer = this.#writers.ready().get(groupOf(context));
    const begun = writer && (await begin(context));
    if (!writer || !begun) return [];
    const rows: ImageRow[] = [];
    for await (const row of begun.rows) rows.push(row);
    const key = `${context} ${begun.image}`;
    const texts = Buffer.concat(rows.map(({ value }) => value)).toString();
    this.#site.imageRows.set(key, rows);
    // Postgres refuses an image that an erasure has overtaken.
    const isCurrent = () =>
      this.#site.volumes.group(writer.group).rows.header(context)?.cold?.image === begun.image;
    await this.#writers.transact([writer], async ({ images }) => {
      if (isCurrent()) images.set(key, texts);
    });
    return [{ context, image: begun.image, digest: 'digest', written: writer.written() }];
  }
}

function contextsOf(volumes: Volumes, group: number) {
  const { rows } = volumes.group(group);
  return volumes
    .group(group)
    .listed('header')
    .map((id) => ({ rows, id }));
}
