/**
 * Background work of group leaders: archive flush, cooling, expiry, erasure and the webhook. Does not import http or streams.
 */
export { openNodeArchive, type NodeArchive } from './archive.ts';
export { eraseMessages } from './message-erasure.ts';
export { Jobs } from './open.ts';
