/**
 * The file that keeps a node's timeline and disk samples across restarts. It lies beside the store
 * and is not synced. A file that is missing, damaged or of another cluster counts as empty.
 */
import { readFile, rename, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DISK_SAMPLES_MAX, type DiskSample } from '../restart-and-disk-advice.ts';
import { ENTRIES_MAX, ENTRY_KINDS, type Entry } from './timeline.ts';

const NAME = 'events.json';
const BYTES_MAX = 1024 * 1024;
/** The last time that a Date can hold. */
const TIME_MAX = 8.64e15;

export interface SavedTimeline {
  readonly clusterId: string;
  /** The node ran at least until then. */
  readonly savedAt: number;
  /** Saved by an orderly stop. */
  readonly isFinal: boolean;
  readonly entries: readonly Entry[];
  readonly disk: readonly DiskSample[];
}

const isCount = (value: unknown): value is number =>
  typeof value === 'number' && value >= 0 && value <= TIME_MAX;

function isEntry(value: Partial<Entry> | null): value is Entry {
  return (
    ENTRY_KINDS.some((kind) => kind === value?.kind) &&
    typeof value?.node === 'string' &&
    typeof value.isExact === 'boolean' &&
    [value.at, value.until === null ? 0 : value.until, value.groups].every(isCount)
  );
}

/** The valid entries of a list from a file or a peer. */
export function validEntries(list: unknown): Entry[] {
  return Array.isArray(list) ? list.slice(-ENTRIES_MAX).filter(isEntry) : [];
}

/** Never throws. */
export async function loadTimeline(
  directory: string,
  clusterId: string,
): Promise<SavedTimeline | null> {
  try {
    const path = join(directory, NAME);
    const file = await stat(path);
    if (!file.isFile() || file.size > BYTES_MAX) return null;
    const saved = JSON.parse(await readFile(path, 'utf8')) as SavedTimeline;
    if (saved.clusterId !== clusterId || !isCount(saved.savedAt)) return null;
    const disk = saved.disk.filter((one) => isCount(one?.at) && isCount(one.freeBytes));
    return {
      clusterId,
      savedAt: saved.savedAt,
      isFinal: saved.isFinal === true,
      entries: validEntries(saved.entries),
      disk: disk.slice(-DISK_SAMPLES_MAX),
    };
  } catch {
    return null;
  }
}

export async function saveTimeline(directory: string, saved: SavedTimeline): Promise<void> {
  const path = join(directory, NAME);
  await writeFile(`${path}.new`, JSON.stringify(saved), { mode: 0o600 });
  await rename(`${path}.new`, path);
}
