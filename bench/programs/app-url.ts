/** The URL of an application on one node: the disk of a long chat, and a call among many conversations. */
import { join, resolve } from 'node:path';
import { compareDisk } from '../app-url/disk.ts';
import { compareSizes } from '../app-url/sizes.ts';
import { flag, listOf, optional, PROFILE, someOf, whole } from '../flags.ts';
import { startModel } from '../gateway/model.ts';
import { refuse, startProgram, temporary } from '../program.ts';

const options = startProgram('app-url', {
  parts: someOf(['disk', 'cpu'], 'what is measured'),
  contexts: flag(listOf(whole), '20000,200000', 'stored conversations'),
  turns: flag(whole, '200', 'turns of the chat whose disk is measured'),
  calls: flag(whole, '3000', 'measured calls, each in a conversation that is not cached'),
  runs: flag(whole, '3', 'interleaved runs'),
  dir: optional(String, 'folder that keeps the filled data for the next time'),
  profile: PROFILE,
});
if (options.calls > Math.min(...options.contexts)) refuse('--calls must not exceed --contexts');

const dir = resolve(options.dir ?? temporary());
const scratch = temporary(join(dir, 'run'));
const model = await startModel();
const setup = {
  ...options,
  sizes: options.contexts,
  profileDirectory: options.profile ?? null,
  dir,
  scratch,
  env: { FASTPACA_UPSTREAM_URL: model.url },
};
if (options.parts.includes('disk')) console.log(`${await compareDisk(setup)}\n`);
if (options.parts.includes('cpu')) console.log(await compareSizes(setup));
model.close();
