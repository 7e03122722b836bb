/**
 * Backup of a running cluster to a folder: compressed files for each group, and manifest.json, which is written last. A
 * folder without it is incomplete; running the backup again continues. src/admin/backup-folder.ts reads the folder.
 */
import { setMaxListeners } from 'node:events';
import { existsSync, renameSync, statSync, unlinkSync } from 'node:fs';
import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { retryAfterMsOf, shouldRetryOf } from '../../../sdk/src/client/retry-headers.ts';
import type { Answer } from '../../../sdk/src/client/send.ts';
import { RETRY_AFTER_MS_MAX } from '../../../sdk/src/client/transport.ts';
import { createClient } from '../../../sdk/src/index.ts';
import { backupHeaders, MANIFEST, UNFINISHED, type LostContext } from '../../../src/base/backup-stream.ts';
import { GROUP_COUNT } from '../../../src/base/constants.ts';
import { hashFile } from '../../../src/base/file-pieces.ts';
import { inTurns } from '../../../src/base/in-turns.ts';
import { syncDirectory } from '../../../src/base/sync-directory.ts';
import { PermanentError, saveGroup, type GroupPaths, type Packing } from './backup-group.ts';
import { RETRIES, type Connection } from '../connection.ts';
import { CliError, ExitCode } from '../errors.ts';

/** Most of them wait until a node has written the group's newest messages; each node sends a few at once. */
const PARALLEL = 16;
const ATTEMPTS_MAX = 10;
const RETRY_MS = 500;
/** Earlier attempts are repeated within two seconds, without a note. */
const NOTED_ATTEMPT = 3;
/** Time without data after which the backup says what it waits for. */
const SILENCE_MS = 10_000;
/** Errors of the folder's disk. */
const DISK_ERRORS: readonly unknown[] = ['ENOSPC', 'EDQUOT', 'EROFS', 'EACCES', 'EFBIG', 'ENOENT'];
/** A backup that was idle for longer begins again, so that old data does not count as a new backup. */
const IDLE_MS_MAX = 3_600_000;
const OWN_FILE = /^((group|archived)-\d+\.(?<packing>gz|zst)|lost-\d+\.json)/;
/** Every program that speaks this command format reads zstd. Older ones refuse such a backup by the manifest's `formats`. */
const ZSTD_FORMAT = 12;
/** Ends the name of a file that a group has while it is copied. */
const PART = '.part';

type Formats = { readonly command: number } | null;

interface File {
  readonly name: string;
  readonly bytes: number;
  readonly sha256: string;
}

/** Content of unfinished.json. */
interface Begun {
  readonly cluster_id: string;
  /** Messages that were acknowledged before are in the backup. */
  readonly started_at: string;
  /** Absent if a program before 0.6.0 began it. */
  readonly with_archive?: boolean;
}

/** Content of manifest.json. */
interface Manifest extends Omit<Begun, 'with_archive'> {
  /** 2 only with files of archived messages, and 3 only with `lost`, so that earlier programs refuse just those backups. */
  readonly format: 1 | 2 | 3;
  readonly completed_at: string;
  /** Versions of the formats that the cluster uses. */
  readonly formats: unknown;
  /** One for each group, in order. */
  readonly files: readonly File[];
  /** For the groups that have archived messages. Absent if the backup may lack some. */
  readonly archived?: readonly (File & { readonly group: number })[];
  /** Absent if it lacks none. */
  readonly lost?: readonly LostContext[];
}

interface BackupOptions extends Connection {
  /** Created if it does not exist. */
  readonly folder: string;
  /** Called GROUP_COUNT times. */
  readonly onCopied?: () => void;
  /** Gets the reason of a delay, and other notes. */
  readonly onNote?: (reason: string) => void;
  /** Leaves out the messages that only the archive has. */
  readonly withoutArchive?: boolean;
}

