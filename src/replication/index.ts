/**
 * From command to applied state: router, replicated state machine, snapshots and the context cache. Knows nothing of
 * the API.
 */
export { archivedRecords, TrimmedContexts } from './archived-copy.ts';
export { GroupBackups } from './backups.ts';
export { encodeForCluster } from './cluster-format.ts';
export { StateComparison } from './comparison.ts';
export type { CachedContext } from './context-cache.ts';
export type { Needs } from './context-loader.ts';
export type { SavedPage } from './image-copy.ts';
export { Machine } from './machine.ts';
export type { Urgency } from './proposal-codec.ts';
export { Router } from './router.ts';
export { batchOf, meteredRows, TooLong } from './served-rows.ts';
export { mountSnapshots, SnapshotReceiver, SnapshotSender } from './snapshots.ts';
