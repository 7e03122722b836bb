/** `fastpaca undelete`: takes back `fastpaca rm`. */
import type { Command } from 'commander';
import { inTurns } from '../../../src/base/in-turns.ts';
import { sinceOf } from '../cluster-events.ts';
import { authorize, isJson, printResult, tenantOf, type Session } from '../connection.ts';
import { CliError, ExitCode, failureOf } from '../errors.ts';
import { eachContext } from '../listing.ts';
import { noteOtherTenants } from '../other-tenants.ts';
import { counted, note, oneLine, print } from '../terminal.ts';
import { FastpacaError } from '../../../sdk/src/index.ts';
import { addFilters, confirmAll, describe, type Filters } from './erase.ts';

const CALLS_AT_ONCE = 8;

type Options = Filters & { readonly since?: string };

export function undelete(program: Command): void {
  const command = addFilters(program.command('undelete'))
    .summary('make deleted conversations active again')
    .description('Make deleted conversations active again: those named, or all that match.')
    .argument('[id...]', "conversations; 'fastpaca ls --deleted' lists them")
    .option(
      '--since <time>',
      'those deleted since, such as 2h, or 2026-01-05T09:05 in local time',
      sinceOf,
    )
    .action((ids: readonly string[], options: Options) => run(command, ids, options));
}

async function run(command: Command, named: readonly string[], options: Options): Promise<void> {
  const { user, metadata, prefix, since = '' } = options;
  const hasFilter = Boolean(user ?? metadata ?? prefix ?? since);
  if (named.length > 0 && !hasFilter) {
    return undeleteAll(command, await authorize(command, { rights: ['write'], ids: named }), named);
  }
  if (named.length > 0 || (!hasFilter && tenantOf(command) === undefined)) {
    throw new CliError(ExitCode.usage, 'pass ids or filters such as --since, but not both');
  }
  const session = await authorize(command, { rights: ['read', 'write'], patient: true });
  const ids: string[] = [];
  let older = 0;
  for await (const entry of eachContext(session, {
    user,
    metadata,
    prefix,
    status: 'tombstoned',
  })) {
    // Nothing changes a deleted conversation, so this is the time of its deletion.
    if (entry.updated_at >= since) ids.push(entry.id);
    else older++;
  }
  if (older > 0) note(`skipping ${counted(older, 'conversation')} deleted before ${since}`);
  await noteOtherTenants(session);
  const which = describe(options, session.access.tenant) + (since && ` since ${since}`);
  if (ids.length === 0) {
    const remedy = "'fastpaca restore' brings erased ones back from a backup";
    throw new CliError(ExitCode.refused, `there is no deleted conversation${which}. ${remedy}`);
  }
  await confirmAll(command, ids, `Undelete ${counted(ids.length, 'conversation')}${which}?`);
  await undeleteAll(command, session, ids);
  if (!isJson(command)) print(`Undeleted ${counted(ids.length, 'conversation')}${which}.`);
}

async function undeleteAll(command: Command, { client }: Session, ids: readonly string[]) {
  let failed = 0;
  // Ids of the command line are answered in their order.
  await inTurns(ids, command.args.length > 0 ? 1 : CALLS_AT_ONCE, async (id) => {
    try {
      const info = await client.undeleteContext(id);
      // Without the right `read`, the answer has no count.
      const size =
        'message_count' in info ? `, with ${counted(info.message_count, 'message')}` : '';
      printResult(command, info, `${oneLine(id)} is active${size}.`);
    } catch (error) {
      // One that is gone must not hold up the others.
      const isGone = error instanceof FastpacaError && [404, 409].includes(error.status);
      if (!isGone || ids.length === 1) throw error;
      note(failureOf(error)?.message ?? '');
      failed++;
    }
  });
  if (failed === 0) return;
  throw new CliError(ExitCode.refused, `${failed} of ${ids.length} could not be undeleted`);
}
