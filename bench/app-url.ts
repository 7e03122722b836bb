/** The URL of an application on one node: the disk of a long chat, and a call among many conversations. */
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { compareDisk } from './app-url/disk.ts';
import { compareSizes } from './app-url/sizes.ts';
import { startModel } from './gateway/model.ts';
import { named, startProgram, whole, wholes } from './program.ts';

const USAGE = `usage: npm run bench -- app-url [OPTIONS]

  --parts disk,cpu          what is measured
  --turns 200               of the chat whose disk is measured
  --contexts 20000,200000   stored conversations
  --calls 3000              measured calls, each in a conversation that is not cached
  --runs 3
  --dir DIR                 keeps the filled data for the next time
  --profile DIR             writes CPU profiles of the nodes`;

const options = startProgram(USAGE, (args) => {
  const { values } = parseArgs({
    args,
    options: {
      parts: { type: 'string', default: 'disk,cpu' },
      turns: { type: 'string', default: '200' },
      contexts: { type: 'string', default: '20000,200000' },
      calls: { type: 'string', default: '3000' },
      runs: { type: 'string', default: '3' },
      dir: { type: 'string' },
      profile: { type: 'string' },
    },
  });
  const calls = whole('calls', values.calls);
  return {
    parts: named('parts', values.parts, [{ name: 'disk' }, { name: 'cpu' }]).map(
      ({ name }) => name,
    ),
    turns: whole('turns', values.turns),
    sizes: wholes('contexts', values.contexts, calls),
    calls,
    runs: whole('runs', values.runs),
    dir: values.dir,
    profileDirectory: values.profile ?? null,
  };
});

const dir = resolve(options.dir ?? fs.mkdtempSync(join(tmpdir(), 'fastpaca-bench-')));
const scratch = join(dir, 'run');
process.on('exit', () => {
  const temporary = options.dir === undefined ? dir : scratch;
  fs.rmSync(temporary, { recursive: true, force: true, maxRetries: 10 });
});
const model = await startModel();
const setup = { ...options, dir, scratch, env: { FASTPACA_UPSTREAM_URL: model.url } };
if (options.parts.includes('disk')) console.log(`${await compareDisk(setup)}\n`);
if (options.parts.includes('cpu')) console.log(await compareSizes(setup));
model.close();
