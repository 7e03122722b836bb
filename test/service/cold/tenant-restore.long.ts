/** The backup and restore of a tenant whose conversations are cold. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { execute } from '../../support/programs.ts';
import { COLD_KINDS, COOLING, Kinds, untilCold } from './kinds.ts';

const { cluster } = await startArchivedCluster(1, COOLING);
const node = cluster.node(0);
const [acme, other] = [new Kinds('acme'), new Kinds('other')];

async function fastpaca(...args: string[]): Promise<string> {
  const options = { cwd: cluster.dir, env: { FASTPACA_URL: node.url } };
  const { code, out, err } = await execute('cli/fastpaca.js', args, options);
  assert.equal(code, 0, err);
  return out;
}

/** Without entity tags, which name the life of a conversation, and the calls that a purge left. */
async function stateOf(kinds: Kinds): Promise<string[][]> {
  const answers = Object.entries(await kinds.answers(node));
  return answers.map(([path, text]) => [
    path,
    text.replace(/(?<=^\d+ )\S*|"without_context":{.*?}/g, ''),
  ]);
}

test('an erased tenant returns with the same answers and export, also once it is cold again', async () => {
  for (const kinds of [acme, other]) {
    await kinds.create(node);
    // A restore brings no draft back, and renews a short TTL.
    await kinds.send(node, 'PUT /contexts/settings', { ttl_seconds: 30 * 86_400 });
    await kinds.send(node, 'DELETE /contexts/draft?purge=true');
  }
  await untilCold([node], 2 * COLD_KINDS);
  await acme.send(node, 'DELETE /contexts/fork');
  const state = async () => ({
    acme: await stateOf(acme),
    other: await stateOf(other),
    exported: await fastpaca('export', '--all', '--tenant', 'acme'),
  });
  const expected = await state();
  const folder = join(cluster.dir, 'backup');
  await fastpaca('backup', folder);

  const { contexts } = JSON.parse((await acme.send(node, 'GET /contexts')).text);
  for (const { id } of contexts) await acme.send(node, `DELETE /contexts/${id}?purge=true`);
  await untilCold([node], COLD_KINDS);
  await fastpaca('restore', folder, '--tenant', 'acme');
  assert.deepEqual(await state(), expected);
  await untilCold([node], 2 * COLD_KINDS);
  assert.deepEqual(await state(), expected);
});
