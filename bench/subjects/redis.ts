/** Redis, if it is installed: a primary and two replicas, each with `appendfsync always`. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePorts, listens, Processes } from './processes.ts';
import type { RunningSubject, Servers } from './types.ts';

const FLAGS = [
  '--bind',
  '127.0.0.1',
  '--appendonly',
  'yes',
  '--appendfsync',
  'always',
  '--save',
  '',
  '--repl-diskless-sync-delay',
  '0',
];

export const redis: Servers = { name: 'redis-server', start: ({ directory }) => start(directory) };

async function start(directory: string): Promise<RunningSubject | null> {
  const { status, stdout } = spawnSync('redis-server', ['--version'], { encoding: 'utf8' });
  if (status !== 0) return null;
  const ports = await freePorts(3);
  const processes = new Processes();
  try {
    for (const [i, port] of ports.entries()) {
      const data = join(directory, `redis-${i}`);
      const logFile = `${data}.log`;
      mkdirSync(data);
      const role = i === 0 ? [] : ['--replicaof', '127.0.0.1', String(ports[0])];
      const args = ['--port', String(port), '--dir', data, ...FLAGS, ...role];
      processes.start('redis-server', args, { logFile });
      const isSynced = async () =>
        /sync: Finished with success/.test(readFileSync(logFile, 'utf8'));
      await processes.until('redis', i === 0 ? () => listens(port) : isSynced);
    }
  } catch (error) {
    await processes.stop('SIGKILL');
    throw error;
  }
  return {
    version: `Redis ${/v=(\S+)/.exec(stdout)?.[1]}`,
    urls: [`redis://127.0.0.1:${ports[0]}`],
    pids: () => processes.pids,
    stop: () => processes.stop(),
  };
}
