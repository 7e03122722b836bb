/** `fastpaca ls`: finds conversations. */
import { InvalidArgumentError, Option, type Command } from 'commander';
import type { ContextEntry } from '../../../sdk/src/index.ts';
import { isCheckpointRow } from '../../../src/messages/roles.ts';
import { authorize, isJson } from '../connection.ts';
import { CliError, ExitCode } from '../errors.ts';
import { firstContexts } from '../listing.ts';
import { noteOtherTenants } from '../other-tenants.ts';
import { userOption } from '../person.ts';
import { ago, print, printJson, style, table } from '../terminal.ts';

export type Metadata = Readonly<Record<string, string>>;

/** For `--metadata KEY=VALUE`, which may be given several times. */
export function addMetadataOption(command: Command): Command {
  return command.option('-m, --metadata <key=value>', 'only those with this field; all of several must match', (text, before: Metadata = {}) => {
    const [key, value] = metadataField(text);
    return { ...before, [key]: value };
  });
}

/** For `--app NAME`. `withApp` makes it a field of the metadata. */
export function addAppOption(command: Command): Command {
  return command.option('--app <name>', 'only those of this application, from the URL /v1/apps/NAME');
}

/** Throws CliError if `--metadata` names another application. */
export function withApp(metadata: Metadata | undefined, app: string | undefined): Metadata | undefined {
  if (app === undefined) return metadata;
  if ((metadata?.['app'] ?? app) !== app) throw new CliError(ExitCode.usage, '--app and --metadata name different applications: pass one of them');
  return { ...metadata, app };
}

export function metadataField(text: string): [key: string, value: string] {
  const at = text.indexOf('=');
  if (at < 1) throw new InvalidArgumentError('Write it as KEY=VALUE, such as user_id=u-17.');
  return [text.slice(0, at), text.slice(at + 1)];
}

/** Parser of options that take a number. */
export function wholeNumber(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError('It must be a whole number.');
  return Number(text);
}

interface Options {
  readonly metadata?: Metadata;
  readonly app?: string;
  readonly user?: string;
  readonly prefix?: string;
  readonly order: 'id' | 'created_at' | 'updated_at' | 'last_message_at';
  readonly reverse?: boolean;
  readonly deleted?: true;
  readonly limit: number;
}

export function ls(program: Command): void {
  const command = program
    .command('ls')
    .summary('list conversations')
    .description('List conversations. Those that changed last come first.')
    .addOption(userOption())
    .option('--prefix <text>', 'only ids that begin with it')
    .addOption(new Option('--order <field>', 'what to sort by').choices(['updated_at', 'last_message_at', 'created_at', 'id']).default('updated_at'))
    .option('--deleted', 'deleted ones instead')
    .option('-r, --reverse', 'the other direction')
    .option('-n, --limit <count>', 'how many', wholeNumber, 30);
  addMetadataOption(addAppOption(command)).action(async ({ metadata: fields, app, user, prefix, order, reverse = false, deleted, limit }: Options) => {
    const metadata = withApp(fields, app);
    const session = await authorize(command, { rights: ['read'] });
    const direction = (order === 'id') === reverse ? 'desc' : 'asc';
    // One more shows whether there are others.
    const found = await firstContexts(session, { user, metadata, prefix, order, direction, status: deleted === true ? 'tombstoned' : 'active', limit: limit + 1, include: 'last_message' });
    const { lineOf, Transcript } = await import('../transcript.ts');
    await noteOtherTenants(session);
    const shown = found.slice(0, limit);
    if (isJson(command)) return shown.forEach(printJson);
    if (found.length === 0) return print(user === undefined && metadata === undefined && prefix === undefined && deleted === undefined ? "There are no conversations yet. 'fastpaca append ID TEXT --create' begins one." : 'No conversation matches.');
    print(
      table(
        [
          { title: 'ID', cell: ({ id }) => id, style: () => 'bold' },
          ...(user === undefined ? [] : [{ title: 'SHARE', cell: ({ share = 'whole' }: ContextEntry) => share }]),
          { title: 'MESSAGES', cell: ({ message_count: count }) => count.toLocaleString('en'), align: 'right' },
          { title: 'TOKENS', cell: ({ used_tokens: tokens }) => tokens.toLocaleString('en'), align: 'right' },
          { title: order === 'last_message_at' ? 'WRITTEN' : 'CHANGED', cell: (entry) => ago(entry.last_message_at ?? entry.updated_at) },
          { title: 'LAST MESSAGE', cell: ({ last_message: last }) => (last == null ? '' : isCheckpointRow(last) ? 'LangGraph thread' : lineOf(new Transcript().add(last))), isText: true },
        ],
        shown,
      ),
    );
    if (found.length > limit) print(`\n${style('dim', 'There are more: pass --limit or a filter.')}`);
  });
}
