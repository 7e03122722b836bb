/**
 * Checks that open makes before a node serves: the disk format, every group record, and every log entry, contiguous up to
 * the last index. Damage of one group is reported for that group; only damage of the whole node fails the open.
 */
import { messageOf } from '../base/errors.ts';
import { entryBytes } from '../../raft/log.ts';
import type { GroupId } from '../../raft/types.ts';
import { DISK_FORMAT } from '../base/constants.ts';
import { readRange, readSpace } from './database.ts';
import type { Database } from './database.ts';
import { addChecksum, DamageError, entryTerm, GROUP_MAX, isIntact, NODE_KEY, readEntry, readGroup, readLogIndex, readRecord, readSlot, readU32, slotKey, Space, stripChecksum, writeU32 } from './disk-format.ts';
import type { GroupRecord } from './disk-format.ts';
import type { GroupLog } from './group-log.ts';

/** The value at NODE_KEY. */
export function nodeRecord(): Uint8Array {
  const format = new Uint8Array(4);
  writeU32(format, 0, DISK_FORMAT);
  return addChecksum(NODE_KEY, format);
}

/** False for an empty disk. Throws for another format. */
export async function isFormatted(db: Database, directory: string): Promise<boolean> {
  const value = db.getSync(NODE_KEY);
  if (value === undefined) {
    const [key] = await db.keys({ limit: 1 }).all();
    if (key !== undefined) throw new DamageError(null, `${directory} holds rows but not the record that names its format: it is from an earlier build, or damaged; start with an empty directory`);
    return false;
  }
  if (!isIntact(NODE_KEY, value)) throw new DamageError(null, `the record that names the format of ${directory} is damaged`);
  const format = readU32(stripChecksum(value), 0);
  if (format !== DISK_FORMAT) {
    throw new Error(`${directory} is in disk format ${format}, this program reads format ${DISK_FORMAT}: run the version that wrote it, or a later one`);
  }
  return true;
}

export interface FoundGroup {
  readonly group: GroupId;
  /** Null: damaged. */
  readonly record: GroupRecord | null;
  readonly damaged: string | null;
}

export async function readGroups(db: Database): Promise<FoundGroup[]> {
  const marks = new Map<GroupId, string>();
  for (const [key, value] of await readSpace(db, Space.damage)) {
    marks.set(readGroup(key), isIntact(key, value) ? Buffer.from(stripChecksum(value)).toString('utf8') : 'the reason is unreadable');
  }
  const found: FoundGroup[] = [];
  for (const [key, value] of await readSpace(db, Space.group)) {
    const group = readGroup(key);
    const mark = marks.get(group) ?? null;
    try {
      found.push({ group, record: readRecord(group, key, value), damaged: mark });
    } catch (error) {
      if (!(error instanceof DamageError)) throw error;
      found.push({ group, record: null, damaged: mark ?? error.message });
    }
    marks.delete(group);
  }
  // Marks of groups whose record is lost.
  for (const [group, reason] of marks) found.push({ group, record: null, damaged: reason });
  return found;
}

/**
 * Reads a whole log and appends its entries to the index in `log`. Returns what is wrong with it, or null. `onGarbage` gets
 * the first index of compacted entries that were not deleted yet.
 */
export async function verifyLog(db: Database, group: GroupId, record: GroupRecord, log: GroupLog, onGarbage: (from: number) => void): Promise<string | null> {
  const { slot, startIndex, lastIndex, appliedIndex } = record;
  if (appliedIndex < startIndex || appliedIndex > lastIndex) return `the record of group ${group} contradicts itself: applied ${appliedIndex}, log (${startIndex}, ${lastIndex}]`;
  let expected = startIndex + 1;
  let term = record.startTerm;
  let isFirst = true;
  try {
    for await (const rows of readRange(db, slotKey(Space.log, group, slot), slotKey(Space.log, group, slot + 1))) {
      for (const [key, value] of rows) {
        const index = readLogIndex(key);
        if (isFirst && index <= startIndex) onGarbage(index);
        isFirst = false;
        if (index <= startIndex) continue;
        if (index !== expected) return `log entry ${expected} of group ${group} is missing: the next one is ${index}`;
        const found = entryTerm(key, value);
        if (found === -1) return `log entry ${index} of group ${group} is damaged`;
        if (found < term) return `log entry ${index} of group ${group} has term ${found} after term ${term}`;
        term = found;
        log.append(index, term, entryBytes(readEntry(index, value)));
        expected++;
      }
    }
  } catch (error) {
    return `the log of group ${group} cannot be read: ${messageOf(error)}`;
  }
  if (expected !== lastIndex + 1) return `the log of group ${group} ends at ${expected - 1} instead of ${lastIndex}`;
  if (record.term < term) return `the record of group ${group} is at term ${record.term}, its log at ${term}`;
  return null;
}

/** Every (group, slot) with rows; one seek each. */
export async function readSlots(db: Database): Promise<{ group: GroupId; slot: number }[]> {
  const found: { group: GroupId; slot: number }[] = [];
  for (const space of [Space.log, Space.state] as const) {
    const keys = db.keys({ gte: slotKey(space, 0, 0), lt: Uint8Array.of(space + 1) });
    try {
      for (;;) {
        const key = await keys.next();
        if (key === undefined) break;
        const group = readGroup(key);
        const slot = readSlot(key);
        found.push({ group, slot });
        if (group === GROUP_MAX) break;
        keys.seek(slotKey(space, group, slot + 1));
      }
    } finally {
      await keys.close();
    }
  }
  return found;
}
