/** `fastpaca doctor`: finds conversations that providers refuse or models misread, and mends them. */
import type { Command } from 'commander';
import { coversContext } from '../../../src/base/rights.ts';
import { assertRights } from '../access.ts';
import type { Found } from '../broken-messages.ts';
import { authorize, isJson, type Session } from '../connection.ts';
import { CliError, ExitCode } from '../errors.ts';
import { inOrder } from '../in-order.ts';
import { eachContext } from '../listing.ts';
import { Progress } from '../progress.ts';
import { counted, note, print, printJson, style, table } from '../terminal.ts';

const PROBLEMS: Readonly<Record<Found['problem'], { readonly label: string; readonly remedy: string }>> = {
  empty: { label: 'empty message', remedy: 'removed' },
  duplicate: { label: 'repeats the message before it', remedy: 'removed' },
  orphan: { label: 'tool result without its call', remedy: 'result removed' },
  unanswered: { label: 'tool call without a result', remedy: 'call removed' },
};

export function doctor(program: Command): void {
  const command = program
    .command('doctor')
    .summary('find broken conversations, and mend them')
    .description('Find conversations that providers refuse or models misread, and mend them.')
    .argument('[id...]', 'conversations')
    .option('-a, --all', 'every conversation')
    .option('--fix', 'remove what is broken; the log keeps it for earlier versions')
    .addHelpText(
      'after',
      `
It finds:
  tool results without their call, and calls that the conversation went on without an answer to
  messages that repeat the one before within a minute, as after a retry; messages without content`,
    )
    .action(async (ids: readonly string[], { all, fix }: { readonly all?: true; readonly fix?: true }) => {
      if ((ids.length > 0) === (all === true)) throw new CliError(ExitCode.usage, 'name the conversations, or pass --all');
      const { client, access } = await authorize(command, { rights: ['read'], patient: true });
      if (fix === true) assertRights(access, ['write'], 'doctor --fix');
      for (const id of ids) if (!coversContext(access, id)) note(`${id} is skipped: the key does not cover it`);
      const checked = ids.length > 0 ? ids.filter((id) => coversContext(access, id)) : await allIds({ client, access });
      const progress = new Progress('Checking', checked.length);
      const { examine } = await import('../broken-messages.ts');
      const found: Found[] = [];
      for await (const problems of inOrder(checked, (id) => examine(client.context(id), fix === true))) {
        found.push(...problems);
        progress.add(1);
      }
      progress.clear();
      if (isJson(command)) found.forEach(printJson);
      else if (found.length === 0) print(`${counted(checked.length, 'conversation')} checked, no problems.`);
      else {
        print(
          table(
            [
              { title: 'ID', cell: ({ id }) => id, style: () => 'bold' },
              { title: 'MESSAGE', cell: ({ seq }) => `#${seq}`, align: 'right' },
              { title: 'PROBLEM', cell: ({ problem }) => PROBLEMS[problem].label, style: () => (fix === true ? 'green' : 'yellow') },
              ...(fix === true ? [{ title: 'MENDED', cell: ({ problem }: Found) => PROBLEMS[problem].remedy }] : []),
            ],
            found,
          ),
        );
        print(`\n${style('dim', `${counted(found.length, 'problem')} in ${counted(new Set(found.map(({ id }) => id)).size, 'conversation')} of ${checked.length}.${fix === true ? '' : ' --fix mends them.'}`)}`);
      }
      if (found.length > 0 && fix !== true) process.exitCode = ExitCode.refused;
    });
}

async function allIds(session: Session): Promise<readonly string[]> {
  const ids: string[] = [];
  for await (const { id } of eachContext(session, { status: 'active' })) ids.push(id);
  return ids;
}
