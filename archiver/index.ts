/**
 * Postgres archive: flushes messages of the groups this node leads, and serves reads below hot storage. Of src/ it imports
 * only the state machine. Postgres code is loaded only when it is opened, because that takes 60 ms.
 */
import type { Archive } from './archive.ts';
import type { ArchiveNode } from './backlog.ts';
import type { ArchiveFiller } from './fill-from-backup.ts';
import type { ArchiveOptions } from './options.ts';
import type { ArchiveCluster } from './positions/ports.ts';
import { connectionWarnings } from './setup-checks.ts';

export { Backlog, contextState } from './backlog.ts';
export type { ArchiveNode, ContextSlice } from './backlog.ts';
export { joinRow, splitRow } from './archived-rows.ts';
export type { ArchivedMessage } from './archived-rows.ts';
export { ArchiveMiss, ArchivePages, ArchiveReads, contextLost, isStillNeeded, TieredRows } from './archive-reads.ts';
export type { ArchiveNeed, ArchiveSource } from './archive-reads.ts';
export type { ImageKey, ImageName, ImageRow } from './images/image.ts';
export { decodeManifest, decodePage, digestOf } from './images/image.ts';
export type { RestoredPage, StoredPage } from './images/copies.ts';
export type { NewImage } from './images/writer.ts';
export type { LossKeeper } from './repair/loss-keeper.ts';
export { parseDatabase, postgresVariables } from './connections/database-url.ts';
export { ArchiveSetupError, errorText, isBlocked, isStatementError, isTimeout, publicText } from './postgres.ts';
export { storable } from './facts/storable-text.ts';
export { archivedIds } from './repair/surplus.ts';
export type { SurplusNode } from './repair/surplus-rows.ts';
export { NO_FINDINGS, sumOf, surveyLosses, surveySurplus, withTables, type Findings } from './repair/survey.ts';
export { settleLosses } from './repair/losses.ts';
export type { Queryable } from './postgres.ts';
export { callsFrom, withPrices } from './model-calls.ts';
export type { ArchivedHit, ConfirmHits, SearchHit, SearchQuery } from './search.ts';
export type { StoredImage } from './images/store.ts';
export { StaleProof, type AckedGroup } from './positions/ports.ts';
export type { ArchiveState, NodeReport } from './positions/node-report.ts';
export { ackedHere } from './positions/up-to-date.ts';
export { applyToRecord, isOwnPosition, type ArchiveRecord, type RecordCommand } from './positions/record.ts';
export { FAULTS, type Fault } from './positions/recognise-archive.ts';
export type { NearVector, VectorScope } from './vectors/nearest.ts';
export type { VectorModel, WaitingMessage } from './vectors/queue.ts';
export type { ArchiveVectors } from './vectors/vectors.ts';
export { STILL_MS_MAX } from './watch-loop.ts';
export { connectionWarnings, type Archive, type ArchiveCluster, type ArchiveFiller, type ArchiveOptions };

export async function openArchive(options: ArchiveOptions, node: ArchiveNode, cluster: ArchiveCluster): Promise<Archive> {
  const { Archive } = await import('./archive.ts');
  for (const { type, message } of connectionWarnings(options.config)) options.log.warn({ type }, message);
  return new Archive(options, node, cluster);
}

/** Opens an empty archive for a restore. */
export async function openFiller(config: ArchiveOptions['config']): Promise<ArchiveFiller> {
  return (await import('./fill-from-backup.ts')).ArchiveFiller.open(config);
}
