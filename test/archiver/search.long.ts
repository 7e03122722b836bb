/** Searches over a real Postgres: what is found, in which order, and what a purge leaves. */
import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import type { ArchiveSearch, SearchHit, SearchQuery } from '../../archiver/search.ts';
import { writeBatch } from '../../archiver/writer.ts';
import { ApiError } from '../../src/base/errors.ts';
import { Search } from '../../src/search/search.ts';
import { openAccess } from '../support/archive/archive-access.ts';
import { until } from '../support/processes.ts';
import { MemoryBacklog } from '../support/archive/memory-archive.ts';
import { SPELLINGS } from '../support/spellings.ts';
import PYDANTIC from '../ingest/pydantic-parts.json' with { type: 'json' };
import { openTables, sliceOf } from './tables.ts';

const { database, client } = await openTables();
const { search, erase, close } = openAccess(database.url);
after(close);

const part = (text: string): object => ({ type: 'text', text });

/** Archives one message for each list of parts, and waits until they are indexed. */
async function archive(context: string, messages: readonly (readonly object[])[], metadata = '{}'): Promise<void> {
  const source = new MemoryBacklog();
  source.create(context, { metadataText: Buffer.from(metadata) });
  for (const parts of messages) source.append(context, { partsText: JSON.stringify(parts) });
  await writeBatch(client, [sliceOf(source, context)]);
  search.index();
  await until('messages to be indexed', async () => (await database.query('SELECT FROM fastpaca_unindexed')).length === 0);
}

async function find(query: Partial<SearchQuery> & Pick<SearchQuery, 'phrases'>): Promise<readonly SearchHit[]> {
  const answer = await search.find({ prefix: '', metadata: [], after: null, limit: 100, ...query });
  assert.ok(typeof answer !== 'string', String(answer));
  return answer;
}

const refusal = (code: string, path?: string) => (error: unknown): boolean => error instanceof ApiError && error.code === code && error.fields['path'] === path;
const placesOf = (hits: readonly SearchHit[]): string[] => hits.map(({ context, seq }) => `${context} ${seq}`).sort();

