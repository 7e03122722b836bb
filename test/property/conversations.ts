/**
 * Long run of test/providers/simulation.long.ts: random conversations with stand-ins for the providers.
 *
 *   npm run property -- conversations [--conversations 100000] [--seed N] [--trace]
 *
 * A failure names its seed; `--seed N --conversations 1 --trace` prints that conversation.
 */
import { parseArgs } from 'node:util';
import { simulate, type Tally } from '../providers/simulation/conversation.ts';

const { values } = parseArgs({
  options: {
    conversations: { type: 'string', default: '100000' },
    seed: { type: 'string' },
    trace: { type: 'boolean' },
  },
});
const count = Number(values.conversations);
const first = Number(values.seed ?? Date.now() % 0x3fffffff);
if (!Number.isSafeInteger(count) || count < 1 || !Number.isSafeInteger(first))
  throw new Error('--conversations and --seed must be whole numbers');

const tally: Tally = {};
let failures = 0;
for (let seed = first; seed < first + count; seed++) {
  await simulate(seed, tally, values.trace === true ? console.log : undefined).catch(
    (error: Error) => {
      failures += 1;
      console.error(error.message);
    },
  );
}
for (const event of Object.keys(tally).sort())
  console.log(`${String(tally[event]).padStart(9)}  ${event}`);
console.log(`${count} conversations from seed ${first}: ${failures} failed`);
process.exitCode = failures === 0 ? 0 : 1;
