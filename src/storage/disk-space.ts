/**
 * Free space of the disk, and the ballast: a file that reserves space, so that the last writes of a node on a full disk
 * (elections, deletions, the final batch) still fit.
 */
import { open, rename, rm, stat } from 'node:fs/promises';
import { randomFillSync } from 'node:crypto';
import { join } from 'node:path';
import { LARGE_BYTES, sizeOf, sizeOfFiles, type Database } from './database.ts';
import { measureVolume, RESTING_UPPER_LEVEL_BYTES, type VolumeLimits } from './volume.ts';

/** 'soft': refuse new data. 'hard': stop writing; final once the ballast is released. */
export type SpaceState = 'ok' | 'soft' | 'hard';

export interface DiskSpaceOptions {
  /** Free space below which the state is 'soft', and below which it is 'hard'. */
  readonly freeSoftBytes: number;
  readonly freeHardBytes: number;
  /** 0: no ballast. */
  readonly ballastBytes: number;
}

const POLL_MS = 1000;
const STEP_BYTES = 1024 * 1024;
/**
 * Room for two compactions. However small LevelDB's tables are set, one can write about 25 MiB. If a read is under way at
 * its end, its old tables stay until the next has ended.
 */
const WANTED_BYTES_MIN = 64 * 1024 * 1024;
/** Tables that a usual compaction of a lower level writes before it deletes any. */
const COMPACTION_TABLES = 12;
/** LevelDB's own size is approximate, so its files can exceed that a little for good. */
const TEMPORARY_BYTES_MIN = 1024 * 1024;

export class DiskSpace {
  state: SpaceState = 'ok';
  freeBytes = 0;
  totalBytes = 0;
  /** Size of LevelDB's files. */
  dataBytes = 0;
  /** Output of a running compaction, and obsolete tables. Measured only while the disk is short and the database is not large. */
  temporaryBytes = 0;
  private readonly directory: string;
  private readonly ballast: string;
  private readonly options: DiskSpaceOptions & { limits: VolumeLimits };
  private readonly db: Database;
  private timer: NodeJS.Timeout | null = null;
  private isReleased = false;
  /** As of the last `measure`. */
  private missingWithoutTemporary = 0;

  constructor(directory: string, db: Database, options: DiskSpaceOptions & { limits: VolumeLimits }) {
    this.db = db;
    this.directory = directory;
    this.ballast = join(directory, 'ballast');
    this.options = options;
  }

  /** Measures, creates the ballast if it fits, and starts to poll. */
  async open(): Promise<void> {
    await this.measure();
    await this.createBallast();
    this.timer = setInterval(() => {
      this.measure().catch(() => {
        if (this.timer !== null) this.state = 'hard';
      });
    }, POLL_MS);
    this.timer.unref();
  }

  close(): void {
    if (this.timer !== null) clearInterval(this.timer);
    this.timer = null;
  }

  async measure(): Promise<void> {
    await this.db.measureLevels();
    this.refresh();
    const roomBytes = this.missingBytes > 0 && this.dataBytes <= LARGE_BYTES ? await this.measureRoom() : null;
    this.dataBytes = await sizeOf(this.db);
    const surplusBytes = roomBytes === null ? 0 : roomBytes - this.freeBytes - this.dataBytes;
    this.temporaryBytes = surplusBytes < TEMPORARY_BYTES_MIN ? 0 : surplusBytes;
    this.missingWithoutTemporary = Math.max(0, this.missingBytes - this.temporaryBytes);
  }

  /** Free space plus LevelDB's files. No compaction changes this sum. */
  private async measureRoom(): Promise<number> {
    const freeBefore = this.freeBytes;
    const fileBytes = await sizeOfFiles(this.db, ['.ldb', '.log']);
    this.refresh();
    // Files grow and vanish while they are listed. Too much room only delays cooling until the next measurement.
    return fileBytes + Math.max(freeBefore, this.freeBytes);
  }

  /** Measures the volume, without a call to LevelDB. */
  refresh(): void {
    try {
      const volume = measureVolume(this.directory);
      this.freeBytes = volume.freeBytes;
      this.totalBytes = volume.totalBytes;
    } catch {
      this.state = 'hard';
      return;
    }
    // The space of the ballast is for stopping, not for going on.
    if (this.isReleased || this.freeBytes < this.hardBytes) this.state = 'hard';
    else this.state = this.freeBytes < this.options.freeSoftBytes ? 'soft' : 'ok';
  }

