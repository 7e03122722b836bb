/** Exports slice by slice: complete, one message a line, with an end that is fixed, and never quietly short. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ArchivePages } from '../../archiver/index.ts';
import { RoleKind, type NewMessage } from '../../src/contexts/index.ts';
import { ApiError } from '../../src/base/errors.ts';
import { openExport, type ExportQuery } from '../../src/service/export.ts';
import { RenderCache } from '../../src/reads/render-cache.ts';
import { decodeSlice, read } from '../../src/reads/replica-reads.ts';
import type { SliceQuery } from '../../src/queries/queries.ts';
import { append as appending, created, MemoryRows } from '../support/contexts-fixture.ts';
import type { Consistency, Freshness, ReadVerb } from '../../src/queries/queries.ts';

const WHOLE = { fromSeq: 1, toSeq: null, afterVersion: null };

function message(parts: string, metadata = '{}'): NewMessage {
  return { roleText: Buffer.from('"user"'), roleKind: RoleKind.user, idText: Buffer.alloc(0), partsText: Buffer.from(parts), metadataText: Buffer.from(metadata), parts: [], tokens: 1, tokensGiven: true };
}

function contextOf(count: number, parts = '[]'): MemoryRows {
  const rows = created();
  append(rows, count, parts);
  return rows;
}

function append(rows: MemoryRows, count: number, parts = '[]'): void {
  for (let i = 0; i < count; i++) rows.run(appending([message(parts)]));
}

/** An exporter over `rows`, which remembers how each slice was asked for. */
function exporter(rows: () => MemoryRows, isHere: boolean | (() => boolean) = true) {
  const asked: { query: SliceQuery; consistency: Freshness }[] = [];
  const readSlice = async (id: string, verb: ReadVerb, consistency: Freshness) => {
    assert.ok(verb.verb === 'slice');
    asked.push({ query: verb.query, consistency });
    return { ...read(rows(), id, verb, { fetched: new ArchivePages(), cache: new RenderCache() }), appliedIndex: null };
  };
  const access = { reads: { read: readSlice, readsHere: () => (typeof isHere === 'function' ? isHere() : isHere) }, attachments: { inline: () => assert.fail('no message has a file') } };
  return { asked, exporter: { open: (id: string, query: ExportQuery, consistency: Consistency) => openExport(access, id, query, consistency) } };
}

async function seqs(slices: AsyncIterable<Buffer>): Promise<number[]> {
  const chunks = await Array.fromAsync(slices);
  const text = Buffer.concat(chunks).toString();
  assert.ok(text === '' || text.endsWith('\n'));
  return text.split('\n').slice(0, -1).map((line) => (JSON.parse(line) as { seq: number }).seq);
}

const upTo = (last: number, first = 1): number[] => Array.from({ length: last - first + 1 }, (_, i) => first + i);

test('an export is every message once, in slices of bounded size', async () => {
  const rows = contextOf(1000);
  const { exporter: exports, asked } = exporter(() => rows);
  assert.deepEqual(await seqs((await exports.open('c', WHOLE, 'linearizable')).slices), upTo(1000));
  assert.equal(asked.length, 4);
  const large = contextOf(40, `[{"type":"text","text":"${'x'.repeat(50_000)}"}]`);
  for await (const slice of (await exporter(() => large).exporter.open('c', WHOLE, 'linearizable')).slices) assert.ok(slice.length < 300_000);
});

test('a slice that another node has answered is not continued from the replica here', async () => {
  const rows = contextOf(300);
  const recovering: ReturnType<typeof exporter> = exporter(() => rows, () => recovering.asked.length > 0);
  await seqs((await recovering.exporter.open('c', WHOLE, 'linearizable')).slices);
  assert.deepEqual(recovering.asked.map(({ consistency }) => consistency), ['linearizable', 'linearizable']);
});

test('ranges: from, to, after a version, empty, beyond the end', async () => {
  const rows = contextOf(20);
  const range = async (query: object): Promise<number[]> => seqs((await exporter(() => rows).exporter.open('c', { ...WHOLE, ...query }, 'linearizable')).slices);
  assert.deepEqual(await range({ fromSeq: 18 }), [18, 19, 20]);
  assert.deepEqual(await range({ fromSeq: 3, toSeq: 5 }), [3, 4, 5]);
  assert.deepEqual(await range({ afterVersion: 17 }), [18, 19, 20]);
  assert.deepEqual(await range({ fromSeq: 19, afterVersion: 5 }), [19, 20]);
  assert.deepEqual(await range({ toSeq: 99 }), upTo(20));
  for (const query of [{ fromSeq: 21 }, { fromSeq: 5, toSeq: 4 }, { toSeq: 0 }, { afterVersion: 20 }]) assert.deepEqual(await range(query), []);
  const empty = contextOf(0);
  assert.deepEqual(await seqs((await exporter(() => empty).exporter.open('c', WHOLE, 'linearizable')).slices), []);
});

test('messages appended while it runs are not part of it', async () => {
  const rows = contextOf(600);
  const { slices } = await exporter(() => rows).exporter.open('c', WHOLE, 'linearizable');
  append(rows, 50);
  assert.deepEqual(await seqs(slices), upTo(600));
});

test('only slices of this replica itself do without a barrier of their own', async () => {
  const rows = contextOf(600);
  for (const [isHere, first, consistencies] of [[true, 'linearizable', ['linearizable', 'stale', 'stale']], [false, 'linearizable', ['linearizable', 'linearizable', 'linearizable']], [false, 'stale', ['stale', 'stale', 'stale']]] as const) {
    const { exporter: exports, asked } = exporter(() => rows, isHere);
    await seqs((await exports.open('c', WHOLE, first)).slices);
    assert.deepEqual(asked.map(({ consistency }) => consistency), consistencies);
  }
});

test('a replica that is behind refuses to go on, instead of ending early', async () => {
  const rows = contextOf(600);
  const behind = contextOf(400);
  let current = rows;
  const { slices } = await exporter(() => current).exporter.open('c', WHOLE, 'stale');
  current = behind;
  await assert.rejects(seqs(slices), (error) => error instanceof ApiError && error.code === 'raft_unavailable');
});

test('line breaks between tokens become spaces; those inside strings are escapes already', () => {
  const rows = created();
  rows.run(appending([message('[\r\n {"type":"text",\n"text":"a\\nb"}\n]', '{\n"k" : 1.50}')]));
  const { lines } = decodeSlice(read(rows, 'c', { verb: 'slice', query: { ...WHOLE, lastSeq: null } }, { fetched: new ArchivePages(), cache: new RenderCache() }).body);
  const text = lines.toString();
  assert.equal(text.indexOf('\n'), text.length - 1);
  assert.ok(!text.includes('\r') && text.includes('"text":"a\\nb"') && text.includes('1.50'));
  assert.deepEqual(JSON.parse(text).parts, [{ type: 'text', text: 'a\nb' }]);
  // The stored text stays as it was.
  assert.match(read(rows, 'c', { verb: 'tail', offset: 0, limit: 1 }, { fetched: new ArchivePages(), cache: new RenderCache() }).body.toString(), /\[\r\n \{"type"/);
});
