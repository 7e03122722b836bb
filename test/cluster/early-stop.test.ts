/** A node that is stopped while it is still founding its cluster. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { Replicas } from '../../src/cluster/replicas.ts';
import { loadConfig } from '../../src/config/config.ts';
import { Node } from '../../src/node.ts';
import { createLogger } from '../../src/telemetry/log.ts';
import { newDirectory } from '../storage/stores.ts';
import { freePort } from '../support/ports.ts';
import { call, until } from '../support/processes.ts';

const SLOW_DISK_MS = 500;

test('a stop during the founding is clean, and the next start serves', async (t) => {
  const config = loadConfig({
    FASTPACA_HOST: '127.0.0.1',
    PORT: String(await freePort()),
    FASTPACA_RAFT_DATA_DIR: newDirectory(),
    FASTPACA_BALLAST_BYTES: '0',
  });
  const failures: unknown[] = [];
  const start = (): Promise<Node> =>
    Node.start(config, createLogger({ level: 'silent', node: null }), {
      fatal: (error) => failures.push(error),
      restart: assert.fail,
    });
  const { found } = Replicas.prototype;
  const slow = t.mock.method(
    Replicas.prototype,
    'found',
    async function (this: Replicas, table: Parameters<typeof found>[0]) {
      await found.call(this, table);
      await setTimeout(SLOW_DISK_MS);
    },
  );
  await (await start()).close();
  await (slow.mock.calls[0]?.result ?? assert.fail('nothing was founded'));
  await setImmediate();
  assert.deepEqual(failures, []);

  const node = await start();
  t.after(() => node.close());
  const url = `http://127.0.0.1:${config.port}`;
  await until('readiness', async () => (await call(`${url}/health/ready`)).status === 200);
  assert.equal((await call(`${url}/v1/contexts/c`, 'PUT', {})).status, 201);
});
