/**
 * Holds writes back until the disk has space for the compaction that they cause.
 *
 * LevelDB copies its upper levels in one step, and never asks for the free space. It also lets
 * level 1 grow for as long as a range is compacted. So a batch waits while these levels exceed
 * their bound, which shrinks with the free space (disk-space.ts).
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Database } from './database.ts';
import type { DiskSpace } from './disk-space.ts';

const MIB = 1024 * 1024;
/** The disk is measured after so many written bytes. */
const CHECK_BYTES = MIB;
/** Above this size, LevelDB moves tables out of level 1 by itself. */
const LEVEL1_RESTING_BYTES = 10 * MIB;
/** A node takes seconds to halt. Its last writes must pass meanwhile, and must not fill the disk. */
const WITHOUT_ROOM_MS_PER_MIB = 250;
const POLL_MS = 20;

export class Throttle {
  readonly #db: Database;
  readonly #disk: DiskSpace;
  #uncheckedBytes = 0;

  constructor(db: Database, disk: DiskSpace) {
    this.#db = db;
    this.#disk = disk;
  }

  /** Null if a batch of this size may be written at once. Nothing may be written during the wait. */
  admit(bytes: number): Promise<void> | null {
    this.#uncheckedBytes += bytes;
    if (this.#uncheckedBytes < CHECK_BYTES) return null;
    const mebibytes = this.#uncheckedBytes / MIB;
    this.#uncheckedBytes = 0;
    return this.#check(mebibytes);
  }

  async #check(mebibytes: number): Promise<void> {
    if ((await this.#isBehind()) || this.#disk.state === 'hard') await this.#wait(mebibytes);
  }

  async #isBehind(): Promise<boolean> {
    await this.#db.measureLevels();
    this.#disk.refresh();
    return this.#db.levels.upperBytes > this.#disk.upperLevelBytesMax;
  }

  #hasRoom(): boolean {
    return this.#disk.canCompact() && this.#disk.state !== 'hard';
  }

  async #wait(mebibytes: number): Promise<void> {
    const earliestWithoutRoom = performance.now() + mebibytes * WITHOUT_ROOM_MS_PER_MIB;
    await this.#awaitLevel1();
    if ((await this.#isBehind()) && this.#hasRoom()) {
      await this.#db.mergeLevel0();
      await this.#awaitLevel1();
    }
    while (!this.#hasRoom() && performance.now() < earliestWithoutRoom) {
      await sleep(POLL_MS);
      await this.#db.measureLevels();
    }
  }

  async #awaitLevel1(): Promise<void> {
    while ((await this.#isBehind()) && this.#db.levels.level1Bytes > LEVEL1_RESTING_BYTES) {
      await sleep(POLL_MS);
      // After a failed compaction, level 1 would never shrink.
      await this.#db.assertWritable();
    }
  }
}
