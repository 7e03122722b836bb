/** `fastpaca tail`: the newest messages, and with -f those that follow. */
import type { Command } from 'commander';
import { isCheckpointRow } from '../../../src/messages/roles.ts';
import { connect, isJson } from '../connection.ts';
import { print, printJson } from '../terminal.ts';
import { newestMessages } from '../threads.ts';
import { wholeNumber } from './ls.ts';

export function tail(program: Command): void {
  const command = program
    .command('tail')
    .summary('print the newest messages, and follow others')
    .description('Print the newest messages. With --follow, go on with those that come, and with answers while they are written.')
    .argument('<id>', 'conversation')
    .option('-f, --follow', 'go on until Ctrl-C')
    .option('-n, --limit <count>', 'how many messages', wholeNumber, 10)
    .action(async (id: string, { follow, limit }: { readonly follow?: true; readonly limit: number }) => {
      const context = (await connect(command)).context(id);
      const { version } = await context.info();
      const messages = await newestMessages(context, limit);
      const [{ renderTurns, Transcript }, { LiveView }] = await Promise.all([import('../transcript.ts'), import('../live-view.ts')]);
      const transcript = new Transcript();
      if (isJson(command)) messages.forEach(printJson);
      else {
        const turns = messages.map((message) => transcript.add(message));
        if (turns.length > 0) print(renderTurns(turns, { isPartial: true }));
        else if (follow !== true && limit > 0) print('The conversation has no messages.');
      }
      if (follow !== true) return;
      const viewer = new LiveView(transcript);
      const lastSeq = messages.at(-1)?.seq ?? 0;
      for await (const frame of context.stream({ cursor: version, drafts: true })) {
        // Came between the two calls above.
        if (frame.type === 'message' && frame.seq <= lastSeq) continue;
        if ((frame.type === 'message' || frame.type === 'message_replaced') && isCheckpointRow(frame.message)) continue;
        if (isJson(command)) printJson(frame);
        else viewer.show(frame);
      }
    });
}
