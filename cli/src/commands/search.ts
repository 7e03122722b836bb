/** `fastpaca search`: finds text in archived messages. */
import type { Command } from 'commander';
import { authorize, isJson } from '../connection.ts';
import { bestMatches } from '../listing.ts';
import { ago, print, printJson, table } from '../terminal.ts';
import { addMetadataOption, wholeNumber } from './ls.ts';

export function search(program: Command): void {
  const command = program
    .command('search')
    .summary('find text in all conversations')
    .description('Find text in all conversations. Needs the archive, see docs/archive.md.')
    .argument('<words...>', 'all must occur; put a phrase into double quotes within single ones')
    .option('-n, --limit <count>', 'how many', wholeNumber, 20);
  addMetadataOption(command).action(async (words: readonly string[], { metadata, limit }: { readonly metadata?: Readonly<Record<string, string>>; readonly limit: number }) => {
    const found = await bestMatches(await authorize(command, { rights: ['read'] }), words.join(' '), { metadata, limit });
    if (isJson(command)) return found.forEach(printJson);
    if (found.length === 0) return print('Nothing found. Messages are found some seconds after they are appended.');
    print(
      table(
        [
          { title: 'ID', cell: ({ context }) => context, style: () => 'bold' },
          { title: 'MESSAGE', cell: ({ seq }) => `#${seq}`, align: 'right' },
          { title: 'WRITTEN', cell: ({ inserted_at: time }) => ago(time) },
          { title: 'TEXT', cell: ({ snippet }) => snippet, isText: true },
        ],
        found,
      ),
    );
  });
}
