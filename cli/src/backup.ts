/**
 * Backup of a running cluster to a folder: one compressed file for each group, and manifest.json, which is written last. A
 * folder without it is incomplete; running the backup again continues. src/admin/restore-backup.ts reads the folder.
 */
import { createHash } from 'node:crypto';
import { createReadStream, createWriteStream } from 'node:fs';
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable, Transform } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { createGzip } from 'node:zlib';
import { createClient } from '../../sdk/src/index.ts';
import type { Connection } from './connection.ts';
import { CliError, ExitCode } from './errors.ts';

export const GROUP_COUNT = 256;
/** Most of them wait until a node has written the group's newest messages; each node sends a few at once. */
const PARALLEL = 16;
const ATTEMPTS_MAX = 10;
const RETRY_MS = 500;
/** Of the first call, so that a wrong address or key fails at once. */
const RETRIES = 2;
/** Last bytes of a complete answer. A proxy may hide that a connection broke. */
const END = 'complete';
const MANIFEST = 'manifest.json';
const UNFINISHED = 'unfinished.json';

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
}

/** Content of manifest.json. */
interface Manifest extends Begun {
  readonly format: 1;
  readonly completed_at: string;
  /** Versions of the formats that the cluster uses. */
  readonly formats: unknown;
  /** One for each group, in order. */
  readonly files: readonly File[];
}

interface BackupOptions extends Connection {
  /** Created if it does not exist. */
  readonly folder: string;
  /** Called GROUP_COUNT times. */
  readonly onCopied?: () => void;
}

/** Throws CliError and FastpacaError. */
export async function backup({ folder, onCopied, ...connection }: BackupOptions): Promise<Manifest> {
  const { cluster_id } = await clusterOf(connection);
  const begun = await openFolder(folder, { cluster_id, started_at: new Date().toISOString() });
  const present = new Set(await readdir(folder));
  const files: File[] = [];
  const groups = Array.from({ length: GROUP_COUNT }, (_, group) => group);
  const copyNext = async (): Promise<void> => {
    for (let group = groups.shift(); group !== undefined; group = groups.shift()) {
      const name = `group-${String(group).padStart(3, '0')}.gz`;
      const path = join(folder, name);
      files.push({ name, ...(present.has(name) ? await summed(path) : await copyGroup(connection, group, path)) });
      onCopied?.();
    }
  };
  try {
    await Promise.all(Array.from({ length: PARALLEL }, copyNext));
  } finally {
    // After a failure the others stop too.
    groups.length = 0;
  }
  // Read last: formats are never lowered, so these are at least those of every group.
  const { cluster_id: now, formats } = await clusterOf(connection);
  if (now !== cluster_id) throw new CliError(ExitCode.refused, `the nodes changed from cluster ${cluster_id} to ${now} during the backup`);
  const manifest: Manifest = { format: 1, ...begun, completed_at: new Date().toISOString(), formats, files: files.sort((a, b) => (a.name < b.name ? -1 : 1)) };
  await writeDurably(join(folder, MANIFEST), manifest);
  await rm(join(folder, UNFINISHED));
  return manifest;
}

/** Returns how the unfinished backup in the folder began, or begins one with `fresh`. */
async function openFolder(folder: string, fresh: Begun): Promise<Begun> {
  const refused = (reason: string): CliError => new CliError(ExitCode.usage, `${folder} ${reason}: choose another folder`);
  await mkdir(folder, { recursive: true, mode: 0o700 }).catch((error: Error) => {
    throw refused(`cannot be created (${error.message})`);
  });
  const names = await readdir(folder);
  if (names.includes(MANIFEST)) throw refused('holds a complete backup');
  if (names.includes(UNFINISHED)) {
    const begun = JSON.parse(await readFile(join(folder, UNFINISHED), 'utf8')) as Begun;
    if (begun.cluster_id === fresh.cluster_id) return begun;
    throw refused(`holds an unfinished backup of cluster ${begun.cluster_id}, and this is cluster ${fresh.cluster_id}`);
  }
  if (names.length > 0) throw refused('is not empty and holds no backup');
  await writeDurably(join(folder, UNFINISHED), fresh);
  return fresh;
}

async function clusterOf({ urls, apiKey, fetch }: Connection): Promise<{ cluster_id: string; formats: unknown }> {
  const { cluster_id, formats } = await createClient({ baseUrl: urls, apiKey, fetch, retries: RETRIES }).request<{ cluster_id: string | null; formats: unknown }>({ path: '/cluster' });
  if (cluster_id === null) throw new CliError(ExitCode.refused, 'the node belongs to no cluster yet: GET /health/ready shows the reason');
  return { cluster_id, formats };
}

/** Begins again after a failure, with the next node. */
async function copyGroup(connection: Connection, group: number, path: string): Promise<Omit<File, 'name'>> {
  for (let attempt = 1; ; attempt++) {
    try {
      const body = await read(connection, group, group + attempt);
      await pipeline(body, assertComplete(), createGzip(), createWriteStream(`${path}.part`, { mode: 0o600, flush: true }));
      const sums = await summed(`${path}.part`);
      await rename(`${path}.part`, path);
      return sums;
    } catch (error) {
      if (attempt === ATTEMPTS_MAX) throw new CliError(ExitCode.refused, `group ${group} cannot be copied: ${reasonOf(error)}. Run the backup again to continue it.`);
      await sleep(RETRY_MS * attempt);
    }
  }
}

/** `turn` selects the node. */
async function read({ urls, apiKey, fetch = globalThis.fetch }: Connection, group: number, turn: number): Promise<Readable> {
  for (;;) {
    const response = await fetch(new URL(`/v1/cluster/groups/${group}/backup`, urls[turn % urls.length]).href, { headers: apiKey === '' ? {} : { authorization: `Bearer ${apiKey}` } });
    if (response.ok && response.body !== null) return Readable.fromWeb(response.body as Parameters<typeof Readable.fromWeb>[0]);
    const { message = `HTTP ${response.status}` } = (await response.json().catch(() => ({}))) as { readonly message?: string };
    if (response.status !== 429) throw new Error(message);
    // The node sends other groups first, however long they take.
    await sleep(1000 * Number(response.headers.get('retry-after') ?? 1));
  }
}

function assertComplete(): Transform {
  let tail = Buffer.alloc(0);
  return new Transform({
    transform(chunk: Buffer, _encoding, done) {
      tail = Buffer.concat([tail, chunk.subarray(-END.length)]).subarray(-END.length);
      done(null, chunk);
    },
    flush: (done) => done(tail.toString('latin1') === END ? null : new Error('the answer was cut off')),
  });
}

async function summed(path: string): Promise<Omit<File, 'name'>> {
  const hash = createHash('sha256');
  let bytes = 0;
  for await (const chunk of createReadStream(path) as AsyncIterable<Buffer>) {
    hash.update(chunk);
    bytes += chunk.length;
  }
  return { bytes, sha256: hash.digest('hex') };
}

/** The cause says more than the "fetch failed" of fetch. */
function reasonOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? reasonOf(error.cause) : error.message || error.name;
}

async function writeDurably(path: string, value: object): Promise<void> {
  await writeFile(`${path}.part`, `${JSON.stringify(value, null, 1)}\n`, { mode: 0o600, flush: true });
  await rename(`${path}.part`, path);
}
