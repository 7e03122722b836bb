/** `fastpaca erase`: purges the conversations of one user, and waits until no disk has them. */
import { InvalidArgumentError, type Command } from 'commander';
import { parseDuration } from '../../../src/base/time.ts';
import { coversAll, forbidden } from '../access.ts';
import { authorize, isJson, type Session } from '../connection.ts';
import { eraseAll } from '../erasure.ts';
import { CliError, ExitCode } from '../errors.ts';
import { eachContext, scopeOf } from '../listing.ts';
import { noteOtherTenants } from '../other-tenants.ts';
import { counted, note, oneLine, print, printJson } from '../terminal.ts';
import { metadataField, type Metadata } from './ls.ts';
import { assertConfirmed } from './rm.ts';

const HELP = `
Deleted conversations are erased too. Only a restore from a backup can use their ids again.
Run it again after an interruption: it continues.

Examples:
  fastpaca erase --metadata user_id=u-17
  fastpaca erase --prefix u-17/ --tenant acme --yes
  fastpaca erase --idle 90d --metadata app=support`;

const IDS_SHOWN = 10;

export interface Filters {
  readonly metadata?: Metadata;
  readonly prefix?: string | undefined;
  readonly yes?: true;
}

interface EraseFilters extends Filters {
  /** The time since which a conversation has had no write. */
  readonly idle?: string | undefined;
}

export function erase(program: Command): void {
  const command = addFilters(program.command('erase'))
    .option('--idle <duration>', 'those without a write for so long, such as 90d', timeAgo)
    .summary('erase the conversations of a user')
    .description('Erase all conversations that match, and wait until they have left all disks.')
    .addHelpText('after', HELP)
    .action((options: EraseFilters) => run(command, options));
}

/** `undelete` and `restore` share them, so that the line of a mistake can be used again. */
export function addFilters(command: Command): Command {
  return command
    .option('-m, --metadata <key=value>', 'those with this field; all must match', addField)
    .option('--prefix <text>', 'those whose id begins with it', onePrefix)
    .option('-y, --yes', 'do not ask');
}

/** Shows the first matches and asks, unless the command has --yes. Throws CliError. */
export async function confirmAll(command: Command, ids: string[], question: string): Promise<void> {
  if (command.opts<Filters>().yes === true) return;
  const more = ids.length > IDS_SHOWN ? ', …' : '';
  if (ids.length > 0) note(`matching: ${ids.toSorted().slice(0, IDS_SHOWN).join(', ')}${more}`);
  await assertConfirmed(command, question);
}

async function run(command: Command, { metadata = {}, prefix, idle }: EraseFilters): Promise<void> {
  const fields = Object.entries(metadata);
  if ([prefix, idle, ...fields].every((filter) => filter === undefined)) {
    throw new CliError(
      ExitCode.usage,
      'pass --metadata or --prefix, or --idle; rm --purge erases by id',
    );
  }
  const session = await authorize(command, { rights: ['write'], patient: true });
  const { client, access } = session;
  const prefixes = prefixesOf(session, prefix);
  let ids = await idsOf(session, { metadata, prefix, idle });
  const which = describe({ metadata, prefix, idle }, access.tenant);
  const what = ids === null ? 'all conversations' : counted(ids.length, 'conversation');
  await noteOtherTenants(session);
  await confirmAll(command, ids ?? [], `Erase ${what}${which} for good?`);
  const filters = Object.fromEntries(fields.map(([key, value]) => [`metadata.${key}`, value]));
  let purged = 0;
  let hasWaited = false;
  for (const each of prefixes) {
    const query = { ...filters, prefix: each || undefined, updated_before: idle, purge: true };
    const expected = ids?.filter((id) => id.startsWith(each)).length ?? null;
    const erased = await eraseAll(client, { path: '/contexts', query }, expected);
    purged += erased.purged;
    hasWaited ||= erased.hasWaited;
  }
  if (idle !== undefined) ids = await withoutSpared(session, ids, { prefix, purged });
  // A lost answer takes its number with it.
  const count = Math.max(purged, ids?.length ?? 0);
  if (count === 0 && !hasWaited) {
    const hints = { hasFields: fields.length > 0, which };
    for (const hint of hintsForNoMatch(hints)) note(hint);
  }
  if (isJson(command)) return printJson({ conversations: count, ids, status: 'done' });
  if (count > 0) for (const id of ids ?? []) print(oneLine(id));
  print(outcomeText(count, { which, hasWaited }));
}

