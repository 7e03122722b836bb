/**
 * Makes idle contexts cold, in the groups that this node leads (src/contexts/records/cold.ts). Each
 * command checks its phase, so this job keeps nothing, and a new leader takes up what it left.
 */
import {
  errorText,
  publicText,
  type Archive,
  type ImageKey,
  type ImageName,
  type ImageRow,
  type NewImage,
} from '../../archiver/index.ts';
import { groupOf } from '../base/constants.ts';
import { Job, type JobLog } from '../base/job.ts';
import type { ClusterNode } from '../cluster/index.ts';
import {
  COLD_FORMAT,
  encodeCommand,
  hasPromisedRows,
  IMAGE_STEP_ROWS_MAX,
  IMAGE_TABLES,
  isCold,
  markedAnswers,
  mayCool,
  type ColdHeader,
  type Command,
  type Reply,
  type Rows,
} from '../contexts/index.ts';
import type { Router } from '../replication/index.ts';
import type { Thaws } from '../service/index.ts';
import type { Storage } from '../storage/index.ts';
import type { IdleContexts } from './idle-contexts.ts';
import { headerOf } from './message-erasure.ts';

const PASS_MS = 1000;
const RETRY_MS = 5000;
const OUTDATED_PASS_MS = 3_600_000;
/** Contexts whose images share their statements, and whose commands share syncs. */
const BATCH_CONTEXTS = 64;
/** The first batch of a limited pass, which shows how large contexts are. */
const FIRST_BATCH_CONTEXTS = 4;
/** Bytes of a row in LevelDB besides its value: the unshared end of its key, lengths, checksum. */
const ROW_OVERHEAD_BYTES = 24;

type SizedKey = ImageKey & { readonly bytes: number };

export interface CoolingOptions {
  readonly storage: Pick<Storage, 'get' | 'allRows' | 'markDiverged'>;
  readonly router: Pick<Router, 'propose' | 'hasFormat'>;
  readonly images: Pick<Archive['images'], 'store' | 'deleteOutdated' | 'close'>;
  readonly thaws: Thaws;
  readonly idle: IdleContexts;
  /** The groups led here whose contexts are to cool now. Asked again before each batch. */
  readonly groups: () => readonly number[];
  /** A pass ends once about so many bytes have left. */
  readonly bytesMax?: () => number;
  readonly node?: Pick<ClusterNode, 'canResume' | 'resume'>;
  readonly idleMs: number;
  readonly now: () => number;
  readonly logger: JobLog;
}

export class Cooling {
  readonly job: Job;
  readonly #options: CoolingOptions;
  #outdatedDueAt = performance.now() + RETRY_MS;
  /** Bytes that have left in this pass. */
  #passBytes = 0;

  constructor(options: CoolingOptions) {
    this.#options = options;
    this.job = new Job('archive', options.logger);
  }

  open(): void {
    this.job.start(() => this.#run());
  }

  close(): Promise<void> {
    this.#options.images.close();
    return this.job.close();
  }

  async #run(): Promise<void> {
    while (await this.job.pause(PASS_MS)) {
      try {
        await this.#resumeNode();
        await this.pass();
        await this.#deleteOutdated();
        this.job.succeeded();
      } catch (error) {
        if (this.job.isClosed) return;
        this.job.failed(`conversations cannot become cold: ${publicText(error)}`);
        const fields = { type: 'cooling_failed', reason: errorText(error) };
        this.#options.logger.warn(fields, 'idle conversations stay on the nodes, will retry');
        await this.job.pause(RETRY_MS);
      }
    }
  }

