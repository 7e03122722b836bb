/** The files that `fastpaca backup` writes for a stand-in cluster, and how they are read back. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { backup } from '../../cli/src/backup/backup.ts';
import { BackupFolder } from '../../src/admin/backup-folder.ts';
import { END, frame, wantsArchive, WITH_ARCHIVED } from '../../src/base/backup-stream.ts';
import { newDirectory } from '../storage/stores.ts';

/** They do not compress, so the file is read in several pieces. */
const CHUNKS = ['first', 'second'].map(
  (seed) => new Uint8Array(createHash('shake128', { outputLength: 100_000 }).update(seed).digest()),
);

/** Only group 0 has chunks. `refused`: a group that cannot be copied. */
function save(
  folder: string,
  { command = 12, refused = -1, withoutArchive = true, rounds = 1 } = {},
) {
  const fetch: typeof globalThis.fetch = async (url, init) => {
    const [, group] = /groups\/(\d+)/.exec(String(url)) ?? [];
    if (group === undefined)
      return Response.json({ cluster_id: 'a', formats: { disk: 1, wire: 1, command } });
    if (Number(group) === refused) return new Response(null, { status: 403 });
    const frames = group === '0' ? CHUNKS.map((chunk) => frame(chunk)) : [];
    const snapshot = Buffer.concat([...frames, frame(), Buffer.from(END)]);
    if (!wantsArchive(init?.headers ?? {})) return new Response(snapshot);
    // Each round sends its share of the archived blocks.
    const sent = Array.from({ length: rounds }, (_, round) => [
      snapshot,
      ...frames.filter((_block, i) => i % rounds === round),
      frame(),
      frame(Buffer.from(JSON.stringify({ next: round < rounds - 1 ? 'round' : 'end' }))),
    ]);
    return new Response(Buffer.concat([frame(Buffer.from(WITH_ARCHIVED)), ...sent.flat()]));
  };
  return backup({ urls: ['http://127.0.0.1:1'], apiKey: '', fetch, folder, withoutArchive });
}

async function assertSaved(folder: string, extension: string): Promise<void> {
  const others = readdirSync(folder).filter((name) => !name.endsWith(extension));
  assert.deepEqual(others, ['manifest.json']);
  const saved = await BackupFolder.open(folder);
  const bytes = readFileSync(join(folder, `group-000${extension}`));
  const sha256 = createHash('sha256').update(bytes).digest('hex');
  const file = { name: `group-000${extension}`, bytes: bytes.length, sha256 };
  assert.deepEqual({ ...saved.manifest.files[0] }, file);
  await saved.verify(0);
  assert.deepEqual(await Array.fromAsync(saved.chunks(0)), CHUNKS);
}

test('a backup is compressed with zstd, whose own checksum shows a changed byte', async () => {
  const folder = newDirectory();
  await save(folder);
  await assertSaved(folder, '.zst');
  const path = join(folder, 'group-000.zst');
  const bytes = readFileSync(path);
  bytes[1000] = (bytes[1000] ?? 0) ^ 1;
  writeFileSync(path, bytes);
  const chunks = (await BackupFolder.open(folder)).chunks(0);
  await assert.rejects(Array.fromAsync(chunks), /group-000\.zst cannot be read: .*checksum/);
});

test('a backup that began on a cluster of 0.5.0 keeps gzip, also after an upgrade', async () => {
  const folder = newDirectory();
  await assert.rejects(save(folder, { command: 11, refused: 200 }), /group 200 cannot be copied/);
  await save(folder);
  await assertSaved(folder, '.gz');
});

test('a backup with the archive refuses older nodes by name', async () => {
  const saving = save(newDirectory(), { command: 11, withoutArchive: false });
  await assert.rejects(saving, /older than 0\.6\.0.*--without-archive/);
});

test('a resumed backup keeps the archive, although a crash has lost an empty file', async () => {
  const folder = newDirectory();
  await assert.rejects(save(folder, { refused: 200, withoutArchive: false }), /group 200/);
  rmSync(join(folder, 'archived-001.zst'));
  const { archived } = await save(folder, { withoutArchive: false });
  assert.deepEqual(
    archived?.map(({ name }) => name),
    ['archived-000.zst'],
  );
});

test('a further round replaces the snapshot, and adds to the archived messages', async () => {
  const [once, twice] = [newDirectory(), newDirectory()];
  await save(once, { withoutArchive: false });
  await save(twice, { withoutArchive: false, rounds: 2 });
  for (const name of ['group-000.zst', 'archived-000.zst'])
    assert.ok(readFileSync(join(twice, name)).equals(readFileSync(join(once, name))), name);
});

test('the names of the files are on disk before the manifest, and it before the end', async (t) => {
  const folder = newDirectory();
  await using handle = await open(folder);
  const synced: string[] = [];
  t.mock.method(Object.getPrototypeOf(handle), 'sync', async function (this: FileHandle) {
    if (!(await this.stat()).isDirectory()) return;
    synced.push(...readdirSync(folder).filter((name) => /^(?:group-255|manifest)/.test(name)));
  });
  await save(folder);
  assert.deepEqual(synced, ['group-255.zst', 'group-255.zst', 'manifest.json']);
});
