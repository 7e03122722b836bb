/**
 * Background work of group leaders: archive flush, cooling, expiry, erasure and the webhook. Does not import http or streams.
 */
export { openNodeArchive, type NodeArchive } from './archive.ts';
export type { ArchiveControl, ArchiveStatus } from './archive-control.ts';
export type { ArchiveState } from './archive-peers.ts';
export { Cooling } from './cooling.ts';
export { indexedIdle } from './idle-contexts.ts';
export { Erasure } from './erasure.ts';
export { Expiry } from './expiry.ts';
export { ExpiredRows } from './expired-rows.ts';
export { Sweeper } from './sweeper.ts';
export { CompactionWebhook } from './webhook.ts';
export { Jobs } from './open.ts';
