/** The rolling hash of a group's applied state, which its replicas compare (comparison.ts). */
import { crc32 } from 'node:zlib';
import type { Table, Write } from '../contexts/index.ts';

/** These rows repeat the command's bytes. All others are decisions, and those must agree. */
const CONTENT_TABLES: ReadonlySet<Table> = new Set(['message', 'draftChunk', 'attachmentPiece']);

export function hashAfterCommand(hash: number, data: Uint8Array): number {
  return crc32(data, hash);
}

export function hashAfterWrite(hash: number, { table, value }: Write): number {
  return value === null || CONTENT_TABLES.has(table) ? hash : crc32(value, hash);
}
