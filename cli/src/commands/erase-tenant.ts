/** `fastpaca erase-tenant`: purges all conversations of a tenant, and waits until no disk has them. */
import type { Command } from 'commander';
import { coversAll, forbidden } from '../access.ts';
import { authorize, isJson, tenantName, tenantOf, transportOf } from '../connection.ts';
import { printResult, statusOf } from '../erase-report.ts';
import { eraseAll } from '../erasure.ts';
import { CliError, ExitCode } from '../errors.ts';
import { listIds } from '../listing.ts';
import { counted, print, printJson } from '../terminal.ts';
import { confirmAll } from './erase.ts';

const HELP = `
Remove the keys with which the tenant writes first. Only a restore from a backup can use the ids again.
Run it again after an interruption: it continues.`;

export function eraseTenant(program: Command): void {
  const command = program
    .command('erase-tenant')
    .summary('erase all conversations of a tenant')
    .description('Erase all conversations of a tenant, and wait until they have left all disks.')
    .argument('<tenant>', 'its name', tenantName)
    .option('-y, --yes', 'do not ask')
    .addHelpText('after', HELP)
    .action(async (tenant: string) => {
      if ((tenantOf(command) ?? tenant) !== tenant) {
        throw new CliError(ExitCode.usage, `--tenant is not ${tenant}: leave it out`);
      }
      const session = await authorize(command, { rights: ['admin'], patient: true, tenant });
      if (!coversAll(session.access)) {
        throw forbidden(session.access, 'does not cover all conversations of the tenant');
      }
      const ids = session.access.rights.includes('read') ? await listIds(session, {}) : null;
      const count = ids?.length ?? null;
      const what = count === null ? 'all conversations' : counted(count, 'conversation');
      await confirmAll(command, ids ?? [], `Erase ${what} of the tenant ${tenant} for good?`);
      const transport = await transportOf(command, tenant);
      const call = { path: `/tenants/${encodeURIComponent(tenant)}` };
      const { warning } = await eraseAll(transport, call, count);
      const warnings = warning === null ? [] : [warning];
      const result = `Erased ${what} of the tenant ${tenant} from all replicas and the archive`;
      if (isJson(command)) printJson({ tenant, conversations: count, ...statusOf(warnings) });
      else if (count !== 0 || warning !== null) printResult(result, warnings);
      else print(`The tenant ${tenant} has no conversations. Check its name.`);
      if (warning !== null) process.exitCode = ExitCode.refused;
    });
}
