/** The size of a node's volume, and the limits that follow it. From 16 GiB on they are constant. */
import { statfsSync } from 'node:fs';

const MIB = 1024 * 1024;
/** LevelDB leaves up to 10 MiB in level 1, and three of a small volume's buffers in level 0. */
export const RESTING_UPPER_LEVEL_BYTES = 16 * MIB;

export interface VolumeLimits {
  /** LevelDB holds up to 12 buffers in level 0. Their compaction must fit well into a quarter of the volume. */
  readonly writeBufferBytes: number;
  /** One compaction rewrites up to 25 tables. */
  readonly tableBytes: number;
  /** Memtables and levels 0 and 1. Two copies must fit into the quarter that is kept free. */
  readonly upperLevelBytes: number;
  /** The Raft logs of all groups. */
  readonly logBytes: number;
}

/** As `df` counts: blocks that are reserved for root are in neither figure. */
export function measureVolume(directory: string) {
  const { blocks, bfree, bavail, bsize } = statfsSync(directory);
  return { totalBytes: (blocks - bfree + bavail) * bsize, freeBytes: bavail * bsize };
}

export function limitsOf(totalBytes: number): VolumeLimits {
  const share = (parts: number, bytesMax: number): number =>
    Math.max(MIB, Math.min(bytesMax, Math.floor(totalBytes / parts)));
  return {
    writeBufferBytes: share(256, 64 * MIB),
    tableBytes: share(512, 8 * MIB),
    upperLevelBytes: Math.max(RESTING_UPPER_LEVEL_BYTES, share(12, 1024 * MIB)),
    logBytes: share(16, 1024 * MIB),
  };
}
