/** `fastpaca restore`: puts conversations of a backup into a running cluster, or fills the data directory of a node from it. */
import { resolve } from 'node:path';
import { InvalidArgumentError, Option, type Command } from 'commander';
import { checkContextId } from '../../../src/base/context-id.ts';
import { messageOf } from '../../../src/base/errors.ts';
import { clientOf, isJson, RETRIES, tenantOf } from '../connection.ts';
import { CliError, ExitCode } from '../errors.ts';
import { localPath } from '../local-path.ts';
import type { Selection, ServerCode } from '../restore/saved-contexts.ts';
import { loadEntry, runServer } from '../server.ts';
import { addFilters, confirmAll, type Filters } from './erase.ts';

interface Options extends Filters {
  readonly dataDir?: string;
  readonly trial?: boolean;
  readonly context?: readonly string[];
  readonly as?: string;
}

export function restore(program: Command): void {
  const command = addFilters(program.command('restore'))
    .summary('bring back conversations, or a whole cluster, from a backup')
    .description(
      'With --context, --user, --metadata, --prefix or --tenant: put these conversations of a backup into the running cluster at --url. Existing ones stay as they are.\n\n' +
        'Without them: fill the empty data directory of a node (FASTPACA_RAFT_DATA_DIR) from a backup. The node then starts as the first of a new cluster.',
    )
    .argument('<folder>', 'of fastpaca backup', localPath('the folder'))
    .addOption(new Option('--context <id...>', 'these conversations').argParser((id: string, ids: readonly string[] = []) => [...ids, validId(id)]).conflicts(['user', 'metadata', 'prefix']))
    .option('--as <id>', 'new id for one --context', validId)
    .option('--trial', 'only try the backup in a temporary folder, and read every message back')
    .option('--data-dir <folder>', 'instead of FASTPACA_RAFT_DATA_DIR')
    .addHelpText('after', '\ndocs/undo.md and docs/backup.md explain the steps.')
    .action((folder: string, options: Options) => {
      const selection = selectionOf(options, tenantOf(command));
      if (selection !== null) return restoreContexts(command, { path: resolve(folder), selection, newId: options.as });
      const hasTarget = options.trial === true || (options.dataDir ?? process.env['FASTPACA_RAFT_DATA_DIR']) !== undefined;
      if (!hasTarget && command.getOptionValueSourceWithGlobals('url') === 'cli') throw new CliError(ExitCode.usage, '--url needs --context, --user, --metadata, --prefix or --tenant. To restore a whole cluster into a data directory, leave it out');
      const settings = options.dataDir === undefined ? [] : [`--data-dir=${options.dataDir}`];
      return runServer('node', ['--restore', resolve(folder), ...settings, ...(options.trial === true ? ['--trial'] : [])]);
    });
}

/** Argument parser. An unset shell variable must not select all conversations. */
function validId(text: string): string {
  try {
    return checkContextId(text);
  } catch (error) {
    throw new InvalidArgumentError(messageOf(error));
  }
}

/** null: the whole cluster. */
function selectionOf({ context, user, metadata, prefix, as, dataDir, trial }: Options, tenant: string | undefined): Selection | null {
  const ids = context === undefined ? null : new Set(context);
  if (as !== undefined && ids?.size !== 1) throw new CliError(ExitCode.usage, '--as needs exactly one --context');
  if (ids === null && user === undefined && metadata === undefined && prefix === undefined && tenant === undefined) return null;
  if (tenant === '*') throw new CliError(ExitCode.usage, 'restore takes one tenant at a time: give its name in --tenant');
  if (dataDir !== undefined || trial === true) throw new CliError(ExitCode.usage, `${trial === true ? '--trial' : '--data-dir'} is for a whole cluster: leave it out, or --context, --user, --metadata, --prefix and --tenant`);
  return { tenant: tenant ?? '', ids, user, prefix: prefix ?? '', metadata: metadata ?? {} };
}

async function restoreContexts(command: Command, { path, ...wanted }: { readonly path: string; readonly selection: Selection; readonly newId: string | undefined }): Promise<void> {
  const server = await loadEntry<ServerCode>('backup');
  // It loads the state machine, which would slow down the start of every command.
  const { ContextsRestore } = await import('../restore/restore-contexts.ts');
  const folder = await server.BackupFolder.open(path);
  const client = await clientOf(command);
  const { formats } = await client.request<{ formats: { command: number } | null }>({ path: '/cluster', retries: RETRIES });
  // Rows are copied as they are, so every node must read the backup's format.
  if (formats !== null && formats.command < folder.manifest.formats.command) throw new CliError(ExitCode.refused, 'a restore into a running cluster needs a newer version on every node: finish the upgrade first');
  // Scripts of earlier releases pass --prefix and --tenant without --yes.
  const { user, metadata } = command.opts<Options>();
  const asks = (user ?? metadata) !== undefined || (process.stdin.isTTY && process.stderr.isTTY);
  await new ContextsRestore({ client, folder, server, ...wanted, confirm: async (ids, question) => (asks ? confirmAll(command, ids, question) : undefined), isJson: isJson(command) }).run();
}
