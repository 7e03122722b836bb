/**
 * The archive's part of a restore, for a backup that has its archived messages. The restored
 * cluster has an empty archive, so every context is marked as unarchived, and the nodes flush it
 * again with its compactions and model calls. Trimmed messages go straight to the archive, which
 * may be far larger than the disk; without an archive they return to hot storage.
 */
import { splitRow, type ArchiveFiller, type ContextSlice } from '../../archiver/index.ts';
import type { GroupWrite } from '../../raft/ports.ts';
import type { GroupId } from '../../raft/types.ts';
import { forEachSeq } from '../base/seq-ranges.ts';
import {
  decodeConfig,
  decodeHeader,
  encodeHeader,
  isVisible,
  listing,
  quotedId,
  Removals,
  unarchivedHeader,
  type ContextHeader,
  type Rows,
  type Write,
} from '../contexts/index.ts';
import { policyText, renderMessage } from '../service/index.ts';
import type { Storage } from '../storage/index.ts';
import type { BackupFolder } from './backup-folder.ts';

const PAGE = 500;
const BATCH_ROWS = 5000;
const BATCH_BYTES = 8 * 1024 * 1024;

export type ArchiveTarget = Pick<ArchiveFiller, 'write'>;

/** The contexts of a group that readers find. */
export async function* visibleContexts(
  storage: Storage,
  group: GroupId,
): AsyncGenerator<{ context: string; header: ContextHeader }> {
  for (let from: { after?: string } = {}; ;) {
    const page = await storage.contexts(group, { ...from, limit: PAGE });
    for (const { context, header: row } of page) {
      const header = decodeHeader(row);
      if (header === null) throw new Error(`the header of ${quotedId(context)} does not decode`);
      if (isVisible(header)) yield { context, header };
    }
    if (page.length < PAGE) return;
    from = { after: page.at(-1)?.context ?? '' };
  }
}

/** Writes the rows that were put so far, together with `writes`. */
export function flushRows(storage: Storage, writes: readonly GroupWrite[] = []): Promise<void> {
  return new Promise((resolve, reject) => {
    storage.write(writes, (error) => (error === null ? resolve() : reject(error)));
  });
}

/** For one group, whose snapshot is in `storage`. */
export class ArchivedRestore {
  readonly #storage: Storage;
  readonly #group: GroupId;
  readonly #archive: ArchiveTarget | null;
  /** Messages for the archive. */
  readonly #batch: { context: string; key: number; value: Uint8Array }[] = [];
  #rows = 0;
  #bytes = 0;

  constructor(storage: Storage, group: GroupId, archive: ArchiveTarget | null) {
    this.#storage = storage;
    this.#group = group;
    this.#archive = archive;
  }

  /** Returns the number of messages that only the archive had. */
  async run(backup: BackupFolder): Promise<number> {
    for await (const { context, header } of visibleContexts(this.#storage, this.#group)) {
      await this.#resetMarks(context, header);
    }
    let count = 0;
    for await (const row of backup.archivedRows(this.#group)) {
      if (this.#archive === null) this.#storage.put(this.#group, row);
      else this.#batch.push(row);
      await this.#added(row);
      count++;
    }
    await this.#flush();
    return count;
  }

  async #resetMarks(context: string, header: ContextHeader): Promise<void> {
    const { trimmedSeq, untrimmed } = header;
    const marks = this.#archive === null ? {} : { archivedSeq: trimmedSeq, trimmedSeq, untrimmed };
    const value = encodeHeader({ ...unarchivedHeader(header), ...marks });
    this.#storage.put(this.#group, { table: 'header', context, key: '', value });
    this.#storage.put(this.#group, listing('unarchived', context, true));
    await this.#added({ value });
    // Flushes begin after archivedSeq, so they would miss these.
    const kept: number[] = [];
    if (this.#archive !== null) forEachSeq(untrimmed, (seq) => void kept.push(seq));
    for (const key of kept) {
      const row = this.#storage.get(this.#group, 'message', context, key);
      if (row === undefined) throw new Error(`message ${key} of ${quotedId(context)} is missing`);
      this.#batch.push({ context, key, value: row });
      await this.#added({ value: row });
    }
  }

  async #added({ value }: Pick<Write, 'value'>): Promise<void> {
    this.#bytes += value?.length ?? 0;
    if (++this.#rows >= BATCH_ROWS || this.#bytes >= BATCH_BYTES) await this.#flush();
  }

  async #flush(): Promise<void> {
    if (this.#rows === 0) return;
    this.#rows = 0;
    this.#bytes = 0;
    const byContext = Map.groupBy(this.#batch.splice(0), ({ context }) => context);
    const slices = [...byContext].map(([context, messages]) => this.#slice(context, messages));
    if (slices.length > 0) await this.#archive?.write(slices);
    await flushRows(this.#storage);
  }

  #slice(context: string, stored: readonly { key: number; value: Uint8Array }[]): ContextSlice {
    const get: Rows['get'] = (table, id, key) => this.#storage.get(this.#group, table, id, key);
    const header = decodeHeader(get('header', context, '')) ?? undefined;
    const config = decodeConfig(get('config', context, ''));
    if (!isVisible(header) || config === null)
      throw new Error(`${quotedId(context)} has no settings`);
    const removals = new Removals({ get, header: () => header, config: () => config }, context);
    const messages = stored.map(({ key, value }) =>
      splitRow(key, value, renderMessage, removals.versionOf(key)),
    );
    const derived = { policyText: policyText(config.policy), windowTokens: header.window.tokens };
    const state = { ...header, ...config, ...derived };
    return { context, state, messages, removed: [], compactions: [], next: null };
  }
}
