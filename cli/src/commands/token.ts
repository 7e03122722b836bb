/** `fastpaca token`: asks a node for a short-lived token with some of the key's rights. */
import { InvalidArgumentError, type Command } from 'commander';
import type { TokenRequest } from '../../../sdk/src/index.ts';
import { TOKEN_RIGHTS } from '../../../src/base/rights.ts';
import { parseDuration } from '../../../src/base/time.ts';
import { contextsOption, rightsOption } from '../access-options.ts';
import { authorize, printResult } from '../connection.ts';

const TTL_SECONDS_MAX = 86_400;
const HELP = `
Without --rights it can only read.

Example:
  fastpaca token --contexts 'user-17/*' --expires 1h --subject user-17`;

interface Options extends Pick<TokenRequest, 'contexts' | 'rights' | 'subject'> {
  readonly expires?: number;
}

export function token(program: Command): void {
  const command = program
    .command('token')
    .summary('get a short-lived token')
    .description("Get a token with some of the key's rights. It ends with the key at the latest.")
    .addOption(contextsOption().makeOptionMandatory())
    .addOption(rightsOption(TOKEN_RIGHTS))
    .option('--expires <duration>', 'up to 24h; default: 15m', ttlOf)
    .option('--subject <name>', 'the user who holds it, and is the author of its writes')
    .addHelpText('after', HELP)
    .action(async ({ contexts, rights = ['read'], expires, subject }: Options) => {
      const { client } = await authorize(command, { rights });
      const answer = await client.createToken({ contexts, rights, ttl_seconds: expires, subject });
      printResult(command, answer, answer.token);
    });
}

function ttlOf(text: string): number {
  const seconds = Math.round((parseDuration(text) ?? 0) / 1000);
  if (seconds > 0 && seconds <= TTL_SECONDS_MAX) return seconds;
  throw new InvalidArgumentError('Write it like 30s, 15m or 2h, up to 24h.');
}
