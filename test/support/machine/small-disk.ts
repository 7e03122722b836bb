/** Small filesystem that a test can fill or cut the power of: ext4 on a loop device. Needs root. */
import { execFile } from 'node:child_process';
import { mkdir, open, rm, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';

const run = promisify(execFile);
const STEP = Buffer.alloc(1024 * 1024, 'filler');
/** Node.js has no ioctl. Each descriptor is checked first: on any other filesystem, the call would stop the machine. */
const CUT_POWER = `
import fcntl, json, os, signal, struct, sys
EXT4_IOC_SHUTDOWN, NOLOGFLUSH = 0x8004587D, 2
mounts, pids = json.loads(sys.argv[1])
descriptors = []
for directory, device in mounts:
    descriptors.append(os.open(directory, os.O_RDONLY | os.O_DIRECTORY))
    if not os.path.ismount(directory) or os.fstat(descriptors[-1]).st_dev != os.stat(device).st_rdev:
        sys.exit(f"{directory} is not the mount of {device}")
for pid in pids:
    os.kill(pid, signal.SIGKILL)
for descriptor in descriptors:
    fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", NOLOGFLUSH))
`;

export class SmallDisk {
  readonly dir: string;
  private readonly image: string;

  private constructor(dir: string, image: string) {
    this.dir = dir;
    this.image = image;
  }

  static async mount(dir: string, mebibytes: number): Promise<SmallDisk> {
    await mkdir(dir, { recursive: true });
    const image = `${dir}.img`;
    await writeFile(image, '');
    await run('truncate', ['-s', `${mebibytes}M`, image]);
    await run('mkfs.ext4', ['-q', '-m', '0', image]);
    await run('mount', ['-o', 'loop', image, dir]);
    return new SmallDisk(dir, image);
  }

  /** Kills the processes and shuts the filesystems down in one moment, without flushing data or journal. Needs python3. */
  static async cutPower(disks: readonly SmallDisk[], pids: readonly number[]): Promise<void> {
    const mounts = await Promise.all(disks.map(async (disk) => [disk.dir, await disk.loopDevice()]));
    await run('python3', ['-c', CUT_POWER, JSON.stringify([mounts, pids])]);
  }

  private async loopDevice(): Promise<string> {
    const { stdout } = await run('losetup', ['--noheadings', '--output', 'NAME', '--associated', this.image]);
    return stdout.trim();
  }

  /** Drops the page cache and replays the journal, as a boot does. Nothing may use the directory. */
  async remount(): Promise<void> {
    await run('umount', [this.dir]);
    await run('mount', ['-o', 'loop', this.image, this.dir]);
  }

  async freeBytes(): Promise<number> {
    const { bavail, bsize } = await statfs(this.dir);
    return bavail * bsize;
  }

  /** Leaves about so much free, by writing a file that has nothing to do with the node. */
  async fill(freeBytes: number): Promise<void> {
    const file = await open(join(this.dir, 'filler'), 'a');
    try {
      for (let excess = (await this.freeBytes()) - freeBytes; excess > 0; excess = (await this.freeBytes()) - freeBytes) {
        await file.write(STEP, 0, Math.max(4096, Math.min(STEP.length, excess)));
        // Pages that are only in the page cache use no blocks yet.
        await file.datasync();
      }
    } finally {
      await file.close();
    }
  }

  async free(): Promise<void> {
    await rm(join(this.dir, 'filler'), { force: true });
  }

  /** Nothing may use the directory any more. */
  async unmount(): Promise<void> {
    await run('umount', [this.dir]);
    await rm(this.image, { force: true });
  }
}
