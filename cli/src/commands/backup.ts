/** `fastpaca backup`: copies a running cluster to a folder. */
import type { Command } from 'commander';
import { forbidden } from '../access.ts';
import { backup, GROUP_COUNT } from '../backup.ts';
import { reported, thenOption } from '../backup-report.ts';
import { authorize, connectionOf, isJson } from '../connection.ts';
import { Progress } from '../progress.ts';
import { print, printJson } from '../terminal.ts';

const MB = 1_000_000;

export function backupCommand(program: Command): void {
  const command = program
    .command('backup')
    .summary('copy the cluster to a folder')
    .description('Copy every conversation to a folder while the cluster serves.')
    .argument('<folder>', 'a new one')
    .addOption(thenOption())
    .addHelpText('after', '\nRun it again after an interruption: it continues.\n\nExample:\n  fastpaca backup /backup/2026-12-23\n\ndocs/backup.md explains how to restore it.')
    .action(reported(async (folder) => {
      const { access } = await authorize(command, { rights: ['admin', 'read'] });
      if (!access.operator) throw forbidden(access, "has a tenant or only some conversations: save them with 'fastpaca export --all'");
      const connection = await connectionOf(command);
      const progress = new Progress('Copying', GROUP_COUNT);
      const { started_at, files } = await backup({ ...connection, folder, onCopied: () => progress.add(1) }).finally(() => progress.clear());
      const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
      if (isJson(command)) printJson({ folder, started_at, bytes });
      else print(`Saved the cluster to ${folder} (${(bytes / MB).toFixed(1)} MB), with every message acknowledged before ${started_at}.`);
    }));
}
