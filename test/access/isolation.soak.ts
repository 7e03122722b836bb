/** 100,000 generated requests for the data of other tenants. TEST_SEED gives others. */
import { test } from 'node:test';
import { SEED } from '../support/seed.ts';
import { openDatabase } from '../support/postgres/postgres.ts';
import { INTRUDERS, probeIsolation, VICTIMS } from './isolation.ts';
import { GuardedCluster } from './setup.ts';

test('100,000 requests find nothing', async (t) => {
  const postgres = await openDatabase();
  const rights = ['read', 'write'];
  const keys = [...VICTIMS, ...INTRUDERS].map((name) => [
    name,
    name === 'plain' ? { rights } : { tenant: name, rights },
  ]);
  const env = {
    FASTPACA_TENANT_LIMITS: 'share=100',
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
  };
  const cluster = await GuardedCluster.start(1, Object.fromEntries(keys), { env });
  t.after(() => cluster.stop().then(() => postgres.close()));
  await probeIsolation(cluster, { requests: 100_000, seed: SEED });
});
