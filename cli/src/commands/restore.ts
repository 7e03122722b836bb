/** `fastpaca restore`: fills the data directory of a node from a backup. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { localPath } from '../local-path.ts';
import { runServer } from '../server.ts';

export function restore(program: Command): void {
  program
    .command('restore')
    .summary('start a new cluster from a backup')
    .description('Fill the empty data directory of a node (FASTPACA_RAFT_DATA_DIR) from a backup. The node then starts as the first of a new cluster.')
    .argument('<folder>', 'of fastpaca backup', localPath('the folder'))
    .option('--trial', 'only try the backup in a temporary folder, and read every message back')
    .option('--data-dir <folder>', 'instead of FASTPACA_RAFT_DATA_DIR')
    .addHelpText('after', '\ndocs/backup.md explains the steps.')
    .action((folder: string, { dataDir, trial }: { readonly dataDir?: string; readonly trial?: boolean }) => {
      const settings = dataDir === undefined ? [] : [`--data-dir=${dataDir}`];
      return runServer('node', ['--restore', resolve(folder), ...settings, ...(trial === true ? ['--trial'] : [])]);
    });
}
