/**
 * Latency of one tenant's appends and window reads, alone and beside a tenant at full throttle;
 * then the speed of a tenant beside a nearly idle one. Exits with 1 if one misses its goal.
 * `npm run bench -- tenants [--beside busy,idle] [--loads appends,bodies] [--seconds 20]
 * [--rounds 3] [--nodes 1] [--share 10]`. Linux only.
 */
import { parseArgs } from 'node:util';
import { besideBusy } from './tenants/busy.ts';
import { besideIdle } from './tenants/idle.ts';
import { LOADS } from './tenants/loads.ts';

const { values } = parseArgs({
  options: {
    beside: { type: 'string', default: 'busy,idle' },
    loads: { type: 'string', default: Object.keys(LOADS).join() },
    seconds: { type: 'string', default: '20' },
    rounds: { type: 'string', default: '3' },
    nodes: { type: 'string', default: '1' },
    share: { type: 'string' },
  },
});
const loads = values.loads.split(',');
const unknown = loads.find((name) => !Object.hasOwn(LOADS, name));
if (unknown !== undefined) throw new Error(`--loads: ${unknown} is none of ${Object.keys(LOADS)}`);
const [nodes, rounds, ms] = [
  Number(values.nodes),
  Number(values.rounds),
  Number(values.seconds) * 1000,
];
const parts: Record<string, () => Promise<boolean>> = {
  busy: () => besideBusy({ loads, nodes, rounds, ms, share: values.share }),
  idle: () => besideIdle(nodes),
};
for (const name of values.beside.split(',')) {
  const part = parts[name];
  if (part === undefined) throw new Error(`--beside: ${name} is none of ${Object.keys(parts)}`);
  const holds = await part();
  console.log(`Goal beside the ${name} tenant: ${holds ? 'met' : 'MISSED'}\n`);
  if (!holds) process.exitCode = 1;
}
