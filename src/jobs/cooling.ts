/**
 * Makes idle contexts cold, in the groups that this node leads (src/contexts/records/archive/cold.ts). Each
 * command checks its phase. The images that wait for the grace are only in memory: a new leader
 * makes them again, and takes up whatever else this one has left.
 */
import {
  errorText,
  publicText,
  StaleProof,
  type Archive,
  type ImageKey,
  type ImageName,
  type ImageRow,
  type NewImage,
  type StoredImage,
} from '../../archiver/index.ts';
import { groupOf } from '../base/context-id.ts';
import { scaled } from '../base/jobs/interval-scale.ts';
import { Job, type JobLog } from '../base/jobs/job.ts';
import type { ClusterNode } from '../cluster/index.ts';
import {
  hasImage,
  hasPromisedRows,
  IMAGE_STEP_ROWS_MAX,
  IMAGE_TABLES,
  isCold,
  markedAnswers,
  mayCool,
  type ColdHeader,
  type Command,
  type Reply,
} from '../contexts/index.ts';
import { encodeForCluster, type Router } from '../replication/index.ts';
import type { Thaws } from '../service/index.ts';
import { headerOf, rowsOf, type Storage } from '../storage/index.ts';
import type { IdleContexts } from './idle-contexts.ts';

const PASS_MS = 1000;
const RETRY_MS = 5000;
const OUTDATED_PASS_MS = 3_600_000;
/** Contexts whose images share their statements, and whose commands share syncs. */
const BATCH_CONTEXTS = 64;
/** The first batch of a limited pass, which shows how large contexts are. */
const FIRST_BATCH_CONTEXTS = 4;
/** Bytes of a row in LevelDB besides its value: the unshared end of its key, lengths, checksum. */
const ROW_OVERHEAD_BYTES = 24;
/** Bounds the memory of the images that wait for the grace. */
const WAITING_ROWS_MAX = 500_000;
/** Pause before a context whose image the archive did not take is tried again. */
const REFUSED_MS = 5000;
const REFUSED =
  'Postgres does not take some conversations, so they cannot become cold. Look for a session that locks rows of the table contexts';

type SizedKey = ImageKey & { readonly bytes: number };

/** An image that Postgres has, and the rows that leave after the grace. */
interface Waiting extends StoredImage {
  readonly keys: readonly SizedKey[];
}

export interface CoolingOptions {
  readonly storage: Pick<Storage, 'get' | 'allRows' | 'markDiverged'>;
  readonly router: Pick<Router, 'propose' | 'hasFormat'>;
  readonly images: Pick<
    Archive['images'],
    'store' | 'intact' | 'writableGroups' | 'deleteOutdated'
  >;
  /** Throws unless Postgres answers, and has this cluster's archive. Needs no quorum. */
  readonly checkArchive: () => Promise<void>;
  readonly thaws: Thaws;
  readonly idle: IdleContexts;
  /** The groups led here whose contexts are to cool now. Asked again before each batch. */
  readonly groups: () => readonly number[];
  /** A pass ends once about so many bytes have left or wait to leave. Asked again after each batch. */
  readonly bytesMax?: () => number;
  readonly node?: Pick<ClusterNode, 'canResume' | 'resume'>;
  readonly idleMs: number;
  readonly now: () => number;
  readonly logger: JobLog;
}

export class Cooling {
  readonly job: Job<'cooling'>;
  readonly #options: CoolingOptions;
  #outdatedDueAt = performance.now() + RETRY_MS;
  /** The images that wait for the grace, by context, oldest first. */
  readonly #waiting = new Map<string, Waiting>();
  /** The total size of the images that wait. */
  readonly #waitingSize = { rows: 0, bytes: 0 };
  /**
   * The archive's last refusal, by context. One may be due to a lock, but a repeated one is a
   * failure.
   */
  readonly #refused = new Map<string, { readonly at: number; readonly isRepeated: boolean }>();

  constructor(options: CoolingOptions) {
    this.#options = options;
    this.job = new Job('cooling', options.logger);
  }

