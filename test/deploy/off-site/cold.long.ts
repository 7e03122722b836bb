/** Cold conversations of every kind return from restic after the loss of the disk and the database. */
import assert from 'node:assert/strict';
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { COLD_KINDS, COOLING, Kinds, untilCold } from '../../service/cold/kinds.ts';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { Terminal } from './terminal.ts';

const { cluster, postgres } = await startArchivedCluster(1, COOLING);
const node = cluster.node(0);

test('every answer is as before, and the node goes on trimming and cooling', async () => {
  const kinds = new Kinds('acme');
  await kinds.create(node);
  await untilCold([node], COLD_KINDS);
  await kinds.send(node, 'DELETE /contexts/fork');
  const expected = await kinds.answers(node);
  const terminal = new Terminal(join(cluster.dir, 'operator'), { FASTPACA_URL: node.url });
  const restic = { RESTIC_REPOSITORY: join(cluster.dir, 'repository'), RESTIC_PASSWORD: 'secret' };
  mkdirSync(join(terminal.dir, 'work'), { recursive: true });
  await terminal.run('fastpaca-off-site work', restic);

  await node.kill('SIGKILL');
  rmSync(node.dir, { recursive: true });
  await postgres.query('CREATE DATABASE empty');
  node.env['DATABASE_URL'] = new URL('empty', postgres.url).href;
  await terminal.run('restic restore latest --target night', restic);
  await terminal.run('fastpaca restore night', node.env);
  await node.startReady();
  assert.deepEqual(await kinds.answers(node), expected);
  await kinds.appendAndTrim(node);
  await untilCold([node], COLD_KINDS);
});