/** A write may have saved some of the conversations that were idle. */
async function withoutSpared(
  session: Session,
  ids: string[] | null,
  { prefix, purged }: { prefix: string | undefined; purged: number },
): Promise<string[] | null> {
  if (ids === null || purged >= ids.length) return ids;
  const kept = new Set(await idsOf(session, { prefix }));
  return ids.filter((id) => !kept.has(id));
}

function outcomeText(
  count: number,
  { which, hasWaited }: { which: string; hasWaited: boolean },
): string {
  if (count > 0)
    return `Erased ${counted(count, 'conversation')}${which} from all replicas and the archive.`;
  if (hasWaited) return `An earlier erasure is now complete, and no conversation${which} is left.`;
  return `There are no conversations${which}.`;
}

/** The prefixes of the key that the erasure covers. A node takes one in a call. */
function prefixesOf({ access }: Session, asked: string | undefined): readonly string[] {
  const { prefixes, ids } = scopeOf(access, asked);
  if (ids.length > 0) {
    throw forbidden(access, 'has single ids, which erase cannot cover: pass one of its prefixes');
  }
  if (!coversAll(access)) note(`the key covers only ${access.contexts.join(', ')}`);
  return prefixes;
}

/** null if the key may not list them. */
export async function idsOf(
  session: Session,
  { idle, ...query }: EraseFilters,
): Promise<string[] | null> {
  if (!session.access.rights.includes('read')) return null;
  const ids: string[] = [];
  const order = idle === undefined ? {} : ({ order: 'updated_at', direction: 'asc' } as const);
  for await (const { id, updated_at } of eachContext(session, { ...query, ...order })) {
    if (idle === undefined || Date.parse(updated_at) < Date.parse(idle)) ids.push(id);
    // Ids are sorted within each prefix, not across prefixes.
    else if (coversAll(session.access)) break;
  }
  return ids;
}

/** Such as ` with user_id=u-17 in the tenant acme`. */
export function describe(
  { metadata = {}, prefix, idle }: EraseFilters,
  tenant: string | null,
): string {
  const filters = Object.entries(metadata).map(([key, value]) => `${key}=${value}`);
  if (prefix) filters.push(`the prefix ${prefix}`);
  if (idle) filters.push(`no write since ${idle}`);
  const place = tenant ? ` in the tenant ${tenant}` : '';
  return filters.length === 0 ? place : ` with ${filters.join(' and ')}${place}`;
}

/** An empty value, as of an unset variable, names no user. A second one would replace the first. */
function addField(text: string, before: Metadata = {}): Metadata {
  const [key, value] = metadataField(text);
  if (value === '') throw new InvalidArgumentError('The value is empty.');
  if (Object.hasOwn(before, key)) {
    throw new InvalidArgumentError(`${key} is given twice. Run the command once for each value.`);
  }
  return { ...before, [key]: value };
}

function onePrefix(text: string, before: string | undefined): string {
  if (text === '') throw new InvalidArgumentError('It is empty.');
  if (before === undefined) return text;
  throw new InvalidArgumentError('It is given twice. Run the command once for each prefix.');
}

function timeAgo(text: string, before: string | undefined): string {
  if (before !== undefined) throw new InvalidArgumentError('It is given twice.');
  const ms = parseDuration(text);
  if (!ms) throw new InvalidArgumentError('Pass a duration above 0, such as 90d or 12h.');
  // Elsewhere m means minutes. Taken for months, it would erase nearly everything.
  if (text.endsWith('m')) throw new InvalidArgumentError('Write minutes as min, months in days.');
  return new Date(Math.max(0, Date.now() - ms)).toISOString();
}

function hintsForNoMatch(asked: { hasFields: boolean; which: string }) {
  const hints: string[] = [];
  if (asked.hasFields)
    hints.push("--metadata reads a conversation's own metadata, not that of its messages");
  if (asked.which.includes('*'))
    hints.push('a * in a filter is an ordinary character: leave it out of a prefix');
  return hints;
}