  open(): void {
    this.job.start(() => this.#run());
  }

  async #run(): Promise<void> {
    while (await this.job.pause(scaled(PASS_MS))) {
      try {
        await this.#resumeNode();
        await this.pass();
        await this.#deleteOutdated();
        if ([...this.#refused.values()].some(({ isRepeated }) => isRepeated))
          this.job.failed(REFUSED);
        else this.job.succeeded();
      } catch (error) {
        if (this.job.isClosed) return;
        if (error instanceof StaleProof) continue;
        this.job.failed(`conversations cannot become cold: ${publicText(error)}`);
        const fields = { type: 'cooling_failed', reason: errorText(error) };
        this.#options.logger.warn(fields, 'idle conversations stay on the nodes, will retry');
        await this.job.pause(scaled(RETRY_MS));
      }
    }
  }

  /**
   * Resumes a halted node once the archive takes images, because it has space for only one attempt.
   */
  async #resumeNode(): Promise<void> {
    const { node, checkArchive } = this.#options;
    if (node?.canResume !== true) return;
    await checkArchive();
    node.resume();
  }

  /** Deletes the rows whose images have outlasted the grace, or else stores the images that are due. */
  async pass(): Promise<void> {
    const { bytesMax } = this.#options;
    // The disks' demand does not know yet of the rows that have just left.
    if ((await this.#releaseSettled()) && bytesMax !== undefined) return;
    for (const [context, { at }] of this.#refused) {
      if (performance.now() > at + 2 * REFUSED_MS) this.#refused.delete(context);
    }
    await this.#storeDue();
  }

  async #storeDue(): Promise<void> {
    const { groups, idle, idleMs, now, bytesMax } = this.#options;
    const size = this.#waitingSize;
    const uncoveredBytes = (): number => (bytesMax?.() ?? Infinity) - size.bytes;
    // The budget never grows. Rows that leave during a slow pass would otherwise free space for more.
    let budgetBytes = uncoveredBytes();
    const isEnough = (): boolean => size.rows >= WAITING_ROWS_MAX || budgetBytes <= 0;
    if (groups().length === 0 || isEnough()) return;
    const idleBefore = Math.floor(now() - idleMs);
    const batch: string[] = [];
    let batchSize = bytesMax === undefined ? BATCH_CONTEXTS : FIRST_BATCH_CONTEXTS;
    for await (const context of idle(groups(), idleBefore, (id) => this.#isPutOff(id))) {
      if (batch.push(context) < batchSize) continue;
      const bytesBefore = size.bytes;
      await this.#storeAll(batch.splice(0), idleBefore);
      const storedBytes = size.bytes - bytesBefore;
      const averageBytes = Math.max(1, size.bytes / Math.max(1, this.#waiting.size));
      await this.#releaseSettled();
      budgetBytes = Math.min(budgetBytes - storedBytes, uncoveredBytes());
      if (this.job.isClosed || groups().length === 0 || isEnough()) return;
      batchSize = Math.min(BATCH_CONTEXTS, 2 * batchSize, budgetBytes / averageBytes);
    }
    await this.#storeAll(batch, idleBefore);
  }

  #isPutOff(context: string): boolean {
    const refused = this.#refused.get(context);
    if (refused !== undefined && performance.now() < refused.at + REFUSED_MS) return true;
    return this.#waiting.has(context);
  }

  async #storeAll(ids: readonly string[], idleBefore: number): Promise<void> {
    const { storage, images, groups } = this.#options;
    const writable = images.writableGroups();
    const due = new Set(groups().filter((group) => writable.has(group)));
    const ready: string[] = [];
    for (const context of ids.filter((id) => due.has(groupOf(id)))) {
      const header = headerOf(storage, groupOf(context), context);
      if (isCold(header)) await this.#takeUp(context, header);
      else if (header && mayCool(rowsOf(storage, groupOf(context)), context, header))
        ready.push(context);
    }
    if (ready.length === 0) return;
    const read = new Map<string, SizedKey[]>();
    const begun: Pick<NewImage, 'context' | 'image'>[] = [];
    const stored = await images.store(ready, async (context) => {
      const image = await this.#begin(context, idleBefore);
      if (image !== null) begun.push(image);
      return image && { ...image, rows: this.#readRows(image, read) };
    });
    for (const image of stored) {
      const keys = read.get(image.context);
      if (keys === undefined) continue;
      this.#waiting.set(image.context, { ...image, keys });
      this.#refused.delete(image.context);
      this.#count(keys, 1);
    }
    for (const { context, image } of begun.filter((each) => !this.#waiting.has(each.context))) {
      const refusal = { at: performance.now(), isRepeated: this.#refused.has(context) };
      if (this.#isCurrent({ context, image })) this.#refused.set(context, refusal);
    }
  }

  /**
   * Deletes the rows of the images that have outlasted the grace, and returns whether there were
   * any. Forgets the images that Postgres may have lost, which a later pass makes again.
   */
  async #releaseSettled(): Promise<boolean> {
    const settled: Waiting[] = [];
    for (const waiting of this.#waiting.values()) {
      const { writer } = waiting.written;
      if (writer.isSettled(waiting.written)) settled.push(waiting);
      else if (writer.isLive) break;
      this.#waiting.delete(waiting.context);
      this.#count(waiting.keys, -1);
    }
    for (let at = 0; at < settled.length && !this.job.isClosed; at += BATCH_CONTEXTS) {
      const some = settled.slice(at, at + BATCH_CONTEXTS).filter((each) => this.#isCurrent(each));
      const intact = await this.#options.images.intact(some);
      await Promise.all(intact.map((waiting) => this.#release(waiting)));
    }
    return settled.length > 0;
  }

  /** False if the context has changed since its image was begun. */
  #isCurrent({ context, image }: Pick<ImageName, 'context' | 'image'>): boolean {
    return hasImage(headerOf(this.#options.storage, groupOf(context), context), image);
  }

  async #release({ written, keys, ...name }: Waiting): Promise<void> {
    const { writer, position } = written;
    const hasBegun = await writer.propose({ type: 'cool', ...name, ...stepOf(keys, 0), position });
    if (hasBegun && keys.length > IMAGE_STEP_ROWS_MAX)
      await this.#sweep(name, keys.slice(IMAGE_STEP_ROWS_MAX));
  }

  #count(keys: readonly SizedKey[], sign: 1 | -1): void {
    this.#waitingSize.rows += sign * keys.length;
    this.#waitingSize.bytes += sign * bytesOf(keys);
  }

  /** Begins cooling a context, and returns its new image; null if the context has changed. */
  async #begin(context: string, idleBefore: number): Promise<Omit<NewImage, 'rows'> | null> {
    const image = await this.#propose({ type: 'cool_begin', context, idleBefore });
    const rows = rowsOf(this.#options.storage, groupOf(context));
    const header = image === 0 ? null : rows.header(context);
    // The header also lacks the image if another node has become leader, and this replica lags.
    if (!hasImage(header, image)) return null;
    return { context, image, header, marks: markedAnswers(rows, context) };
  }

  /**
   * Reads a context's rows for its image. It puts their keys into `read` only if they are complete,
   * because all replicas would lose what this one lacks.
   */
  async *#readRows(
    { context, image, header }: Omit<NewImage, 'rows'>,
    read: Map<string, SizedKey[]>,
  ): AsyncGenerator<ImageRow> {
    const { storage } = this.#options;
    const group = groupOf(context);
    const isUnchanged = () => this.#isCurrent({ context, image });
    // This also catches a new, empty replica in place of the one that began the image.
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

  /** Deletes further rows of a context that is leaving. */
  async #sweep(name: ImageName, keys: readonly SizedKey[]): Promise<void> {
    for (let from = 0; from === 0 || from < keys.length; from += IMAGE_STEP_ROWS_MAX) {
      if ((await this.#propose({ type: 'cool_sweep', ...name, ...stepOf(keys, from) })) === 0)
        return;
    }
  }

  /** Completes a cooling or a thaw that a failed node has left unfinished. */
  async #takeUp(context: string, header: ColdHeader): Promise<void> {
    const { cold } = header;
    if (header.cold?.phase === 'returning') {
      // A later pass tries again.
      const waiting = { urgency: 'essential', deadline: performance.now() + PASS_MS } as const;
      await this.#options.thaws.thaw(context, cold, waiting).catch(() => undefined);
    } else if (header.cold?.phase === 'leaving') {
      const keys: SizedKey[] = [];
      const rows = this.#options.storage.allRows(groupOf(context), context, IMAGE_TABLES);
      for await (const row of rows) keys.push(sizedKey(row));
      await this.#sweep({ context, ...cold }, keys);
    }
  }

  async #deleteOutdated(): Promise<void> {
    const { images } = this.#options;
    if (performance.now() < this.#outdatedDueAt || images.writableGroups().size === 0) return;
    this.#outdatedDueAt = performance.now() + OUTDATED_PASS_MS;
    await images.deleteOutdated();
  }

  /** The context's image after the command; 0 if the command is outdated, or its fate unknown. */
  async #propose(command: Command): Promise<number> {
    const bytes = encodeForCluster(this.#options.router, command);
    const proposed = this.#options.router.propose(groupOf(command.context), bytes, 'essential');
    const reply = (await proposed.catch(() => null)) as Reply | null;
    return reply?.ok === true && reply.type === 'cooling' ? reply.image : 0;
  }
}

/** The rows that one command deletes. */
function stepOf(keys: readonly SizedKey[], from: number) {
  const end = from + IMAGE_STEP_ROWS_MAX;
  const rows = keys.slice(from, end);
  return { rows, bytes: bytesOf(rows), isLast: end >= keys.length };
}

function bytesOf(keys: readonly SizedKey[]): number {
  return keys.reduce((sum, { bytes }) => sum + bytes, 0);
}

function sizedKey({ table, key, value }: ImageRow): SizedKey {
  return { table, key, bytes: value.length + ROW_OVERHEAD_BYTES };
}