  /** The hard limit. It rises if another program has taken the room for which the upper levels were admitted. */
  private get hardBytes(): number {
    // That compaction began with room, and its copy is already missing from the free space.
    if (this.db.isCompactingRange) return this.options.freeHardBytes;
    return Math.max(this.options.freeHardBytes, this.db.levels.upperBytes - RESTING_UPPER_LEVEL_BYTES);
  }

  /** The upper levels may hold a third of the writable space: two copies, and as much again of new writes. */
  get upperLevelBytesMax(): number {
    return Math.max(RESTING_UPPER_LEVEL_BYTES, Math.min(this.options.limits.upperLevelBytes, this.writableBytes / 3));
  }

  /** Measures whether a compaction fits. One that fills the disk would end the process. */
  canCompact(): boolean {
    this.refresh();
    const lowerLevelBytes = Math.min(this.dataBytes, COMPACTION_TABLES * this.options.limits.tableBytes);
    return this.freeBytes >= Math.max(this.db.levels.upperBytes, lowerLevelBytes);
  }

  /** True if a new start would find the state 'ok', ballast included. */
  get hasRoom(): boolean {
    const { freeSoftBytes, ballastBytes } = this.options;
    return this.freeBytes >= Math.max(freeSoftBytes, this.hardBytes) + ballastBytes;
  }

  /** True if a new start, without a ballast, could delete rows for a while before the state is 'hard' again. */
  get hasRoomToDelete(): boolean {
    const { freeHardBytes, ballastBytes } = this.options;
    return this.freeBytes >= freeHardBytes + Math.max(STEP_BYTES, ballastBytes / 4);
  }

  /** True if deriving rows cannot halt the node. That holds after a start to delete rows, which needs them. */
  get hasRoomToIndex(): boolean {
    return this.state === 'ok' || this.writableBytes > this.options.ballastBytes / 4;
  }

  /** Free space until new data is refused. */
  get usableBytes(): number {
    return Math.max(0, this.freeBytes - this.options.freeSoftBytes);
  }

  /** Free space until the node halts. */
  get writableBytes(): number {
    return Math.max(0, this.freeBytes - this.options.freeHardBytes);
  }

  /** Above 0 while the disk is short: less than a quarter is free, or less than a sixteenth is usable. */
  get missingBytes(): number {
    const wanted = Math.max(this.totalBytes / 4, this.options.freeSoftBytes + this.totalBytes / 16, WANTED_BYTES_MIN);
    return Math.max(0, wanted - this.freeBytes);
  }

  /** The missing bytes that only deleting rows can free. The space of temporary tables returns without that. */
  get lastingMissingBytes(): number {
    return Math.min(this.missingBytes, this.missingWithoutTemporary);
  }

  /**
   * Whether shedding the store's rows would relieve the disk. It would not if other data has filled the disk, and the
   * store is small beside both the disk and its free space, or too small to let appends resume.
   */
  get canBeRelieved(): boolean {
    const { dataBytes, freeBytes, totalBytes } = this;
    if (dataBytes >= totalBytes / 32) return true;
    return dataBytes >= freeBytes / 4 && dataBytes + freeBytes > this.options.freeSoftBytes;
  }

  async releaseBallast(): Promise<void> {
    this.isReleased = true;
    await rm(this.ballast, { force: true });
    await this.measure();
  }

  /** A node that has started on a full disk has no ballast. It gets one once appends can spare the space. */
  async restoreBallast(): Promise<void> {
    if (this.isReleased || this.missingBytes > 0) return;
    if (this.usableBytes >= 2 * this.options.ballastBytes) await this.createBallast();
  }

  private async createBallast(): Promise<void> {
    const { ballastBytes, freeSoftBytes } = this.options;
    const present = await stat(this.ballast).then((file) => file.size, () => 0);
    if (ballastBytes === 0 || present === ballastBytes || this.freeBytes < freeSoftBytes + ballastBytes) return;
    const temporary = `${this.ballast}.new`;
    const file = await open(temporary, 'w');
    try {
      // Random bytes: a filesystem may compress others to nothing.
      const step = new Uint8Array(STEP_BYTES);
      randomFillSync(step);
      for (let written = 0; written < ballastBytes; written += STEP_BYTES) {
        await file.write(step, 0, Math.min(STEP_BYTES, ballastBytes - written));
      }
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(temporary, this.ballast);
  }
}
