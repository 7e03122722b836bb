/** The files of the audit trail: the trail itself, and the head of its chain in the data directory. */
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import { dirname, join, resolve, sep } from 'node:path';
import type { AuditTarget } from '../config/access-settings.ts';
import { messageOf } from '../base/errors.ts';
import { isObject, parseOr } from '../base/json.ts';

const HEAD_FILE = 'audit.head';
/** Padded to this length, so that one write replaces it and needs no new block of a full disk. */
const HEAD_BYTES = 128;
/** Length of the end of a file that is searched for the node's last line. */
const TAIL_BYTES = 1024 * 1024;
/** A busy trail looks this often whether its file was moved: logrotate may compress it at once. */
const REOPEN_CHECK_MS = 1;
const MODE = 0o640;

/** The end of a node's chain. */
export interface Head {
  /** Number of the last line; 0: none. */
  readonly n: number;
  readonly sha256: string;
  /** Lines that could not be written since. */
  readonly lost: number;
}

const NO_LINE: Head = { n: 0, sha256: '0'.repeat(64), lost: 0 };

/** Keeps the head where neither a rotation nor standard output takes it away. */
export class HeadFile {
  readonly #fd: number;

  constructor(dataDir: string) {
    const { O_RDWR, O_CREAT } = fs.constants;
    this.#fd = fs.openSync(join(dataDir, HEAD_FILE), O_RDWR | O_CREAT, MODE);
  }

  read(): Head {
    const text = readAt(this.#fd, 0, HEAD_BYTES).toString();
    const [, n, sha256, lost] = /^(\d+) ([0-9a-f]{64}) (\d+) *\n$/.exec(text) ?? [];
    return sha256 === undefined ? NO_LINE : { n: Number(n), sha256, lost: Number(lost) };
  }

  write({ n, sha256, lost }: Head): void {
    fs.writeSync(this.#fd, `${`${n} ${sha256} ${lost}`.padEnd(HEAD_BYTES - 1)}\n`, 0);
  }

  close(): void {
    fs.closeSync(this.#fd);
  }
}

/** Appends to a path, and begins a new file once logrotate has moved the old one. */
export class TrailFile {
  readonly #path: string;
  #fd: number;
  #checkedMs = performance.now();
  /** A crash or a full disk has left a line without its line break. */
  #isTorn = false;

  constructor(path: string) {
    this.#path = path;
    this.#fd = fs.openSync(path, 'a', MODE);
  }

  /**
   * The head to continue from. The file is ahead of `stored` after a crash or on an empty disk. If
   * it is behind, lines were rotated or removed, and the chain must show that they existed.
   */
  resume(node: string, stored: Head): Head {
    const lines = this.#tail().split('\n');
    const rest = lines.at(-1) ?? '';
    this.#isTorn = rest !== '';
    const last = lines.findLast((line) => numberOf(line, node) > 0) ?? '';
    const found = { n: numberOf(last, node), sha256: hash('sha256', last), lost: 0 };
    const head = found.n > stored.n ? found : stored;
    if (!this.#isTorn || rest === last) return head;
    // A power loss can tear a line that the stored head counts.
    const isCounted = found.n > 0 && stored.n === found.n + 1;
    return { ...(isCounted ? found : head), lost: Math.max(1, head.lost) };
  }

  /** `text` ends with a line break. Throws unless all before it was written. */
  write(text: string): void {
    if (performance.now() - this.#checkedMs >= REOPEN_CHECK_MS) this.#reopenIfMoved();
    const bytes = Buffer.from(this.#isTorn ? `\n${text}` : text);
    const missing = bytes.length - fs.writeSync(this.#fd, bytes);
    this.#isTorn = missing > 0;
    if (missing > 1) throw new Error('the disk took only a part of the line');
  }

  /** Infinite for a pipe or a device. */
  freeBytes(): number {
    try {
      if (!fs.fstatSync(this.#fd).isFile()) return Infinity;
      const { bavail, bsize } = fs.statfsSync(dirname(this.#path));
      return bavail * bsize;
    } catch {
      return Infinity;
    }
  }

  close(): void {
    fs.closeSync(this.#fd);
    this.#fd = -1;
  }

  /** '' for a pipe, a device, or a file that the node may only write. */
  #tail(): string {
    const found = fs.fstatSync(this.#fd);
    if (!found.isFile()) return '';
    let fd: number | undefined;
    try {
      fd = fs.openSync(this.#path, 'r');
      return readAt(fd, Math.max(0, found.size - TAIL_BYTES), TAIL_BYTES).toString();
    } catch {
      return '';
    } finally {
      if (fd !== undefined) fs.closeSync(fd);
    }
  }

  #reopenIfMoved(): void {
    if (fs.statSync(this.#path, { throwIfNoEntry: false })?.ino !== fs.fstatSync(this.#fd).ino) {
      const next = fs.openSync(this.#path, 'a', MODE);
      fs.closeSync(this.#fd);
      this.#fd = next;
      this.#isTorn = false;
    }
    this.#checkedMs = performance.now();
  }
}

function readAt(fd: number, offset: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  return bytes.subarray(0, fs.readSync(fd, bytes, 0, length, offset));
}

/** 0 unless it is a whole, chained line of this node. Nodes on one machine may share a file. */
function numberOf(line: string, node: string): number {
  const fields = parseOr(line, null);
  const isOwn = isObject(fields) && fields['type'] === 'audit' && fields['node'] === node;
  return isOwn && Number.isSafeInteger(fields['n']) ? Number(fields['n']) : 0;
}

export function unwritable(cause: string): string {
  return `FASTPACA_AUDIT cannot be written: ${cause}.`;
}

/** The reason why the trail would stop a start; null if there is none. Creates nothing. */
export function auditProblem(target: AuditTarget, dataDir: string): string | null {
  if (target === 'off') return null;
  const paths = [...(target === 'stdout' ? [] : [target.path]), join(dataDir, HEAD_FILE)];
  for (const path of paths) {
    try {
      assertWritable(path, dataDir);
    } catch (error) {
      return unwritable(messageOf(error));
    }
  }
  return null;
}

function assertWritable(path: string, dataDir: string): void {
  const { W_OK, X_OK } = fs.constants;
  // A start creates the data directory and the folders above it.
  const isCreated = (folder: string) => join(resolve(dataDir), sep).startsWith(join(folder, sep));
  const found = fs.statSync(path, { throwIfNoEntry: false });
  if (found?.isDirectory() === true || path.endsWith(sep) || isCreated(resolve(path))) {
    throw new Error(`${path} is a folder; name a file, such as ${join(path, 'audit.jsonl')}`);
  }
  if (found?.isSocket() === true) throw new Error(`${path} is a socket; name a file, or stdout`);
  if (found !== undefined) return fs.accessSync(path, W_OK);
  const folder = resolve(dirname(path));
  if (fs.lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true) {
    return assertWritable(resolve(folder, fs.readlinkSync(path)), dataDir);
  }
  if (fs.existsSync(folder) || !isCreated(folder)) fs.accessSync(`${folder}${sep}`, W_OK | X_OK);
}
