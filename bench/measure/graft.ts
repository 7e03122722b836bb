/**
 * Gives a node of a new cluster the conversations of a filled store, without writing them again.
 * The node keeps its identity, its logs and the topology. It must have a replica of every group.
 */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { GROUP_COUNT } from '../../src/base/constants.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { sealKey } from '../../src/storage/derived-rows.ts';
import { readGroup, slotKey, Space } from '../../src/storage/disk-format.ts';
import { Storage } from '../../src/storage/index.ts';
import { copyDatabase, indexRows } from './data-directory.ts';

const ENCODINGS = { keyEncoding: 'view', valueEncoding: 'view' } as const;
/** All keys but those of the conversations' rows and their indexes. */
const OWN_RANGES = [
  { lt: Uint8Array.of(Space.state) },
  { gte: slotKey(Space.state, GROUP_COUNT, 0), lt: Uint8Array.of(Space.derived) },
  { gte: Uint8Array.of(Space.derived + 1) },
];

function databaseOf(directory: string): ClassicLevel<Uint8Array, Uint8Array> {
  return new ClassicLevel(join(directory, 'db'), ENCODINGS);
}

/** The node's seals make the indexes of the filled store valid at the node's applied index. */
async function ownRows(node: string): Promise<[Uint8Array, Uint8Array][]> {
  const storage = await Storage.open(node);
  await indexRows(storage);
  await storage.close();
  const db = databaseOf(node);
  const rows = await db.iterator().all();
  await db.close();
  return rows.filter(([key]) => key[0] !== Space.derived || sealKey(readGroup(key)).equals(key));
}

/** Both are data directories of stopped nodes. Checks that `ids` arrive, and returns the bytes. */
export async function graft(filled: string, node: string, ids: readonly string[]): Promise<number> {
  const rows = await ownRows(node);
  rmSync(join(node, 'db'), { recursive: true });
  const bytes = copyDatabase(filled, node);
  const db = databaseOf(node);
  for (const range of OWN_RANGES) await db.clear(range);
  await db.batch(rows.map(([key, value]) => ({ type: 'put', key, value })));
  await db.close();

  const storage = await Storage.open(node);
  for (const id of ids) {
    assert.ok(storage.derived.of(groupOf(id)), `${node} lacks the indexes of ${id}`);
    assert.ok(storage.get(groupOf(id), 'header', id, ''), `${node} lacks ${id}`);
  }
  await storage.close();
  return bytes;
}
