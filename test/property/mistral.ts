/**
 * Long run of the check by mistral-common in test/providers/own-models/templates.long.ts:
 *
 *   npm run property -- mistral [--windows 10000] [--seed N]
 */
import { parseArgs } from 'node:util';
import { refusalsOfMistral } from '../providers/own-models/mistral.ts';

const BATCH = 2000;

const { values } = parseArgs({
  options: { windows: { type: 'string', default: '10000' }, seed: { type: 'string' } },
});
const wanted = Number(values.windows);
let seed = Number(values.seed ?? Date.now() % 0x7fffffff);
for (let done = 0; done < wanted; done += BATCH, seed++) {
  const refusals = await refusalsOfMistral(Math.min(BATCH, wanted - done), seed);
  const [shortest] = refusals.toSorted((a, b) => a.length - b.length);
  if (shortest !== undefined)
    throw new Error(`seed ${seed}: ${refusals.length} refused: ${shortest}`);
}
console.log(`mistral-common accepts ${wanted} windows; next seed ${seed}`);