  /** A halted node has room for one attempt, so it waits until the archive takes images. */
  async #resumeNode(): Promise<void> {
    const { node, router, images } = this.#options;
    if (node?.canResume !== true || !router.hasFormat(COLD_FORMAT)) return;
    await images.store([], async () => null);
    node.resume();
  }

  /** Cools all contexts that are due. */
  async pass(): Promise<void> {
    const { router, groups, idle, idleMs, now } = this.#options;
    if (!router.hasFormat(COLD_FORMAT) || groups().length === 0) return;
    const idleBefore = Math.floor(now() - idleMs);
    const bytesMax = this.#options.bytesMax?.();
    const batch: string[] = [];
    let batchSize = bytesMax === undefined ? BATCH_CONTEXTS : FIRST_BATCH_CONTEXTS;
    let contexts = 0;
    this.#passBytes = 0;
    for await (const context of idle(groups(), idleBefore)) {
      contexts++;
      if (batch.push(context) < batchSize) continue;
      await this.#coolAll(batch.splice(0), idleBefore);
      if (this.job.isClosed || groups().length === 0) return;
      if (bytesMax === undefined) continue;
      if (this.#passBytes >= bytesMax) return;
      const averageBytes = Math.max(1, this.#passBytes / contexts);
      batchSize = Math.min(
        BATCH_CONTEXTS,
        2 * contexts,
        (bytesMax - this.#passBytes) / averageBytes,
      );
    }
    await this.#coolAll(batch, idleBefore);
  }

  async #coolAll(ids: readonly string[], idleBefore: number): Promise<void> {
    const { storage, images, groups } = this.#options;
    const due = new Set(groups());
    const contexts = ids.flatMap((context) => {
      const header = due.has(groupOf(context))
        ? headerOf(storage, groupOf(context), context)
        : null;
      return header === null ? [] : { context, header };
    });
    const ready = contexts.filter(({ context, header }) =>
      mayCool(this.#rowsOf(context), context, header),
    );
    for (const { context, header } of contexts)
      if (isCold(header)) await this.#takeUp(context, header);
    if (ready.length === 0) return;
    const read = new Map<string, SizedKey[]>();
    const stored = await images.store(ready, async (context) => {
      const image = await this.#begin(context, idleBefore);
      return image && { ...image, rows: this.#readRows(image, read) };
    });
    const leaving = stored.map(async (name) => {
      const keys = read.get(name.context);
      if (keys !== undefined) await this.#sweep(name, keys, 'cool');
    });
    await Promise.all(leaving);
  }

  /** Null if the context has changed. */
  async #begin(context: string, idleBefore: number): Promise<Omit<NewImage, 'rows'> | null> {
    const image = await this.#propose({ type: 'cool_begin', context, idleBefore });
    const header = image === 0 ? null : headerOf(this.#options.storage, groupOf(context), context);
    // Also if another node has become leader, and this replica lags.
    if (header?.cold?.image !== image) return null;
    return { context, image, header, marks: markedAnswers(this.#rowsOf(context), context) };
  }

  /** Puts the keys into `read` if the rows are whole. All replicas would lose what this one lacks. */
  async *#readRows(
    { context, image, header }: Omit<NewImage, 'rows'>,
    read: Map<string, SizedKey[]>,
  ): AsyncGenerator<ImageRow> {
    const { storage } = this.#options;
    const group = groupOf(context);
    const isUnchanged = () => headerOf(storage, group, context)?.cold?.image === image;
    // Also if a new, empty replica has taken the place of the one that began the image.
    if (!isUnchanged()) return;
    const keys: SizedKey[] = [];
    for await (const row of storage.allRows(group, context, IMAGE_TABLES)) {
      keys.push(sizedKey(row));
      yield row;
    }
    if (!isUnchanged()) return;
    if (hasPromisedRows(header, keys)) read.set(context, keys);
    else storage.markDiverged(group, `rows of context ${JSON.stringify(context)} are missing`);
  }

  /** Deletes the rows. `first`: the type of the first command. */
  async #sweep(
    name: ImageName,
    keys: readonly SizedKey[],
    first: 'cool' | 'cool_sweep',
  ): Promise<void> {
    for (let from = 0; from === 0 || from < keys.length; from += IMAGE_STEP_ROWS_MAX) {
      const end = from + IMAGE_STEP_ROWS_MAX;
      const rows = keys.slice(from, end);
      const bytes = rows.reduce((sum, row) => sum + row.bytes, 0);
      const step = { ...name, rows, bytes, isLast: end >= keys.length };
      if ((await this.#propose({ type: from === 0 ? first : 'cool_sweep', ...step })) === 0) return;
      this.#passBytes += bytes;
    }
  }

  /** Ends the work of a node that has failed. */
  async #takeUp(context: string, { cold }: ColdHeader): Promise<void> {
    if (cold.phase === 'returning') {
      // A later pass tries again.
      const waiting = { urgency: 'essential', deadline: performance.now() + PASS_MS } as const;
      await this.#options.thaws.thaw(context, cold, waiting).catch(() => undefined);
    } else if (cold.phase === 'leaving') {
      const keys: SizedKey[] = [];
      const rows = this.#options.storage.allRows(groupOf(context), context, IMAGE_TABLES);
      for await (const row of rows) keys.push(sizedKey(row));
      await this.#sweep({ context, ...cold }, keys, 'cool_sweep');
    }
  }

  async #deleteOutdated(): Promise<void> {
    if (performance.now() < this.#outdatedDueAt) return;
    this.#outdatedDueAt = performance.now() + OUTDATED_PASS_MS;
    await this.#options.images.deleteOutdated();
  }

  /** The context's image after the command; 0 if the command is outdated, or its fate unknown. */
  async #propose(command: Command): Promise<number> {
    const bytes = encodeCommand(command, COLD_FORMAT);
    const proposed = this.#options.router.propose(groupOf(command.context), bytes, 'essential');
    const reply = (await proposed.catch(() => null)) as Reply | null;
    return reply?.ok === true && reply.type === 'cooling' ? reply.image : 0;
  }

  #rowsOf(context: string): Pick<Rows, 'get'> {
    const group = groupOf(context);
    return { get: (table, id, key) => this.#options.storage.get(group, table, id, key) };
  }
}

function sizedKey({ table, key, value }: ImageRow): SizedKey {
  return { table, key, bytes: value.length + ROW_OVERHEAD_BYTES };
}
