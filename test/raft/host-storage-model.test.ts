/** The simulated disk passes the conformance suite of HostStorage. */
import type { StorageUnderTest } from './host-storage.ts';
import { hostStorageConformance } from './host-storage.ts';
import { Disk, MemoryStorage } from './sim/disk.ts';

function under(disk: Disk<null>): StorageUnderTest {
  const storage = new MemoryStorage<null>(disk, setImmediate);
  return {
    storage,
    createGroup: async (group, founding) => storage.createGroup(group, { ...founding, state: null }),
    stage: async (group, meta) => storage.stage(group, meta, null),
    reopen: async () => under(disk),
    close: async () => {},
  };
}

hostStorageConformance('in-memory model', async () => under(new Disk<null>('store')));
