/**
 * The job that gives archived messages their vectors. Every node checks its model and the archive,
 * and counts the backlog. Only one embeds, so no text is paid for twice, and nodes with different
 * models do not replace each other's vectors.
 */
import { isBlocked, publicText, StaleProof } from '../../../archiver/index.ts';
import type { ArchiveVectors, VectorModel, WaitingMessage } from '../../../archiver/index.ts';
import { backoffMs } from '../../base/backoff.ts';
import { inTurns } from '../../base/in-turns.ts';
import { Job, type JobLog } from '../../base/job.ts';
import { UpstreamError } from '../upstream.ts';
import type { Embedder } from './embedder.ts';
import {
  batchesOf,
  textsOf,
  type Batch,
  type TextParts,
  type WaitingText,
} from './waiting-texts.ts';

/** The leader of this group embeds. */
const WORKING_GROUP = 0;
const IDLE_MS = 1000;
const RETRY = { firstMs: 1000, msMax: 15_000 };
const ROUND_MESSAGES = 256;
const READS_AT_ONCE = 4;
const CALLS_AT_ONCE = 4;
/** A count reads the whole backlog, so one of a million is counted every 10 s. */
const RECOUNT_MS_PER_MESSAGE = 0.01;

export interface VectorJobOptions extends TextParts {
  readonly embedder: Embedder;
  readonly vectors: ArchiveVectors;
  readonly leads: (group: number) => boolean;
  readonly logger: JobLog;
}

export class VectorJob {
  readonly job: Job;
  /** Archived messages that wait for their vectors. Null while that is not known. */
  backlog: number | null = null;
  readonly #options: VectorJobOptions;
  /** Writes of vectors that are paid for. No text is embedded until the failed ones have succeeded. */
  readonly #unstored = new Set<() => Promise<void>>();
  #countAt = 0;

  constructor(options: VectorJobOptions) {
    this.#options = options;
    this.job = new Job('vectors', options.logger);
  }

