/** Writes the losses that an operator has accepted to the Raft state: marks them, or salvages the context. */
import { randomUUID } from 'node:crypto';
import type { ImageKey, LossKeeper } from '../../archiver/index.ts';
import { groupOf } from '../base/context-id.ts';
import { JOBS, slices } from '../base/time-slices.ts';
import {
  encodeHeader,
  hasImage,
  hasLeft,
  IMAGE_STEP_ROWS_MAX,
  IMAGE_TABLES,
  incarnationOf,
  isCold,
  rebuild,
  type ColdHeader,
  type Command,
  type CommandOf,
  type ContextHeader,
  type LostPart,
  type Rebuilt,
  type Remains,
  type Rows,
  type StoredRow,
} from '../contexts/index.ts';
import { packCommand } from '../ingest/index.ts';
import { encodeForCluster, type Router } from '../replication/index.ts';
import type { Indexes } from '../catalog/index.ts';
import type { Storage } from '../storage/index.ts';
import type { Logger } from '../telemetry/log.ts';

/** Of one command, so that other writes of the group need not wait for it. Its last row may exceed it. */
const STEP_BYTES = 256 * 1024;

type Step = Pick<CommandOf<'salvage'>, 'gone' | 'rows'>;

export interface LossesOptions {
  readonly storage: Pick<Storage, 'allRows'>;
  readonly router: Pick<Router, 'hasFormat' | 'proposeLed'>;
  readonly indexes: Pick<Indexes, 'update'>;
  readonly rowsOf: (context: string) => Rows;
  readonly logger: Logger;
  readonly lostMessages: { inc(count: number): void };
}

export class Losses implements LossKeeper {
  readonly #options: LossesOptions;

  constructor(options: LossesOptions) {
    this.#options = options;
  }

  async mark(context: string, header: ContextHeader, lost: LostPart): Promise<void> {
    const { logger, indexes } = this.#options;
    if (lost.isImage || lost.seqs.length > 0) {
      const what = lost.isImage ? 'image' : 'messages';
      logger.error({ type: 'context_lost', context_id: context, what }, 'a context is lost');
    }
    const life = { incarnation: incarnationOf(header), image: header.cold?.image ?? 0 };
    await this.#propose({ type: 'mark_lost', context, ...life, lost });
    await indexes.update([groupOf(context)]);
  }

  async salvage(context: string, header: ColdHeader, remains: Remains): Promise<boolean> {
    const { rowsOf, indexes } = this.#options;
    const isUnchanged = (): boolean => hasImage(rowsOf(context).header(context), header.cold.image);
    if (!isUnchanged()) return true;
    const rebuilt = await this.#rebuild(context, remains);
    if (rebuilt === null) return false;
    if (!isUnchanged() || !(await this.#send(context, rebuilt))) return true;
    this.#report(context, rebuilt);
    await indexes.update([groupOf(context)]);
    return true;
  }

  /** Null if the messages make no valid context. */
  async #rebuild(context: string, remains: Remains): Promise<Rebuilt | null> {
    const { rowsOf, logger } = this.#options;
    const steps = rebuild(rowsOf(context), context, remains);
    try {
      for (;;) {
        const step = steps.next();
        if (step.done === true) return step.value;
        if (slices.isOver) await slices.next(JOBS);
      }
    } catch (error) {
      logger.error({ type: 'salvage_failed', context_id: context, err: error }, 'salvage failed');
      return null;
    }
  }

  /** False if the context was purged or has returned meanwhile. */
  async #send(context: string, rebuilt: Rebuilt): Promise<boolean> {
    const headerNow = () => this.#options.rowsOf(context).header(context);
    const before = headerNow();
    if (!isCold(before)) return false;
    const steps = stepsOf(await this.#leftOver(context, before), rebuilt.rows);
    const attempt = randomUUID();
    const incarnation = incarnationOf(before);
    let { image, digest, pagesBack } = before.cold;
    for (const [i, step] of steps.entries()) {
      const header = i === steps.length - 1 ? encodeHeader(rebuilt.header) : null;
      const expected = { incarnation, image, digest, pagesBack };
      await this.#propose({ type: 'salvage', context, ...expected, attempt, ...step, header });
      const after = headerNow();
      if (!isCold(after)) return header !== null && after?.status !== 'purged';
      if (header !== null || after.cold.digest !== attempt)
        throw new Error('a context changed during its salvage');
      ({ image, digest, pagesBack } = after.cold);
    }
    return false;
  }

  /** Rows of an interrupted cooling, thaw or salvage. */
  async #leftOver(context: string, header: ColdHeader): Promise<ImageKey[]> {
    const tables = IMAGE_TABLES.filter((table) => table === 'marked' || hasLeft(header, table));
    const rows = this.#options.storage.allRows(groupOf(context), context, tables);
    const keys: ImageKey[] = [];
    for await (const { table, key } of rows) keys.push({ table, key });
    return keys;
  }

  #report(context: string, { header, loss }: Rebuilt): void {
    const { logger, lostMessages } = this.#options;
    const fields = {
      context_id: context,
      messages: header.lastSeq - header.removedCount,
      withheld_messages: loss.withheld,
      lost_files: loss.files,
      lost_edits: loss.mayLackEdits,
      lost_summary: loss.lacksSummary,
    };
    if (loss.messages === 0)
      return logger.warn({ type: 'context_salvaged', ...fields }, 'a context is salvaged');
    lostMessages.inc(loss.messages);
    logger.error(
      { type: 'context_lost', ...fields, what: 'some messages', lost_messages: loss.messages },
      'a context is salvaged without some of its messages',
    );
  }

  async #propose(command: Command): Promise<void> {
    const bytes = packCommand(encodeForCluster(this.#options.router, command));
    if (!(await this.#options.router.proposeLed(groupOf(command.context), bytes)))
      throw new Error(`the command ${command.type} was not applied in time`);
  }
}

/** All deletions come before the first row. */
function stepsOf(gone: readonly ImageKey[], rows: readonly StoredRow[]): Step[] {
  const steps: Step[] = [];
  for (let at = 0; at < gone.length; at += IMAGE_STEP_ROWS_MAX)
    steps.push({ gone: gone.slice(at, at + IMAGE_STEP_ROWS_MAX), rows: [] });
  const waiting: StoredRow[] = [];
  let bytes = 0;
  for (const row of rows) {
    if (waiting.length === IMAGE_STEP_ROWS_MAX || bytes >= STEP_BYTES) {
      steps.push({ gone: [], rows: waiting.splice(0) });
      bytes = 0;
    }
    waiting.push(row);
    bytes += row.value.length;
  }
  return [...steps, { gone: [], rows: waiting }];
}