/** Throws CliError and FastpacaError. */
export async function backup(options: BackupOptions): Promise<Manifest> {
  const { folder } = options;
  const { cluster_id, formats: formatsAtStart } = await clusterOf(options);
  const withArchive = options.withoutArchive !== true;
  // Such nodes would send no archived messages.
  if (withArchive && (formatsAtStart?.command ?? ZSTD_FORMAT) < ZSTD_FORMAT) throw new CliError(ExitCode.refused, 'the nodes are older than 0.6.0: use the command line of their release, or --without-archive');
  const { started_at, with_archive = false } = await openFolder(options, { cluster_id, started_at: new Date().toISOString(), with_archive: withArchive });
  const packing = await packingOf(folder, formatsAtStart);
  await new GroupCopier(options, packing).copyAll({ needsArchived: withArchive && with_archive });
  const groups = Array.from({ length: GROUP_COUNT }, (_, group) => ({ group, ...namesOf(group, packing) }));
  const names = new Set(await readdir(folder));
  const hasArchived = groups.every(({ archived }) => names.has(archived));
  const files: File[] = [];
  const archived: (File & { group: number })[] = [];
  let lost: LostContext[] = [];
  for (const { group, snapshot, archived: name, lost: lostName } of groups) {
    if (hasArchived && names.has(lostName)) lost = lost.concat(JSON.parse(await readFile(join(folder, lostName), 'utf8')) as LostContext[]);
    files.push(await summed(folder, snapshot));
    if (hasArchived && statSync(join(folder, name)).size > 0) archived.push({ group, ...(await summed(folder, name)) });
  }
  // Read last: formats are never lowered, so these are at least those of every group.
  const { cluster_id: now, formats } = await clusterOf(options);
  if (now !== cluster_id) throw new CliError(ExitCode.refused, `the nodes changed from cluster ${cluster_id} to ${now} during the backup`);
  const manifest: Manifest = { format: archived.length > 0 ? 2 : 1, cluster_id, started_at, completed_at: new Date().toISOString(), formats, files, ...(hasArchived && { archived }), ...(lost.length > 0 && { format: 3, lost }) };
  await syncDirectory(folder);
  await writeDurably(join(folder, MANIFEST), manifest);
  const unused = groups.filter(({ group }) => !archived.some((file) => file.group === group)).map((group) => group.archived);
  for (const name of [...unused, ...groups.map((group) => group.lost), UNFINISHED]) if (names.has(name)) unlinkSync(join(folder, name));
  return manifest;
}

/** While a backup is unfinished, an empty file of archived messages means that the group has none, and `lost` lists what a group lacks. */
function namesOf(group: number, packing: Packing): GroupPaths & { readonly lost: string } {
  const number = String(group).padStart(3, '0');
  return { snapshot: `group-${number}.${packing}`, archived: `archived-${number}.${packing}`, lost: `lost-${number}.json`, packing };
}

/** An unfinished backup continues as it began. An older cluster gets gzip, so that its own release can restore it. */
async function packingOf(folder: string, formats: Formats): Promise<Packing> {
  for (const name of await readdir(folder)) {
    const packing = OWN_FILE.exec(name)?.groups?.['packing'];
    if (packing !== undefined) return packing as Packing;
  }
  return (formats?.command ?? 0) >= ZSTD_FORMAT ? 'zst' : 'gz';
}

/** Returns how the unfinished backup in the folder began, or begins one with `fresh`. */
async function openFolder({ folder, onNote }: BackupOptions, fresh: Begun): Promise<Begun> {
  const refused = (reason: string): CliError => new CliError(ExitCode.usage, `${folder} ${reason}: choose another folder`);
  await mkdir(folder, { recursive: true, mode: 0o700 }).catch((error: Error) => {
    throw refused(`cannot be created (${error.message})`);
  });
  const names = await readdir(folder);
  if (names.includes(MANIFEST)) throw refused('holds a complete backup');
  if (names.includes(UNFINISHED)) {
    const begun = JSON.parse(await readFile(join(folder, UNFINISHED), 'utf8')) as Begun;
    if (begun.cluster_id !== fresh.cluster_id) throw refused(`holds an unfinished backup of cluster ${begun.cluster_id}, and this is cluster ${fresh.cluster_id}`);
    if (Date.now() - (await stat(folder)).mtimeMs < IDLE_MS_MAX) {
      onNote?.(`continuing the backup that began at ${begun.started_at}: it may lack later writes`);
      return begun;
    }
    for (const name of names) if (OWN_FILE.test(name)) await rm(join(folder, name));
  } else if (names.length > 0) throw refused('is not empty and holds no backup');
  await writeDurably(join(folder, UNFINISHED), fresh);
  return fresh;
}

async function clusterOf({ urls, apiKey, fetch }: Connection): Promise<{ cluster_id: string; formats: Formats }> {
  const { cluster_id, formats } = await createClient({ baseUrl: urls, apiKey, fetch, retries: RETRIES }).request<{ cluster_id: string | null; formats: Formats }>({ path: '/cluster' });
  if (cluster_id === null) throw new CliError(ExitCode.refused, 'the node belongs to no cluster yet: GET /health/ready shows the reason');
  return { cluster_id, formats };
}

class GroupCopier {
  readonly #options: BackupOptions;
  readonly #packing: Packing;
  /** After a failure the other groups stop too. */
  readonly #failed = new AbortController();
  #notedAttempt = NOTED_ATTEMPT - 1;
  #lastRefusal = '';
  #hasProgress = false;