  start(): void {
    this.job.start(async () => {
      let failures = 0;
      for (let waitMs = 0; await this.job.pause(waitMs);) {
        try {
          waitMs = (await this.#round()) ? 0 : IDLE_MS;
          failures = 0;
          this.job.resumed();
        } catch (error) {
          this.#report(error);
          const askedMs = error instanceof UpstreamError ? error.retryAfterMs : 0;
          waitMs = Math.max(askedMs, backoffMs(++failures, RETRY, Math.random()));
        }
      }
    });
  }

  #report(error: unknown): void {
    if (this.job.isClosed || error instanceof StaleProof) return;
    // The queue has given way to a flush or an erasure.
    if (isBlocked(error) && this.#options.vectors.isPrepared) return;
    const reason = publicText(error);
    this.job.failed(reason);
    const fields = { type: 'embedding_failed', reason };
    this.#options.logger.warn(fields, 'messages cannot be embedded, will retry');
  }

  /** True if more work is waiting. */
  async #round(): Promise<boolean> {
    const { vectors, embedder, leads } = this.#options;
    const { queue } = vectors;
    if (!(await this.#prepare())) return false;
    const isWorker = leads(WORKING_GROUP) && vectors.mayWrite;
    const state = await queue.state();
    const isOfModel = state?.name === embedder.model;
    const dimensions = embedder.dimensions || (isOfModel ? state.dimensions : 0);
    const model = { name: embedder.model, dimensions };
    const isCurrent = isOfModel && state.dimensions === dimensions;
    const isListed = isCurrent && state.isListed;

    if (isWorker && !isCurrent) await queue.beginListing(model);
    if (isWorker && !isListed) await queue.listMore();
    await this.#count(isOfModel && state.isListed);
    if (embedder.dimensions === 0) await embedder.check(this.job.signal);
    if (embedder.dimensions !== dimensions) return true;
    if (!isWorker || this.backlog === 0) {
      this.#unstored.clear();
      return false;
    }
    for (const write of this.#unstored) await this.#store(write);
    const waiting = await queue.next(model, ROUND_MESSAGES);
    await this.#embedAll(waiting, model);
    return !isListed || waiting.length === ROUND_MESSAGES;
  }

  async #prepare(): Promise<boolean> {
    const { vectors } = this.#options;
    try {
      await vectors.prepare();
      return vectors.isPrepared;
    } finally {
      if (!vectors.isPrepared) this.backlog = null;
    }
  }

  async #store(write: () => Promise<void>): Promise<void> {
    this.#unstored.add(write);
    await write();
    this.#unstored.delete(write);
    this.job.succeeded();
  }

  async #count(isListed: boolean): Promise<void> {
    if (performance.now() < this.#countAt) return;
    const count = await this.#options.vectors.queue.count();
    // So the other nodes see the progress of the one that embeds.
    const hasAdvanced = count < this.job.backlog || count === 0;
    if (hasAdvanced && this.#options.embedder.dimensions > 0) this.job.succeeded();
    this.job.setBacklog(count);
    this.backlog = count > 0 || isListed ? count : null;
    this.#countAt = performance.now() + count * RECOUNT_MS_PER_MESSAGE;
  }

  /** A context that cannot be read holds up no other. Throws the first error when all work has ended. */
  async #embedAll(waiting: readonly WaitingMessage[], model: VectorModel): Promise<void> {
    const { queue } = this.#options.vectors;
    const errors: unknown[] = [];
    const texts: WaitingText[] = [];
    const unread: WaitingMessage[] = [];
    const needed = waiting.filter(({ isNeeded }) => isNeeded);
    const contexts = [...Map.groupBy(needed, ({ context }) => context)];
    await inTurns(contexts, READS_AT_ONCE, async ([id, messages]) => {
      try {
        this.job.signal.throwIfAborted();
        texts.push(...(await textsOf(id, messages, this.#options)));
      } catch (error) {
        errors.push(error);
        unread.push(...messages);
      }
    });
    this.job.signal.throwIfAborted();
    if (unread.length > 0) await queue.postpone(unread);

    const staying = new Set([...texts, ...unread].map(({ ticket }) => ticket));
    const empty = waiting.flatMap((one) =>
      staying.has(one.ticket) ? [] : { ...one, vectors: [] },
    );
    if (empty.length > 0) await queue.finish(model, empty);
    await this.#embedBatches(batchesOf(texts), model);
    if (errors.length > 0) throw errors[0];
  }

  /** After an error no call begins, but those under way are paid for, and are stored. */
  async #embedBatches(batches: readonly Batch[], model: VectorModel): Promise<void> {
    const errors: unknown[] = [];
    await inTurns(batches, CALLS_AT_ONCE, async (batch) => {
      if (errors.length === 0) await this.#embed(batch, model).catch((error) => errors.push(error));
    });
    if (errors.length > 0) throw errors[0];
  }

  async #embed({ ledger, messages: read }: Batch, model: VectorModel): Promise<void> {
    const { embedder, vectors, logger } = this.#options;
    // A text may have been erased while earlier calls were under way.
    const messages = await vectors.queue.unchanged(read);
    if (messages.length === 0) return;
    const texts = [...new Set(messages.flatMap(({ pieces }) => pieces.map(({ text }) => text)))];
    const made = await embedder.embed(texts, { ledger, signal: this.job.signal });
    const embedded = messages.map((message) => ({
      ...message,
      vectors: message.pieces.flatMap(({ hash, text }) => {
        const vector = made[texts.indexOf(text)];
        return vector ? { hash, vector } : [];
      }),
    }));
    for (const { context, seq, ...message } of embedded) {
      if (message.vectors.length === message.pieces.length) continue;
      const fields = { type: 'embedding_refused', context_id: context, seq };
      logger.warn(fields, 'the embedding model refuses a text, which recall finds by its words');
    }
    await this.#store(() => vectors.queue.finish(model, embedded));
  }
}