describe('a search', () => {
  test('keeps to a time range, which has its start and not its end', async () => {
    await archive('timed', [[part('A curlew calls')]]);
    const at = (await find({ phrases: ['curlew'] }))[0]?.insertedAt ?? NaN;
    const ranges = [[at, null, 1], [at + 1, null, 0], [null, at + 1, 1], [null, at, 0]] as const;
    for (const [since, until, count] of ranges) assert.equal((await find({ phrases: ['curlew'], range: { since, until } })).length, count, `${since} ${until}`);
  });

  test('finds texts in parts, however deep, and neither keys nor media nor arguments', async () => {
    await archive('parts', [
      [part('The brakes squeal after rain')],
      [{ type: 'tool_result', tool_call_id: 'osprey', content: [part('two workshops are free')] }],
      [{ type: 'image', data: 'b3NwcmV5' }, { type: 'tool_call', name: 'osprey', input: { query: 'osprey' } }],
      [{ type: 'reasoning', text: 'The osprey is a bird' }],
    ]);
    assert.deepEqual(placesOf(await find({ phrases: ['osprey'] })), ['parts 4']);
    assert.deepEqual(placesOf(await find({ phrases: ['workshops'] })), ['parts 2']);
    assert.deepEqual(await find({ phrases: ['b3NwcmV5'] }), []);
    const [hit] = await find({ phrases: ['SQUEAL'] });
    assert.deepEqual([hit?.context, hit?.seq, hit?.snippet, hit?.insertedAt], ['parts', 1, 'The brakes squeal after rain', 1_770_000_000_001]);
  });

  test('finds text, reasoning and tool output under each of their names', async () => {
    const names = ['text', 'content', 'output', 'thinking', 'reasoning', 'summary', 'refusal', 'transcript', 'id', 'name', 'arguments', 'url'];
    await archive('names', names.map((name) => [{ [name]: 'dunlin' }]));
    assert.deepEqual((await find({ phrases: ['dunlin'] })).map(({ seq }) => seq).sort(), [1, 2, 3, 4, 5, 6, 7, 8]);
  });

  test('covers exactly 20,000 characters', async () => {
    await archive('edge', ['a', 'ä'].map((first) => [part(`${first.padEnd(19_995)}snipes`)]));
    assert.deepEqual([(await find({ phrases: ['snipe'] })).length, await find({ phrases: ['snipes'] })], [2, []]);
  });

  test('that takes too long gets 503', async (t) => {
    const impatient = openAccess(`${database.url}${database.url.includes('?') ? '&' : '?'}statement_timeout=50`);
    t.after(() => client.query('ROLLBACK').then(() => impatient.close()));
    await client.query('BEGIN; LOCK TABLE message_words');
    await assert.rejects(new Search(impatient.search).page({ text: 'a', prefix: '', metadata: [], limit: 1, cursor: null }), { status: 503, message: /word/ });
  });

  test('finds the texts of Pydantic AI, also in lists', async () => {
    await archive('pydantic', [[PYDANTIC.system], [PYDANTIC.list]]);
    assert.deepEqual(placesOf(await find({ phrases: ['brief'] })), ['pydantic 1']);
    assert.deepEqual(placesOf(await find({ phrases: ['gannet', 'closely'] })), ['pydantic 2']);
  });

  test('needs every phrase, whole or as the beginning of words, whatever stands between them', async () => {
    await archive('words', [[part('Meet at the bike-shop, calendar week 7')], [part('The shop sells bikes')], [part("It's 3.14, mail a.b@example.org")]]);
    assert.deepEqual(placesOf(await find({ phrases: ['bik', 'sho'] })), ['words 1', 'words 2']);
    assert.deepEqual(placesOf(await find({ phrases: ['bike shop'] })), ['words 1']);
    assert.deepEqual(placesOf(await find({ phrases: ["it's", '3.14', 'a.b@example.org'] })), ['words 3']);
    assert.deepEqual(placesOf(await find({ phrases: ['calendar', 'sells'] })), []);
    assert.deepEqual(await find({ phrases: ['?!'] }), []);
  });

  test('finds runs of characters in languages without spaces', async () => {
    await archive('unspaced', [[part('東京大学に行きました。楽しかった')], [part('京都と東北')], [part('ฉันชอบกาแฟ')], [part('naïve café')]]);
    assert.deepEqual(placesOf(await find({ phrases: ['東京'] })), ['unspaced 1']);
    assert.deepEqual(placesOf(await find({ phrases: ['京'] })), ['unspaced 1', 'unspaced 2']);
    assert.deepEqual(placesOf(await find({ phrases: ['กาแฟ'] })), ['unspaced 3']);
    assert.deepEqual(placesOf(await find({ phrases: ['café'] })), ['unspaced 4']);
  });

  test('finds a word in each of its encodings, and shows it as it is written', async () => {
    const filler = 'ﬁ😀 '.repeat(100);
    for (const [i, spellings] of SPELLINGS.entries()) {
      await archive(`spelled-${i}`, spellings.map((word) => [part(`${filler}«${word}»`)]));
      const snippets = spellings.map((word) => `${[...filler].slice(-59).join('')}«${word}»`);
      for (const word of spellings) assert.deepEqual((await find({ phrases: [word], prefix: `spelled-${i}` })).map(({ snippet }) => snippet).sort(), snippets.toSorted(), word);
    }
    assert.deepEqual(await find({ phrases: ['Schroder'] }), []);
  });

  test('finds words behind the escapes of JSON, and takes escapes that are none', async () => {
    const outputs = [String.raw`{"to":"K\u00f6ln\nDeutz \ud840\udc0b"}`, String.raw`C:\nuthatch \u0000 \ud83d \u12 \\u00f6`];
    await archive('escaped', outputs.map((output) => [{ type: 'tool_result', output }]));
    assert.deepEqual((await find({ phrases: ['köln', 'deutz', '𠀋'] })).map(({ snippet }) => snippet), ['{"to":"Köln\nDeutz 𠀋"}']);
    assert.deepEqual((await find({ phrases: ['nuthatch'] })).map(({ snippet }) => snippet), [outputs[1]]);
  });

  test('shows the text around the first match of a long message, and indexes only its beginning', async () => {
    await archive('long', [[part(`${'filler '.repeat(1000)}heron ${'filler '.repeat(4000)}lapwing`)]]);
    const [hit] = await find({ phrases: ['heron'] });
    assert.match(hit?.snippet ?? '', /^.{60}heron.{135}$/);
    assert.deepEqual(await find({ phrases: ['lapwing'] }), []);
  });

  test('selects by metadata: strings, numbers and booleans by their text', async () => {
    await archive('mine', [[part('kestrel')]], '{"user":"u-1","n":7,"vip":true,"deep":{"a":1}}');
    await archive('yours', [[part('kestrel')]], '{"user":"u-2","n":7}');
    const of = async (...metadata: [string, string][]): Promise<string[]> => placesOf(await find({ phrases: ['kestrel'], metadata }));
    assert.deepEqual(await of(['user', 'u-1']), ['mine 1']);
    assert.deepEqual(await of(['n', '7']), ['mine 1', 'yours 1']);
    assert.deepEqual(await of(['n', '7'], ['vip', 'true']), ['mine 1']);
    assert.deepEqual(await of(['deep', '{"a": 1}']), []);
    assert.deepEqual(await of(['none', '']), []);
  });

  test('has pages that show every result once, the best first and then the newest', async () => {
    await archive('pages', Array.from({ length: 23 }, (_, i) => [part(`${'plover '.repeat(1 + (i % 3))}`)]));
    const all = await find({ phrases: ['plover'] });
    assert.equal(all.length, 23);
    const order = all.map(({ score, insertedAt }) => [score, insertedAt] as const);
    assert.deepEqual(order, order.toSorted((a, b) => b[0] - a[0] || b[1] - a[1]));
    const paged: SearchHit[] = [];
    for (let hits = await find({ phrases: ['plover'], limit: 5 }); hits.length > 0; hits = await find({ phrases: ['plover'], limit: 5, after: hits.at(-1) ?? null })) paged.push(...hits);
    assert.deepEqual(paged, all);
  });

  test('has the same pages however Postgres prints numbers', async (t) => {
    const url = new URL(database.url);
    url.searchParams.set('options', `${url.searchParams.get('options') ?? ''} -c extra_float_digits=-10`);
    const { search: rounding, close: closeRounding } = openAccess(url.href);
    t.after(closeRounding);
    const all = await find({ phrases: ['plover'] });
    const query = { phrases: ['plover'], prefix: '', metadata: [], limit: 5 };
    const first = await rounding.find({ ...query, after: null });
    assert.deepEqual([...first, ...(await rounding.find({ ...query, after: first.at(-1) ?? null }))], all.slice(0, 10));
  });

  test('is answered in pages, whose cursors belong to their query', async () => {
    const service = new Search(search);
    const page = async (text: string, cursor: string | null): Promise<{ results: { context: string; seq: number; inserted_at: string }[]; next_cursor: string | null }> =>
      JSON.parse((await service.page({ text, prefix: '', metadata: [], limit: 9, cursor })).toString());
    const seen: number[] = [];
    for (let cursor: string | null = null; ; ) {
      const { results, next_cursor } = await page('plover', cursor);
      seen.push(...results.map(({ seq }) => seq));
      cursor = next_cursor;
      if (cursor === null) break;
      await assert.rejects(page('heron', cursor), refusal('invalid_request', 'cursor'));
    }
    assert.deepEqual(seen.toSorted((a, b) => a - b), Array.from({ length: 23 }, (_, i) => i + 1));
    assert.equal((await page('"bike shop" calendar', null)).results[0]?.inserted_at, '2026-02-02T02:40:00.001Z');
  });

  test('without words, with too many, or without an archive is refused', async () => {
    const ask = (text: string, archive: ArchiveSearch | null = search): Promise<Buffer> => new Search(archive).page({ text, prefix: '', metadata: [], limit: 9, cursor: null });
    for (const text of [' ', '""', '?!', 'a '.repeat(17), 'a\0b']) await assert.rejects(ask(text), refusal('invalid_request', 'q'), text);
    await assert.rejects(ask('plover', null), refusal('archive_off'));
  });

  test('finds nothing of a purged context, and the index holds none of it', async () => {
    await archive('secret', [[part('nightingale')], [part('nightingale')]]);
    assert.equal((await find({ phrases: ['nightingale'] })).length, 2);
    await erase('context', { context: 'secret' });
    assert.deepEqual(await find({ phrases: ['nightingale'] }), []);
    assert.deepEqual(await database.query(`SELECT FROM message_words WHERE context_id = 'secret'`), []);
  });

  test('finds no message that was removed, and keeps no words of one that was erased', async () => {
    await archive('edited', [[part('wagtail')], [part('wagtail')], [part('wagtail')]]);
    await database.query(`UPDATE messages SET replaced_at_version = 9 WHERE context_id = 'edited' AND seq = 1`);
    await database.query(`UPDATE messages SET parts = NULL WHERE context_id = 'edited' AND seq = 2`);
    assert.deepEqual(placesOf(await find({ phrases: ['wagtail'] })), ['edited 3']);
    assert.deepEqual((await database.query(`SELECT seq FROM message_words WHERE context_id = 'edited' ORDER BY seq`)).map(({ seq }) => Number(seq)), [1, 3]);
  });

  test('that Postgres cannot take is refused, and later ones are answered', async () => {
    await assert.rejects(search.find({ phrases: ['a\0b'], prefix: '', metadata: [], after: null, limit: 1 }), { code: 'invalid_request', fields: { path: 'q' } });
    assert.ok(Array.isArray(await search.find({ phrases: ['kestrel'], prefix: '', metadata: [], after: null, limit: 1 })));
  });
});
