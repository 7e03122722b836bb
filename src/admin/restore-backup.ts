/**
 * `--restore` of a backup: builds a data directory from the folder that cli/src/backup.ts has written. The whole backup is
 * verified first. The store is built beside its place, as that of a former member, and then restored like one (restore.ts), so
 * a crash leaves the data directory without a store.
 */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { access, mkdir, readdir, readFile, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGunzip } from 'node:zlib';
import { NO_CONF, type GroupId } from '../../raft/types.ts';
import { foundingTopology, syncDirectory, tooOldFor, writeTableCopy } from '../cluster/index.ts';
import type { Config } from '../config/config.ts';
import { GROUP_COUNT } from '../base/constants.ts';
import { messageOf } from '../base/errors.ts';
import { SnapshotError, Storage } from '../storage/index.ts';
import { asCount, asList, asObject, asText, decodeDocument, DocumentError, openIdentity, ownAddress, writeFounded } from '../transport/index.ts';
import { restoreDirectory, RestoreError, type Restored } from './restore.ts';

const MANIFEST = 'manifest.json';
const UNFINISHED = 'unfinished.json';
const MANIFEST_FORMAT = 1;
/** The store while it is built. */
const BUILDING = 'db.restoring';
/** Names that an empty volume may have. */
const IGNORED: ReadonlySet<string> = new Set([BUILDING, 'lost+found']);

const asManifest = asObject({
  format: asCount,
  cluster_id: asText,
  started_at: asText,
  formats: asObject({ disk: asCount, wire: asCount, command: asCount }),
  files: asList(asObject({ name: asText, bytes: asCount, sha256: asText })),
});
type Manifest = ReturnType<typeof asManifest>;

export interface RestoredBackup extends Restored {
  readonly folder: string;
  /** Every message that was acknowledged before is restored. */
  readonly startedAt: string;
}

export async function isBackup(folder: string): Promise<boolean> {
  const has = (name: string): Promise<boolean> => access(join(folder, name)).then(() => true, () => false);
  return (await has(MANIFEST)) || (await has(UNFINISHED));
}

/** Fills the data directory of `config`. Throws RestoreError. */
export async function restoreBackup(folder: string, config: Config): Promise<RestoredBackup> {
  const { dataDir } = config;
  const manifest = await readManifest(folder);
  const names = await namesIn(dataDir);
  if (names.length > 0) throw new RestoreError(`the data directory ${dataDir} is not empty: it holds ${names.slice(0, 3).join(', ')}. Set FASTPACA_RAFT_DATA_DIR to an empty one`);
  for (const file of manifest.files) await verify(folder, file);
  const building = join(dataDir, BUILDING);
  await rm(building, { recursive: true, force: true });
  try {
    await build(building, { folder, manifest, config });
    const restored = await restoreDirectory(building);
    const lost = restored.groups.find(({ kept }) => kept === null);
    if (lost !== undefined) throw new RestoreError(`group ${lost.group} of ${folder} cannot be read`);
    await rename(join(building, 'db'), join(dataDir, 'db'));
    await syncDirectory(dataDir);
    return { ...restored, directory: dataDir, folder, startedAt: manifest.started_at };
  } catch (error) {
    throw error instanceof RestoreError ? error : new RestoreError(`${folder} cannot be restored to ${dataDir}, which stays empty: ${messageOf(error)}`);
  } finally {
    await rm(building, { recursive: true, force: true });
  }
}

/** Creates the data directory if there is none. */
async function namesIn(dataDir: string): Promise<string[]> {
  try {
    await mkdir(dataDir, { recursive: true, mode: 0o700 });
    return (await readdir(dataDir)).filter((name) => !IGNORED.has(name));
  } catch (error) {
    throw new RestoreError(`the data directory ${dataDir} cannot be used: ${messageOf(error)}`);
  }
}

async function readManifest(folder: string): Promise<Manifest> {
  const bytes = await readFile(join(folder, MANIFEST)).catch(() => null);
  if (bytes === null) throw new RestoreError(`the backup in ${folder} is incomplete: run it again with this folder to continue it, or restore another one`);
  try {
    const manifest = decodeDocument(bytes, MANIFEST, asManifest);
    if (manifest.format !== MANIFEST_FORMAT) throw new RestoreError(`${folder} has backup format ${manifest.format}, this program reads ${MANIFEST_FORMAT}: run a later version`);
    const tooOld = tooOldFor(manifest.formats);
    if (tooOld !== null) throw new RestoreError(`${folder}: ${tooOld}`);
    if (manifest.files.length !== GROUP_COUNT) throw new RestoreError(`${MANIFEST} of ${folder} lists ${manifest.files.length} files instead of ${GROUP_COUNT}: it was changed`);
    return manifest;
  } catch (error) {
    throw error instanceof DocumentError ? new RestoreError(`${folder} is damaged: ${error.message}`) : error;
  }
}

async function verify(folder: string, { name, bytes, sha256 }: Manifest['files'][number]): Promise<void> {
  const path = join(folder, name);
  const hash = createHash('sha256');
  await pipeline(createReadStream(path), hash).catch((error: unknown) => {
    throw new RestoreError(`${path} cannot be read, and nothing was restored: ${messageOf(error)}`);
  });
  if (hash.digest('hex') !== sha256) throw new RestoreError(`${path} is damaged, and nothing was restored: its ${bytes} bytes had another SHA-256. Use another copy of the backup`);
}

/** Builds the store of a member of the former cluster, with one replica of each group. */
async function build(directory: string, { folder, manifest, config }: { folder: string; manifest: Manifest; config: Config }): Promise<void> {
  const storage = await Storage.open(directory);
  try {
    const { name, storeId } = await openIdentity(storage.facts, config.nodeName);
    const record = { clusterId: manifest.cluster_id, members: [{ name, storeId, address: await ownAddress(config) }], mintedKey: '' };
    await writeFounded(storage.facts, record);
    await writeTableCopy(storage.facts, { ...foundingTopology(record), formats: manifest.formats });
    await storage.createGroups(manifest.files.map((_, group) => ({ group, replica: 1, conf: NO_CONF, index: 0, term: 0 })));
    for (const [group, { name: file }] of manifest.files.entries()) await load(storage, group, join(folder, file));
  } finally {
    await storage.close();
  }
}

async function load(storage: Storage, group: GroupId, path: string): Promise<void> {
  const staged = storage.stage(group);
  await pipeline(createReadStream(path), createGunzip(), async (unpacked) => {
    for await (const chunk of chunksIn(unpacked)) await staged.write(chunk);
  });
  const snapshot = await staged.finish(null);
  const hardState = { term: snapshot.term, vote: 0, commit: snapshot.index };
  await new Promise<void>((resolve, reject) => {
    storage.write([{ group, hardState, entries: [], snapshot, compactTo: 0 }], (error) => (error === null ? resolve() : reject(error)));
  });
}

/** Snapshot chunks of a stream as replication/backups.ts makes it. */
async function* chunksIn(stream: AsyncIterable<Buffer>): AsyncGenerator<Uint8Array> {
  let rest = Buffer.alloc(0);
  let isComplete = false;
  for await (const part of stream) {
    rest = isComplete ? rest : Buffer.concat([rest, part]);
    while (!isComplete && rest.length >= 4 && rest.length >= 4 + rest.readUInt32BE()) {
      const end = 4 + rest.readUInt32BE();
      isComplete = end === 4;
      if (!isComplete) yield rest.subarray(4, end);
      rest = rest.subarray(end);
    }
  }
  if (!isComplete) throw new SnapshotError('the stream of chunks ends early');
}
