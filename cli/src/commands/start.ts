/** `fastpaca start`: runs a node in the current folder. */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { Command } from 'commander';
import { CliError, ExitCode } from '../errors.ts';

/** In a checkout and in a container, beside the command line. */
const SERVER = new URL('../../../src/main.ts', import.meta.url);

export function start(program: Command): void {
  program
    .command('start')
    .summary('run a node in this folder')
    .description('Run a node until Ctrl-C, with the settings of the environment and of .env in this folder.')
    .option('--check', 'only report what would prevent the start')
    .addHelpText('after', '\ndocs/configuration.md lists the settings.')
    .action(async ({ check }: { readonly check?: true }) => {
      refuseClientOptions(program);
      if (!existsSync(SERVER)) {
        throw new CliError(
          ExitCode.usage,
          "start needs the server, which this package lacks: run 'npm ci' and 'npm start' in a checkout of the Context Store",
        );
      }
      // In this process, so that signals and the exit code are those of the node.
      process.argv = [process.execPath, fileURLToPath(SERVER), '--dotenv', ...(check ? ['--check'] : [])];
      await import(SERVER.href);
    });
}

/** A node that ignored --api-key would serve everybody. */
function refuseClientOptions(program: Command): void {
  for (const option of program.options) {
    if (option.envVar === undefined || program.getOptionValueSource(option.attributeName()) !== 'cli') continue;
    const variable = option.long === '--url' ? 'FASTPACA_HOST and PORT' : option.envVar;
    throw new CliError(ExitCode.usage, `start does not take ${option.long}: set ${variable} in .env or in the environment`);
  }
}
