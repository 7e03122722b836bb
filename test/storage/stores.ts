/** Helpers of tests that use real stores. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Level } from 'level';
import type { GroupWrite } from '../../raft/ports.ts';
import type { ConfState } from '../../raft/types.ts';
import type { Storage } from '../../src/storage/index.ts';
import type { Logger } from '../../src/telemetry/log.ts';

export type Rows = Level<Uint8Array, Uint8Array>;

const ignore = (): void => undefined;
export const SILENT: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

const root = mkdtempSync(join(tmpdir(), 'fastpaca-stores-'));
process.on('exit', () => rmSync(root, { recursive: true }));

/** Deleted when the process ends. */
export const newDirectory = (): string => mkdtempSync(join(root, 'store-'));

export function confOf(voters: number[], learners: number[] = []): ConfState {
  return { voters, votersOutgoing: [], learners, learnersNext: [], autoLeave: false };
}

/** One synced write. */
export function writeGroups(storage: Storage, ...parts: Partial<GroupWrite>[]): Promise<void> {
  const empty = { group: 0, hardState: null, entries: [], snapshot: null, compactTo: 0 };
  const groups = parts.map((part) => ({ ...empty, ...part }));
  return new Promise((resolve, reject) => {
    storage.write(groups, (error) => (error === null ? resolve() : reject(error)));
  });
}

/** Works on the rows of a closed data directory. */
export async function withRows<T>(directory: string, work: (db: Rows) => Promise<T>): Promise<T> {
  const options = { keyEncoding: 'view', valueEncoding: 'view', compression: false };
  const db: Rows = new Level(join(directory, 'db'), options);
  await db.open();
  return work(db).finally(() => db.close());
}

/** `at`: the byte, from the end if negative; by default the middle one. */
export function flipRowBit(directory: string, key: Uint8Array, at?: number): Promise<void> {
  return withRows(directory, async (db) => {
    const value = Buffer.from(await db.get(key));
    const byte = (value.length + (at ?? value.length >> 1)) % value.length;
    value.writeUInt8(value.readUInt8(byte) ^ 1, byte);
    await db.put(key, value, { sync: true });
  });
}
