/** `fastpaca rm`: deletes or erases conversations. */
import type { Command } from 'commander';
import { authorize, printResult } from '../connection.ts';
import { CliError, ExitCode } from '../errors.ts';
import { confirm, counted } from '../terminal.ts';

export function rm(program: Command): void {
  const command = program
    .command('rm')
    .summary('delete conversations')
    .description("Delete conversations: they can still be read, but not changed. 'fastpaca undelete' takes it back.")
    .argument('<id...>', 'conversations')
    .option('--purge', 'erase them from all disks instead; only a backup brings them back')
    .option('--family', "with --purge: also the other conversations of the same chat at the gateway, such as its forks")
    .option('-y, --yes', 'do not ask')
    .action(async (ids: readonly string[], { purge = false, family, yes }: { readonly purge?: boolean; readonly family?: true; readonly yes?: true }) => {
      if (family && !purge) throw new CliError(ExitCode.usage, '--family needs --purge');
      const { client, access } = await authorize(command, { rights: ['write'], ids });
      // Names a missing one before anything is deleted.
      const infos = access.rights.includes('read') ? await Promise.all(ids.map((id) => client.context(id).info())) : null;
      if (yes !== true) {
        const size = infos === null ? '' : ` with ${counted(infos.reduce((sum, { message_count: count }) => sum + count, 0), 'message')}`;
        const place = access.tenant === null ? '' : ` of the tenant ${access.tenant}`;
        await assertConfirmed(command, `${purge ? 'Erase' : 'Delete'} ${ids.length === 1 ? ids[0] : counted(ids.length, 'conversation')}${place}${size}${family ? `, and ${ids.length === 1 ? 'its family' : 'their families'},` : ''}${purge ? ' for good' : ''}?`);
      }
      for (const id of ids) {
        const { status } = await client.deleteContext(id, { purge, family });
        printResult(command, { id, status }, purge ? `${id} is erased${family ? ' with its family' : ''}: it cannot be read, and its content leaves all disks soon, once every node is up.` : `${id} is deleted. 'fastpaca undelete' takes that back; rm --purge would also erase its content.`);
      }
    });
}

/** Throws CliError unless the person at the terminal agrees. */
export async function assertConfirmed(command: Command, question: string): Promise<void> {
  const isSure = await confirm(question);
  if (isSure === null) throw new CliError(ExitCode.usage, `without a terminal, ${command.name()} needs --yes`);
  if (!isSure) throw new CliError(ExitCode.refused, 'nothing was changed');
}
