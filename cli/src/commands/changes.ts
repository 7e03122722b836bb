/** `fastpaca changes`: which conversations have changed, and with -f those that change later. */
import { InvalidArgumentError, type Command } from 'commander';
import { listQuery } from '../../../sdk/src/client/pages.ts';
import type { Change, ChangeBatch, ChangesOptions, Client } from '../../../sdk/src/index.ts';
import { authorize, isJson } from '../connection.ts';
import { scopeOf } from '../listing.ts';
import { noteOtherTenants } from '../other-tenants.ts';
import { userOption } from '../person.ts';
import { note, oneLine, print, style } from '../terminal.ts';
import { addAppOption, addMetadataOption, withApp, type Metadata } from './ls.ts';

/** The largest page of a node. */
const PAGE_MAX = 1000;
const STATUS_WORDS: Readonly<Record<Change['status'], string>> = {
  active: 'changed',
  tombstoned: 'deleted',
  purged: 'purged',
};

interface Options {
  readonly cursor?: string;
  readonly follow?: true;
  readonly user?: string;
  readonly prefix?: string;
  readonly app?: string;
  readonly metadata?: Metadata;
}

interface Page extends Omit<ChangeBatch, 'reset'> {
  readonly reset?: true;
  readonly delayed?: true;
}

export function changes(program: Command): void {
  const command = program
    .command('changes')
    .summary('list the conversations that change')
    .description(
      'List the conversations that have changed since a cursor, and print the next cursor. With --follow, go on with later changes; only --json then prints cursors.',
    )
    .option('--cursor <cursor>', 'of an earlier run; 0: all; none: from now on', cursorOf)
    .option('-f, --follow', 'go on until Ctrl-C')
    .addOption(userOption())
    .option('--prefix <text>', 'only ids that begin with it');
  addMetadataOption(addAppOption(command)).action((options: Options) => run(command, options));
}

async function run(command: Command, options: Options): Promise<void> {
  const { follow = false, user, prefix } = options;
  const metadata = withApp(options.metadata, options.app);
  const session = await authorize(command, { rights: ['read'], patient: follow });
  scopeOf(session.access, prefix);
  await noteOtherTenants(session);
  const query = { cursor: options.cursor, prefix, metadata, ...(user !== undefined && { user }) };
  const batches = follow ? session.client.changes(query) : pages(session.client, query);
  const show = isJson(command) ? printFrames : printLines;
  let cursor = '';
  for await (const batch of batches) {
    show(batch);
    cursor = batch.cursor;
  }
  if (!isJson(command)) note(`for later changes, pass --cursor ${cursor}`);
}

/** Refuses an empty cursor: an unset shell variable must not skip changes. */
function cursorOf(text: string): string {
  if (text === '') throw new InvalidArgumentError('It is empty. Pass 0 to begin with everything.');
  return text;
}

/** Until the reader has caught up. */
async function* pages(
  client: Client,
  { cursor, ...filters }: Omit<ChangesOptions, 'signal'>,
): AsyncGenerator<ChangeBatch, void> {
  const query = { ...listQuery(filters), limit: PAGE_MAX };
  let page: Page | undefined;
  do {
    page = await client.request<Page>({
      path: '/changes',
      query: { ...query, cursor: page?.cursor ?? cursor },
    });
    yield { ...page, reset: page.reset === true };
  } while (page.has_more);
  if (page.delayed)
    note('some Raft groups cannot be read now; the cursor keeps their changes for the next run');
}

/** Prints the frames of the API's stream. The cursor comes last, so a script can save it safely. */
function printFrames(batch: ChangeBatch): void {
  const frames = [
    ...(batch.reset ? [{ type: 'reset' }] : []),
    ...batch.changes.map((change) => ({ type: 'changed', ...change })),
    { type: 'cursor', cursor: batch.cursor, has_more: batch.has_more },
  ];
  print(frames.map((frame) => JSON.stringify(frame)).join('\n'));
}

function printLines(batch: ChangeBatch): void {
  if (batch.reset)
    note('the cursor is too old, or of another cluster or key, so all conversations follow');
  for (const { id, status, version, left } of batch.changes) {
    const said = left && status !== 'purged' ? 'left' : STATUS_WORDS[status];
    const word = said.padEnd(STATUS_WORDS.active.length);
    print(`${word}  ${style('bold', oneLine(id))}  ${style('dim', `version ${version}`)}`);
  }
}
