/**
 * `--restore` of a backup: builds a data directory from the folder that cli/src/backup.ts has written. The whole backup is
 * verified first. The store is built beside its place, as that of a former member, and then restored like one (restore.ts), so
 * a crash leaves the data directory without a store.
 */
import { mkdir, readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { NO_CONF, type GroupId } from '../../raft/types.ts';
import { foundingTopology, syncDirectory, writeTableCopy } from '../cluster/index.ts';
import type { Config } from '../config/config.ts';
import { GROUP_COUNT } from '../base/constants.ts';
import { messageOf } from '../base/errors.ts';
import { Storage } from '../storage/index.ts';
import { openIdentity, ownAddress, writeFounded } from '../transport/index.ts';
import { BackupFolder } from './backup-folder.ts';
import { restoreDirectory, RestoreError, type Restored } from './restore.ts';

/** The store while it is built. */
const BUILDING = 'db.restoring';
/** Names that an empty volume may have. */
const IGNORED: ReadonlySet<string> = new Set([BUILDING, 'lost+found']);

export interface RestoredBackup extends Restored {
  readonly folder: string;
  /** Every message that was acknowledged before is restored. */
  readonly startedAt: string;
}

/** Fills the data directory of `config`. Throws RestoreError. */
export async function restoreBackup(folder: string, config: Config): Promise<RestoredBackup> {
  const { dataDir } = config;
  const backup = await BackupFolder.open(folder);
  const { manifest } = backup;
  const names = await namesIn(dataDir);
  if (names.length > 0) throw new RestoreError(`the data directory ${dataDir} is not empty: it holds ${names.slice(0, 3).join(', ')}. Set FASTPACA_RAFT_DATA_DIR to an empty one`);
  for (let group = 0; group < GROUP_COUNT; group++) await backup.verify(group);
  const building = join(dataDir, BUILDING);
  await rm(building, { recursive: true, force: true });
  try {
    await build(building, backup, config);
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

/** Builds the store of a member of the former cluster, with one replica of each group. */
async function build(directory: string, backup: BackupFolder, config: Config): Promise<void> {
  const { manifest } = backup;
  const storage = await Storage.open(directory);
  try {
    const { name, storeId } = await openIdentity(storage.facts, config.nodeName);
    const record = { clusterId: manifest.cluster_id, members: [{ name, storeId, address: await ownAddress(config) }], mintedKey: '' };
    await writeFounded(storage.facts, record);
    await writeTableCopy(storage.facts, { ...foundingTopology(record), formats: manifest.formats });
    await storage.createGroups(manifest.files.map((_, group) => ({ group, replica: 1, conf: NO_CONF, index: 0, term: 0 })));
    for (let group = 0; group < GROUP_COUNT; group++) await load(storage, group, backup);
  } finally {
    await storage.close();
  }
}

async function load(storage: Storage, group: GroupId, backup: BackupFolder): Promise<void> {
  const staged = storage.stage(group);
  for await (const chunk of backup.chunks(group)) await staged.write(chunk);
  const snapshot = await staged.finish(null);
  const hardState = { term: snapshot.term, vote: 0, commit: snapshot.index };
  await new Promise<void>((resolve, reject) => {
    storage.write([{ group, hardState, entries: [], snapshot, compactTo: 0 }], (error) => (error === null ? resolve() : reject(error)));
  });
}
