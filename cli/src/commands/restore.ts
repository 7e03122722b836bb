/** `fastpaca restore`: fills the data directory of a node from a backup. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Command } from 'commander';
import { CliError, ExitCode } from '../errors.ts';

/** In a checkout and in a container, beside the command line. */
const SERVER = fileURLToPath(new URL('../../../src/main.ts', import.meta.url));

export function restore(program: Command): void {
  program
    .command('restore')
    .summary('start a new cluster from a backup')
    .description('Fill the empty data directory of a node (FASTPACA_RAFT_DATA_DIR) from a backup. The node then starts as the first of a new cluster.')
    .argument('<folder>', 'of fastpaca backup')
    .addHelpText('after', '\ndocs/backup.md explains the steps.')
    .action((folder: string) => {
      if (!existsSync(SERVER)) throw new CliError(ExitCode.usage, 'restore needs the server: run it in the container or the checkout of the node that shall have the data');
      process.exitCode = spawnSync(process.execPath, [SERVER, '--dotenv', '--restore', resolve(folder)], { stdio: 'inherit' }).status ?? ExitCode.refused;
    });
}
