/** A node and an empty folder for a test file, and `fastpaca` run in that folder against it. */
import assert from 'node:assert/strict';
import { startCluster } from '../support/processes.ts';
import { execute, type Ended } from '../support/programs.ts';
import { directory } from './files-fixtures.ts';

/** `keys`: FASTPACA_API_KEY of the node and of the commands. */
export async function startNode(keys?: string, settings: Record<string, string> = {}) {
  const key = keys === undefined ? {} : { FASTPACA_API_KEY: keys };
  const cluster = await startCluster(1, { ...key, ...settings });
  const node = cluster.node(0);
  const env = { FASTPACA_URL: node.url, ...key };
  const cli = (...args: string[]) => run(args, env);
  return { node, env, cli, output: async (...args: string[]) => outputOf(await cli(...args)) };
}

export function run(args: readonly string[], env = {}, input?: string): Promise<Ended> {
  return execute('cli/fastpaca.js', args, { cwd: directory, env, input });
}

export function outputOf({ code, out, err }: Ended): string {
  assert.equal(code, 0, err);
  return out;
}
