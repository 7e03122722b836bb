/** Entry of `fastpaca`: puts the commands together and runs one. */
import { Command, CommanderError, type Argument } from 'commander';
import { PROGRAM_VERSION } from '../../src/base/constants.ts';
import { addCompletion } from './completion.ts';
import { addConnectionOptions, tenantOf } from './connection.ts';
import { CliError, ExitCode, failureOf } from './errors.ts';
import { warn } from './terminal.ts';
import { append } from './commands/append.ts';
import { archive } from './commands/archive.ts';
import { audit } from './commands/audit.ts';
import { backupCommand } from './commands/backup.ts';
import { changes } from './commands/changes.ts';
import { cluster } from './commands/cluster.ts';
import { compact } from './commands/compact.ts';
import { costs } from './commands/costs.ts';
import { doctor } from './commands/doctor.ts';
import { erase } from './commands/erase.ts';
import { eraseTenant } from './commands/erase-tenant.ts';
import { exportCommand } from './commands/export.ts';
import { importCommand } from './commands/import.ts';
import { key } from './commands/key.ts';
import { ls } from './commands/ls.ts';
import { restore } from './commands/restore.ts';
import { rm } from './commands/rm.ts';
import { search } from './commands/search.ts';
import { show } from './commands/show.ts';
import { start } from './commands/start.ts';
import { tail } from './commands/tail.ts';
import { tenants } from './commands/tenants.ts';
import { token } from './commands/token.ts';
import { undelete } from './commands/undelete.ts';
import { whoami } from './commands/whoami.ts';
import { why } from './commands/why.ts';
import { window } from './commands/window.ts';

/** As in the help. Each function adds the command of its file. */
const COMMANDS: Readonly<Record<string, readonly ((program: Command) => void)[]>> = {
  'Read conversations:': [ls, show, tail, changes, window, why, search, costs],
  'Change conversations:': [append, compact, rm, undelete, erase, doctor],
  'Move conversations:': [exportCommand, importCommand],
  'Keys and tenants:': [whoami, key, token, tenants, eraseTenant],
  'Operate:': [start, cluster, archive, backupCommand, restore, audit, addCompletion],
};

/** They refuse --tenant: a backup with it would seem to hold one tenant. */
const OF_ALL_TENANTS = ['start', 'cluster', 'archive', 'backup', 'audit', 'tenants'];

const EXAMPLES = `
Examples:
  fastpaca start                            run a store with its console
  fastpaca ls --metadata user_id=u-17       the newest conversations of a user
  fastpaca show support-17                  read one
  fastpaca window support-17 --explain      what the model sees, and why
  fastpaca why support-17 'B-20431'         whether the model knew a phrase
  fastpaca export --all -o chats.jsonl      save them all

Exit codes: 0 done, 1 refused, 2 invalid command, 3 no answer.`;

const program = new Command('fastpaca')
  .description('Conversations and cluster of a Fastpaca Context Store.')
  .version(PROGRAM_VERSION, '--version', 'print the version')
  .helpOption('-h, --help', 'explain a command')
  .helpCommand(false)
  .configureHelp({ showGlobalOptions: true, subcommandTerm: (command) => [command.name(), ...command.registeredArguments.map(argumentTerm)].join(' ') })
  .configureOutput({ outputError: (text, write) => write(text.replace(/^error: /, 'fastpaca: ')) })
  .exitOverride()
  .addHelpText('after', EXAMPLES);
addConnectionOptions(program);
program.hook('preSubcommand', (_program, command) => {
  if (tenantOf(program) === undefined || !OF_ALL_TENANTS.includes(command.name())) return;
  throw new CliError(ExitCode.usage, `${command.name()} is for the whole cluster: leave out --tenant. 'fastpaca export --all' saves one tenant, and 'fastpaca restore' brings one back from a backup.`);
});
for (const [heading, commands] of Object.entries(COMMANDS)) {
  program.commandsGroup(heading);
  for (const add of commands) add(program);
}

// The reader of a pipe may end first, as `head` does.
process.stdout.on('error', (error: NodeJS.ErrnoException) => process.exit(error.code === 'EPIPE' ? ExitCode.ok : ExitCode.refused));

try {
  await program.parseAsync();
} catch (error) {
  if (error instanceof CommanderError) {
    process.exitCode = error.exitCode === 0 ? ExitCode.ok : ExitCode.usage;
  } else {
    const failure = failureOf(error);
    if (failure === null) throw error;
    warn(failure.message);
    process.exitCode = failure.exitCode;
  }
}

function argumentTerm(argument: Argument): string {
  const name = `${argument.name()}${argument.variadic ? '...' : ''}`;
  return argument.required ? `<${name}>` : `[${name}]`;
}
