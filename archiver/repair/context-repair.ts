/**
 * Repair of one context in the archive. It deletes only what the context's own rows prove to be
 * erased. A flush after a rollback hides the gap before it, so all rows are written again.
 */
import type { Client } from 'pg';
import {
  incarnationOf,
  isVisible,
  type ContextHeader,
  type Rows,
} from '../../src/contexts/records/index.ts';
import type { ArchiveNode } from '../backlog.ts';
import { ColdMiss, ColdPages, isStillNeeded } from '../cold-reads.ts';
import { eraseFormerImages, readImage } from '../images/queries.ts';
import { eraseCallsBefore } from '../model-calls.ts';
import type { ArchiveOptions } from '../options.ts';
import { valueOf, type ArchiveReader } from '../reader.ts';
import { writeBatch } from '../writer.ts';
import { erasedAmong, readSlice, START } from './slices.ts';

/** A rollback may end in the middle of an erasure. */
const HAS_REMAINS = `
SELECT FROM contexts WHERE id = $1 AND incarnation <= $2 AND (status <> 'purged'
  OR EXISTS (SELECT FROM messages WHERE context_id = $1)
  OR EXISTS (SELECT FROM fastpaca_images WHERE context_id = $1)
  OR EXISTS (SELECT FROM model_calls WHERE context_id = $1))`;

export interface RepairOptions extends Pick<ArchiveOptions, 'log' | 'random'> {
  readonly node: ArchiveNode;
  readonly reader: ArchiveReader;
}

export class ContextRepair {
  readonly #client: Client;
  readonly #context: string;
  readonly #options: RepairOptions;

  constructor(client: Client, context: string, options: RepairOptions) {
    this.#client = client;
    this.#context = context;
    this.#options = options;
  }

  /** Whether anything under this id was ever erased or purged. */
  hasErasures(): boolean {
    const header = this.#header();
    return header !== undefined && (header.erasedVersion > 0 || incarnationOf(header) > 0);
  }

  /** True if the context is purged, and the archive had something of it. */
  async erasePurged(): Promise<boolean> {
    const header = this.#header();
    // An unfinished fork was never archived, so rows with its id are not its own.
    if (header?.status !== 'purged' || header.forkedFrom !== null) return false;
    const purgedAt = incarnationOf(header);
    const { rows } = await this.#client.query(HAS_REMAINS, [this.#context, purgedAt]);
    if (rows.length === 0) return false;
    valueOf(await this.#options.reader.erase(this.#context, purgedAt));
    return true;
  }

  /** Yields after each slice. */
  async *rewrite(): AsyncGenerator<void> {
    const { node, reader, log } = this.#options;
    const context = this.#context;
    const header = this.#header();
    if (!isVisible(header)) return;
    const incarnation = incarnationOf(header);
    // The life before a restore was purged.
    if (incarnation > 0) valueOf(await reader.erase(context, incarnation - 1));
    const prices = await node.prices();
    for (let from = START; ;) {
      const pages = new ColdPages();
      const found = await this.#read(pages, incarnation, (rows) =>
        readSlice(rows, context, { from, node, prices }),
      );
      if (found === null) return;
      const reason = (await writeBatch(this.#client, [found.slice])).rejected.get(context);
      if (reason !== undefined && isVisible(this.#header()))
        log.error(
          { type: 'archive_rejected', context_id: context, reason },
          'archive rejected the repair of a context',
        );
      // After the write, which an erasure may have overtaken.
      const seqs = [from.seq, found.end.seq];
      const erased = await this.#read(pages, incarnation, (rows) =>
        erasedAmong(rows, context, seqs),
      );
      if (erased === null) return;
      for (let i = 0; i < erased.length; i += 2) {
        const range = { from: erased[i] ?? 0, to: (erased[i + 1] ?? 0) - 1, incarnation };
        valueOf(await reader.eraseMessages(context, range, node.renderMessage));
      }
      if (found.isLast) return await this.#eraseCallsAndImages();
      from = found.end;
      yield;
    }
  }

  async #eraseCallsAndImages(): Promise<void> {
    const context = this.#context;
    const header = this.#header();
    if (!isVisible(header) || header.erasedVersion === 0) return;
    const cleared = { context, version: header.clearedVersion, incarnation: incarnationOf(header) };
    await eraseCallsBefore(this.#client, cleared);
    await eraseFormerImages(this.#client, context, header);
  }

  /** Null if this life of the context has ended, or its image is lost. */
  async #read<T>(
    pages: ColdPages,
    incarnation: number,
    read: (rows: Rows) => T,
  ): Promise<T | null> {
    const { node, log } = this.#options;
    const context = this.#context;
    for (;;) {
      const header = this.#header();
      if (!isVisible(header) || incarnationOf(header) !== incarnation) return null;
      try {
        return read(pages.over(node.rowsOf(context)));
      } catch (error) {
        if (!(error instanceof ColdMiss) || error.need.what !== 'image') throw error;
        const { need } = error;
        const part = await readImage(this.#client, need, need);
        if (part !== null) pages.image.add(need.digest, need.from, part);
        else if (isStillNeeded(node.rowsOf(context), context, need)) break;
      }
    }
    log.error(
      { type: 'context_lost', context_id: context },
      'a cold context is lost, and cannot be repaired',
    );
    return null;
  }

  #header(): ContextHeader | undefined {
    return this.#options.node.rowsOf(this.#context).header(this.#context);
  }
}
