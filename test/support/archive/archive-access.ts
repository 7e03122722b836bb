/** Reads, searches and erasures in an archive that no node keeps, so that it has no position. */
import { openPools } from '../../../archiver/connections/pool.ts';
import { PostgresStore } from '../../../archiver/positions/store.ts';
import type { Queryable } from '../../../archiver/postgres.ts';
import { ArchiveReader } from '../../../archiver/reader.ts';
import { ArchiveSearch } from '../../../archiver/search.ts';
import { archiveErasure } from '../../../src/contexts/index.ts';
import { renderMessage } from '../../../src/queries/index.ts';
import { KeptLog } from './memory-archive.ts';

/** Connects on first use. `owner`: the cluster that has claimed the tables. */
export function openAccess(postgresUrl: string, { log = new KeptLog(), owner = 'c' } = {}) {
  const config = { postgresUrl, poolSize: 4, migrateOnBoot: true };
  const pools = openPools(config);
  const common = { log, random: () => 0.5 };
  const store = new PostgresStore({ config, log, pools, renderMessage });
  const transact = <T>(work: (client: Queryable) => Promise<T>): Promise<T> =>
    store.transact({ owner, cluster: null, moves: [] }, work);
  const reader = new ArchiveReader({
    ...common,
    pool: pools.reads,
    owner: () => owner,
    isRefused: () => false,
    withoutErased: (_context, messages) => messages,
  });
  const search = new ArchiveSearch({
    ...common,
    pool: pools.reads,
    indexer: pools.writes,
    isUpToDate: async () => true,
  });
  const erase = (...erasure: Parameters<typeof archiveErasure>): Promise<void> =>
    transact((client) => store.erase(client, [archiveErasure(...erasure)]));
  const close = async (): Promise<void> => {
    await search.close();
    await Promise.all([pools.reads.close(), pools.writes.close()]);
  };
  return { pools, reader, search, transact, erase, close };
}
