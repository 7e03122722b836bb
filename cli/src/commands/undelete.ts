/** `fastpaca undelete`: takes back `fastpaca rm`. */
import type { Command } from 'commander';
import { authorize, isJson } from '../connection.ts';
import { CliError, ExitCode, failureOf } from '../errors.ts';
import { counted, note, print, printJson } from '../terminal.ts';
import { FastpacaError } from '../../../sdk/src/index.ts';

export function undelete(program: Command): void {
  const command = program
    .command('undelete')
    .summary('make deleted conversations active again')
    .description("Make deleted conversations active again. 'fastpaca ls --deleted' lists them.")
    .argument('<id...>', 'conversations')
    .action(async (ids: readonly string[]) => {
      const { client } = await authorize(command, { rights: ['write'], ids });
      let failed = 0;
      for (const id of ids) {
        try {
          const info = await client.undeleteContext(id);
          if (isJson(command)) printJson(info);
          else print(`${id} is active, with ${counted(info.message_count, 'message')}.`);
        } catch (error) {
          // One that is gone must not hold up the others.
          const isGone = error instanceof FastpacaError && [404, 409].includes(error.status);
          if (!isGone || ids.length === 1) throw error;
          note(failureOf(error)?.message ?? '');
          failed++;
        }
      }
      if (failed === 0) return;
      throw new CliError(ExitCode.refused, `${failed} of ${ids.length} could not be undeleted`);
    });
}
