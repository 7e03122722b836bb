/** A node in this process for a short test file, and `fastpaca` run against it. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { createClient } from '../../sdk/src/index.ts';
import { loadConfig } from '../../src/config/config.ts';
import { Node } from '../../src/node.ts';
import { createLogger } from '../../src/telemetry/log.ts';
import { newDirectory } from '../storage/stores.ts';
import { freePort } from '../support/ports.ts';
import { call, PATIENT, until } from '../support/processes.ts';
import { outputOf, run } from './setup.ts';

export async function startLocalNode(key: string, settings: Record<string, string> = {}) {
  const config = loadConfig({
    FASTPACA_HOST: '127.0.0.1',
    PORT: String(await freePort()),
    FASTPACA_RAFT_DATA_DIR: newDirectory(),
    FASTPACA_BALLAST_BYTES: '0',
    FASTPACA_API_KEY: key,
    ...settings,
  });
  const logger = createLogger({ level: 'error', node: null }, { write: () => undefined });
  const node = await Node.start(config, logger, { fatal: assert.ifError, restart: assert.fail });
  after(() => node.close());
  const url = `http://127.0.0.1:${config.port}`;
  await until('readiness', async () => (await call(`${url}/health/ready`)).status === 200);
  const cli = (...args: string[]) => run(args, { FASTPACA_URL: url, FASTPACA_API_KEY: key });
  const output = async (...args: string[]) => outputOf(await cli(...args));
  return { url, client: createClient({ baseUrl: url, apiKey: key, ...PATIENT }), cli, output };
}
