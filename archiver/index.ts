/**
 * Postgres archive: flushes messages of the groups this node leads, and serves reads below hot storage. Of src/ it imports
 * only the state machine. Postgres code is loaded only when it is opened, because that takes 60 ms.
 */
import type { ArchiveNode } from './backlog.ts';
import type { ArchiveFiller } from './filler.ts';
import type { FlushLoop } from './flush-loop.ts';
import { checkNewestImages } from './images/losses.ts';
import type { ImageStore } from './images/store.ts';
import type { ArchiveOptions } from './options.ts';
import type { ArchiveReader } from './reader.ts';
import type { Repair } from './repair/repair.ts';
import type { ArchiveSearch } from './search.ts';
import { connectionWarnings, ownerCheck, type OwnerCheck } from './setup-checks.ts';

export { Backlog, contextState } from './backlog.ts';
export type { ArchiveNode, ContextSlice } from './backlog.ts';
export { joinRow, splitRow } from './archived-rows.ts';
export type { ArchivedMessage } from './archived-rows.ts';
export { ColdMiss, ColdPages, ColdReads, isStillNeeded, TieredRows } from './cold-reads.ts';
export type { ColdNeed, ColdSource } from './cold-reads.ts';
export type { ImageKey, ImageName, ImageRow } from './images/image.ts';
export { decodeManifest, decodePage, digestOf } from './images/image.ts';
export type { RestoredPage, StoredPage } from './images/copies.ts';
export type { NewImage } from './images/writer.ts';
export { parseDatabase, postgresVariables } from './database-url.ts';
export { ArchiveSetupError, errorText, publicText } from './postgres.ts';
export { callsFrom, withPrices } from './model-calls.ts';
export type { SearchHit, SearchQuery } from './search.ts';
export { connectionWarnings, type ArchiveFiller, type ArchiveOptions };

/** An open archive. */
export interface Archive {
  readonly reader: ArchiveReader;
  readonly search: ArchiveSearch;
  readonly flushes: FlushLoop;
  readonly images: ImageStore;
  readonly repair: Repair | undefined;
  /** Stops the flush within seconds, then the reads. */
  close(): Promise<void>;
}

/** Without `node`, nothing is repaired. */
export async function openArchive(options: ArchiveOptions, node?: ArchiveNode): Promise<Archive> {
  const [{ FlushLoop }, { ArchiveReader }, { ArchiveSearch }, { ImageStore }, { Repair }] = await Promise.all([import('./flush-loop.ts'), import('./reader.ts'), import('./search.ts'), import('./images/store.ts'), import('./repair/repair.ts')]);
  for (const { type, message } of connectionWarnings(options.config)) options.log.warn({ type }, message);
  const checkOwner = ownerCheck(() => flushes.clusterId);
  const search = new ArchiveSearch(options, checkOwner);
  // An empty database is claimed too. An erasure there would leave the content in the right one.
  const checkArchive: OwnerCheck = async (pool) => {
    await checkOwner(pool);
    await checkNewestImages(pool, options.backlog.newestImages());
  };
  const reader = new ArchiveReader(options, checkArchive);
  const images = new ImageStore(options, checkArchive);
  const repair = node && new Repair({ ...options, node, reader });
  const flushes: FlushLoop = new FlushLoop(options, () => search.index(), repair);
  return {
    images,
    repair,
    reader,
    search,
    flushes,
    close: async () => {
      images.close();
      await flushes.close();
      await Promise.all([reader.close(), search.close()]);
    },
  };
}

/** Opens an empty archive for a restore. */
export async function openFiller(config: ArchiveOptions['config']): Promise<ArchiveFiller> {
  return (await import('./filler.ts')).ArchiveFiller.open(config);
}
