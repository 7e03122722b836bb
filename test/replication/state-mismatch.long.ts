/**
 * A replica whose state differs from the others in a row with a valid checksum. Only the comparison of replicas detects
 * it; the replica is replaced while its group stays available.
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { before, describe, test } from 'node:test';
import { Level } from 'level';
import { groupOf } from '../../src/base/context-id.ts';
import { decodeHeader, encodeHeader } from '../../src/contexts/index.ts';
import { groupKey, groupSeed, readRecord, Space, stateKey, stripChecksum } from '../../src/storage/disk-format.ts';
import { RowEncoder } from '../../src/storage/group-store.ts';
import { call, startCluster, until } from '../support/processes.ts';
import type { NodeProcess } from '../support/processes.ts';

const ID = 'compared';
const GROUP = groupOf(ID);

/** Another creation time in the context's header, as a bug could have written it. */
async function tamper(directory: string): Promise<void> {
  const db = new Level<Uint8Array, Uint8Array>(join(directory, 'db'), { keyEncoding: 'view', valueEncoding: 'view' });
  await db.open();
  const key = groupKey(Space.group, GROUP);
  const { slot } = readRecord(GROUP, key, (await db.get(key)) ?? new Uint8Array());
  const name = { table: 'header', context: ID, key: '' } as const;
  const header = decodeHeader(stripChecksum((await db.get(stateKey(GROUP, slot, name))) ?? new Uint8Array()));
  assert.ok(header !== null);
  const batch = db.batch();
  new RowEncoder().row(batch, GROUP, groupSeed(GROUP), slot, { ...name, value: encodeHeader({ ...header, createdAt: header.createdAt - 1 }) });
  await batch.write();
  await db.close();
}

const cluster = await startCluster(3);

describe('a replica with another state than the others', () => {
  before(async () => {
    assert.equal((await call(`${cluster.node(0).url}/v1/contexts/${ID}`, 'PUT', {})).status, 201);
  });

  async function append(node: NodeProcess, text: string): Promise<void> {
    const message = { message: { role: 'user', parts: [{ type: 'text', text }] } };
    await until(`the append of ${text}`, async () => (await call(`${node.url}/v1/contexts/${ID}/messages`, 'POST', message)).status === 201);
  }

  const createdAt = async (node: NodeProcess): Promise<unknown> => (await call(`${node.url}/v1/contexts/${ID}?consistency=stale`)).json['created_at'];

  test('is detected by comparison and replaced', async () => {
    const [sound, , victim] = [cluster.node(0), cluster.node(1), cluster.node(2)];
    await append(sound, 'before');
    const before = await createdAt(sound);
    assert.equal((await victim.kill('SIGTERM')).code, 0);
    await tamper(victim.dir);
    await victim.startReady();
    assert.notEqual(await createdAt(victim), before, 'the row passes its checksum and is served');
    await append(sound, 'after');

    await until('the replica to take itself out', async () => /"type":"damage","group":\d+,"reason":"its state differs from that of the majority/.test(await victim.log()));
    await until('a new replica in its place', async () => /"type":"replicas_made"/.test(await victim.log()) && (await createdAt(victim)) === before);
    await append(victim, 'last');
    const counted = await Promise.all(cluster.nodes.map(async (node) => Number(/^fastpaca_state_mismatches_total (\d+)$/m.exec((await call(`${node.url}/metrics`)).text)?.[1])));
    assert.ok(counted.reduce((sum, count) => sum + count, 0) >= 1, `mismatches counted: ${counted.join(', ')}`);
    const logs = await Promise.all(cluster.nodes.map((node) => node.log()));
    for (const group of logs.flatMap((log) => [...log.matchAll(/"type":"state_mismatch","group":(\d+)/g)].map(([, group]) => Number(group)))) assert.equal(group, GROUP, 'nobody else was found different');
  });
});
