/** The store of the examples: the one at FASTPACA_URL or on port 4000, or else a node of this repository with its data in data/examples. */
import { spawn } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const ROOT = join(import.meta.dirname, '..');

/** The address, once the store answers. */
export async function startStore(): Promise<string> {
  const given = process.env['FASTPACA_URL'];
  if (given !== undefined) return given;
  const port = process.env['STORE_PORT'] ?? '4000';
  const url = `http://127.0.0.1:${port}`;
  const isReady = () => fetch(`${url}/health/ready`).then(({ ok }) => ok, () => false);
  if (await isReady()) return url;
  const directory = join(ROOT, 'data/examples');
  mkdirSync(directory, { recursive: true });
  const node = spawn(process.execPath, [join(ROOT, 'src/main.ts')], { env: { ...process.env, PORT: port, FASTPACA_HOST: '127.0.0.1', FASTPACA_RAFT_DATA_DIR: directory, FASTPACA_LOG_LEVEL: 'error' }, stdio: 'inherit' });
  process.once('exit', () => node.kill());
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit());
  while (node.exitCode === null) {
    if (await isReady()) return url;
    await sleep(50);
  }
  throw new Error(`The store did not start. Is port ${port} in use? Set STORE_PORT to another one, or FASTPACA_URL to a running store.`);
}