  constructor(options: BackupOptions, packing: Packing) {
    this.#options = options;
    this.#packing = packing;
    setMaxListeners(0, this.#failed.signal);
  }

  /** Copies the groups that the folder lacks. */
  async copyAll({ needsArchived }: { readonly needsArchived: boolean }): Promise<void> {
    const { folder, onCopied, onNote } = this.#options;
    const { signal } = this.#failed;
    const groups = Array.from({ length: GROUP_COUNT }, (_, group) => group);
    const copyMissing = async (group: number): Promise<void> => {
      if (signal.aborted) return;
      const { snapshot, archived } = namesOf(group, this.#packing);
      // An empty file of archived messages is not synced, so a crash may lose it and keep the snapshot.
      const needed = needsArchived ? [snapshot, archived] : [snapshot];
      if (!needed.every((name) => existsSync(join(folder, name)))) await this.#copy(group);
      onCopied?.();
    };
    const watch = setInterval(() => {
      if (!this.#hasProgress) onNote?.(`waiting for the nodes: ${this.#lastRefusal || 'they send nothing'}`);
      this.#hasProgress = false;
    }, SILENCE_MS);
    await inTurns(groups, PARALLEL, (group) => copyMissing(group).catch((error: unknown) => this.#failed.abort(error)));
    clearInterval(watch);
    signal.throwIfAborted();
  }

  /** Begins again after a failure, with the next node. */
  async #copy(group: number): Promise<void> {
    const { signal } = this.#failed;
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#save(group, this.#read(group, group + attempt));
      } catch (error) {
        signal.throwIfAborted();
        const failure = `group ${group} cannot be copied: ${reasonOf(error).replace(/\.? *(Retry|Try again( later)?)?\.$/, '')}.`;
        const isPermanent = error instanceof PermanentError || DISK_ERRORS.includes((error as { code?: unknown }).code);
        if (isPermanent || attempt === ATTEMPTS_MAX) throw new CliError(ExitCode.refused, `${failure} The backup is incomplete. When that is repaired, run it again to continue it.`);
        if (attempt > this.#notedAttempt) this.#options.onNote?.(`${failure} Attempt ${attempt + 1} of ${ATTEMPTS_MAX} follows.`);
        this.#notedAttempt = Math.max(this.#notedAttempt, attempt);
        this.#lastRefusal = failure;
        await sleep(RETRY_MS * attempt, undefined, { signal });
      }
    }
  }

  /** The snapshot gets its name last: it marks the group as copied. */
  async #save(group: number, body: AsyncIterable<Uint8Array>): Promise<void> {
    const names = namesOf(group, this.#packing);
    const [snapshot, archived] = [join(this.#options.folder, names.snapshot), join(this.#options.folder, names.archived)];
    const lostPath = join(this.#options.folder, names.lost);
    for (const path of [archived, lostPath]) if (existsSync(path)) await rm(path);
    const withArchive = this.#options.withoutArchive !== true;
    const lost = await saveGroup(body, { snapshot: snapshot + PART, archived: archived + PART, packing: this.#packing }, withArchive);
    if (withArchive) renameSync(archived + PART, archived);
    if (lost.length > 0) await writeDurably(lostPath, lost);
    renameSync(snapshot + PART, snapshot);
  }

  /** `turn` selects the node. */
  async *#read(group: number, turn: number): AsyncGenerator<Uint8Array> {
    const { urls, apiKey, fetch = globalThis.fetch, withoutArchive = false } = this.#options;
    const { signal } = this.#failed;
    const headers = { ...(apiKey !== '' && { authorization: `Bearer ${apiKey}` }), ...backupHeaders(!withoutArchive) };
    for (;;) {
      const response: Answer = await fetch(new URL(`/v1/cluster/groups/${group}/backup`, urls[turn % urls.length]).href, { method: 'GET', headers, body: null, signal });
      const { status, body } = response;
      if (status === 200 && body !== null) {
        const reader = body.getReader();
        try {
          for (let part; (part = (await reader.read()).value) !== undefined; ) {
            this.#hasProgress = true;
            this.#lastRefusal = '';
            yield part;
          }
        } finally {
          await reader.cancel().catch(() => undefined);
        }
        return;
      }
      const { message = `HTTP ${status}` } = (await response.text().then(JSON.parse).catch(() => ({}))) as { readonly message?: string };
      if (status !== 429) throw new (status >= 500 || status === 408 ? Error : PermanentError)(message);
      const waitMs = waitAfterLimit(response.headers);
      if (waitMs === null) throw new PermanentError(message);
      // The node sends other groups first, however long they take.
      this.#lastRefusal = message;
      await sleep(waitMs, undefined, { signal });
    }
  }
}

/** Milliseconds until a 429 is retried; null if it is final. */
export function waitAfterLimit(headers: Answer['headers']): number | null {
  if (shouldRetryOf(headers) === false) return null;
  return Math.min(RETRY_AFTER_MS_MAX, Math.max(1000, retryAfterMsOf(headers)));
}

async function summed(folder: string, name: string): Promise<File> {
  return { name, ...(await hashFile(join(folder, name))) };
}

/** The cause says more than the "fetch failed" of fetch. */
function reasonOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? reasonOf(error.cause) : error.message || error.name;
}

async function writeDurably(path: string, value: object): Promise<void> {
  await writeFile(`${path}.part`, `${JSON.stringify(value, null, 1)}\n`, { mode: 0o600, flush: true });
  await rename(`${path}.part`, path);
  await syncDirectory(dirname(path));
}
