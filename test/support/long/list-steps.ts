/** `list-steps.ts I/N PART …` prints the steps of a shard. `.ci/run` has checked the arguments. */
import assert from 'node:assert/strict';
import { stepsOf } from './parts.ts';
import { shardsOf } from './shards.ts';

const [shard = '', ...parts] = process.argv.slice(2);
const [index, count] = shard.split('/');
const steps = shardsOf(parts.flatMap(stepsOf), Number(count))[Number(index) - 1];
assert.ok(steps, `There is no shard ${shard}.`);
console.log(steps.join('\n'));
