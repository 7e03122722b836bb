/** `fastpaca key`: generates a key and its entry for the keys file (src/access/keys.ts). */
import { createHash, randomBytes } from 'node:crypto';
import type { Command } from 'commander';
import { RIGHTS, type Right } from '../../../src/base/rights.ts';
import { contextsOption, futureTime, rightsOption } from '../access-options.ts';
import { isJson, tenantOf } from '../connection.ts';
import { CliError, ExitCode } from '../errors.ts';
import { addToKeysFile } from '../keys-file.ts';
import { note, print, printJson } from '../terminal.ts';

const NAME_BYTES_MAX = 128;
const HELP = `
Only write includes another right, append. Without --tenant and --contexts, admin makes an
operator. A key with --tenant '*' acts in the tenant that each call names. The right generate
allows the gateway and the policy summary, which spend the key of the upstream.

Example:
  KEY=$(fastpaca key backend --rights read,write --tenant acme --file keys.json)`;

interface Options {
  readonly rights: readonly Right[];
  readonly contexts?: readonly string[];
  readonly expires?: string;
  readonly file?: string;
}

export function key(program: Command): void {
  const command = program
    .command('key')
    .summary('generate a key')
    .description('Generate a key, and its entry for FASTPACA_KEYS_FILE. Needs no node.')
    .argument('<name>', 'its name in the audit trail')
    .addOption(rightsOption(RIGHTS).makeOptionMandatory())
    .addOption(contextsOption())
    .option('--expires <time>', 'such as 90d or 2030-01-31; default: never', futureTime)
    .option('--file <file>', 'add the entry to this keys file, and print only the key')
    .addHelpText('after', HELP)
    .action(async (name: string, { rights, contexts, expires, file }: Options) => {
      if (name === '' || Buffer.byteLength(name) > NAME_BYTES_MAX) {
        throw new CliError(ExitCode.usage, `the name must have 1 to ${NAME_BYTES_MAX} bytes`);
      }
      const secret = randomBytes(32).toString('hex');
      const entry = {
        name,
        key_sha256: createHash('sha256').update(secret).digest('hex'),
        tenant: tenantOf(command),
        contexts,
        rights,
        expires_at: expires,
      };
      if (file !== undefined) await addToKeysFile(file, entry);
      if (isJson(command)) return printJson({ key: secret, entry });
      if (file === undefined) {
        print(`Key, shown only now:\n  ${secret}`);
        return print(`Entry for FASTPACA_KEYS_FILE:\n  ${JSON.stringify(entry)}`);
      }
      print(secret);
      note(`the key is shown only now; ${file} has its hash, and every node needs that file`);
    });
}
