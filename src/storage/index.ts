/**
 * One LevelDB per node: Raft logs, state rows, checksums, the single writer. Knows nothing of the network. What happens
 * on disk before an append is acknowledged: durable-writer.ts.
 */
export { VoidRowsError } from './derived-rows.ts';
export type { DerivedRange, DerivedRow, DerivedRows } from './derived-rows.ts';
export { DamageError } from './disk-format.ts';
export { contextPages, headerOf, keyPages, listedPages, rowsOf } from './group-reads.ts';
export type { NodeFacts } from './node-facts.ts';
export { OfflineStore } from './offline-store.ts';
export type { FreshGroup, KeptGroup, SoundGroup, Survey } from './offline-store.ts';
export type { IdRange, KeyedRow } from './row-scans.ts';
export { DamagedChunkError, rowsOfChunk, SnapshotError } from './snapshot-chunks.ts';
export type { StagedSnapshot } from './snapshot-chunks.ts';
export { Storage } from './storage.ts';
export type { NewGroup, StorageOptions, StorageStats } from './storage.ts';
