/** LevelDB passes the conformance suite of HostStorage. */
import { Storage } from '../../src/storage/storage.ts';
import type { StorageUnderTest } from '../raft/host-storage.ts';
import { hostStorageConformance } from '../raft/host-storage.ts';
import { newDirectory } from './stores.ts';

async function under(directory: string): Promise<StorageUnderTest> {
  const storage = await Storage.open(directory);
  return {
    storage,
    createGroup: (group, founding) => storage.createGroups([{ group, ...founding }]),
    stage: async (group, meta) => {
      // A snapshot comes from another store: one whose group was founded at that position.
      const elsewhere = newDirectory();
      const sender = await Storage.open(elsewhere);
      await sender.createGroups([{ group, replica: 9, ...meta }]);
      const snapshot = sender.openSnapshot(group);
      const staged = storage.stage(group);
      await staged.write((await snapshot.read('', 1 << 20)).chunk);
      await staged.finish(meta);
      await snapshot.close();
      await sender.close();
    },
    reopen: async () => {
      await storage.close();
      return under(directory);
    },
    close: () => storage.close(),
  };
}

hostStorageConformance('LevelDB', async () => under(newDirectory()));
