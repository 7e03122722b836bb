/** `fastpaca whoami`: shows the key's name, tenant and rights. */
import type { Command } from 'commander';
import type { Access } from '../access.ts';
import { authorize, isJson } from '../connection.ts';
import { oneLine, print, printJson, style } from '../terminal.ts';

const KINDS: Readonly<Record<Access['via'], string>> = {
  key: 'key',
  jwt: 'JWT',
  token: 'token',
  open: 'anyone: the node asks for no key',
};

export function whoami(program: Command): void {
  const command = program
    .command('whoami')
    .summary('show what the key may do')
    .description('Show the name, tenant and rights of the key.')
    .action(async () => {
      const { access } = await authorize(command);
      if (isJson(command)) return printJson(access);
      const facts = {
        Caller: `${KINDS[access.via]} ${access.name ?? ''}${access.operator ? ' (operator)' : ''}`,
        Tenant: access.tenant ?? 'none',
        Rights: access.rights.join(', ') || 'none',
        Contexts: access.contexts.join(', '),
        Expires: access.expires_at ?? 'never',
        Limits: Object.entries(access.limits)
          .map(([name, limit]) => `${name}=${limit}`)
          .join(', '),
      };
      for (const [name, value] of Object.entries(facts)) {
        if (value !== '') print(`${style('dim', name.padEnd(10))}${oneLine(value)}`);
      }
    });
}
