/** From bytes to records: packing, encodings, JSON and CSV as people save them. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { test } from 'node:test';
import { gzipSync, zstdCompressSync } from 'node:zlib';
import * as fc from 'fast-check';
import { openBytes } from '../../cli/src/files/index.ts';
import { ROOT } from '../support/programs.ts';
import { SEED } from '../support/seed.ts';
import { directory, latin1, read, refused, utf16, values, zip } from './files-fixtures.ts';

const MIB = 1024 * 1024;
const CHUNK = 256 * 1024;
const MESSAGE = { role: 'user', content: 'Grüße 日本 😀 a\u2028b\u0085 \ufeff\ufffd "NaN",]\\' };
const LINE = `${JSON.stringify(MESSAGE)}\n`;

test('a fault is named with its own line, wherever the value seems to end', async () => {
  const rows = `,\n${JSON.stringify({ a: `é ]} ${'x'.repeat(MIB)}` })}`.repeat(17);
  await refused(`[{},\n{"a":"b}${rows}]`, /line 2 .*ends inside a string/);
  await refused(`{"data":[{},\n{"a":"b}${rows}]}`, /line 2 .*ends inside a string/);
  await refused(`{"data":[{}${rows}],\n"id":None}`, /line 19 .*Python repr/);
  await refused(`{}\n{"a":[1\n${'{"a":[\n'.repeat(3000)}`, /line 3 .*found '\{'/);
  await refused('{"a":"ééé","b":[NaN,NaN,\n\n?\n]}', /line 3 .*expected a value, found '\?'/);
  await refused('{"a":[secret]}', /^(?!.*secret).*found 's'/);
});

test('edited JSON is read as JSON.parse reads it, or refused without a crash', async () => {
  const edit = fc.constantFrom('', ...'"\\,:[]{}-. x'.split(''));
  const property = fc.property(fc.json(), fc.nat(), edit, async (json, position, insert) => {
    const at = position % json.length;
    const text = `{"a":${json.slice(0, at)}${insert}${json.slice(at + (position % 2))}}`;
    const found = await values(text).catch((error: Error) => assert.equal(error.name, 'CliError'));
    const expected: unknown = await Promise.resolve(text)
      .then(JSON.parse)
      .catch(() => null);
    if (expected === null) return;
    assert.equal(JSON.stringify(JSON.parse(JSON.stringify(found))), JSON.stringify([expected]));
  });
  await fc.assert(property, { seed: SEED, numRuns: 200 });
});

test('a read may end at any byte of a record', async () => {
  for (let shift = 0; shift < 28; shift++) {
    const json = (padding: number): string => `[${' '.repeat(padding)}"😀\\u00e9\\"",-1.5,null]`;
    assert.deepEqual(await values(json(CHUNK - shift)), ['😀é"', -1.5, null]);
    assert.deepEqual(await values(utf16(json(CHUNK / 2 - shift)), 'utf-16le'), [
      '😀é"',
      -1.5,
      null,
    ]);
    const a = 'x'.repeat(CHUNK - shift);
    const { records, places } = await read(`a,b\r\n${a},"😀""\r\n"\r\n1,2`);
    assert.deepEqual([records[0]?.value, places[1]], [{ a, b: '😀"\r\n' }, 'row chats, line 4']);
  }
});

test('records that span many reads are read whole, or refused with their cause', async () => {
  const text = `é \\"]},\n${'x'.repeat(2 * MIB)}\\`;
  const large = [text, { a: [text, {}] }, 7];
  assert.deepEqual(await values(JSON.stringify(large)), large);
  assert.deepEqual(
    await values(large.map((each) => JSON.stringify([each])).join('')),
    large.map((each) => [each]),
  );
  const row = `"5"" disk","${text.replaceAll('"', '""')}"`;
  const cells = { a: '5" disk', b: text };
  assert.deepEqual(await values(`a,b\r\n${row}\r\n${row}`), [cells, cells]);
  await refused(`[{"a":"${'x'.repeat(2 * MIB)}`, /line 1 .*truncated/);
  await refused(`[{"a":"${'x'.repeat(2 * MIB)}\n"}]`, /line 1 .*ends inside a string/);
  await refused(`[["${'x'.repeat(2 * MIB)}",${'['.repeat(9000)}`, /deeper than 2000/);
  await refused(`[["${'x'.repeat(2 * MIB)}",x]]`, /expected a value/);
});

test('CSV is read as spreadsheets save it', async () => {
  const rows = [
    { role: 'user', content: 'a,;\t"b"\nc' },
    { role: 'tool', content: '5" disk' },
  ];
  for (const delimiter of [',', ';', '\t', '|', ', ']) {
    for (const top of ['', `\ufeffsep=${delimiter.trimEnd() || '\t'}\n`, 'Chats~March\n~\n']) {
      const body = 'user~"a,;\t""b""\nc"\r\n~\r\n\r\n\ufeffrole~content\r\ntool~"5"" disk"';
      const text = `${top}role ~content\r\n${body}`.replaceAll('~', delimiter);
      assert.deepEqual(await values(text), rows, text);
    }
  }
  const quoted = '\ufeff"role","content"\n"user"," Hi"\n';
  const row = { role: 'user', content: ' Hi' };
  assert.deepEqual(await values(quoted + quoted), [row, row]);
  assert.deepEqual(await values('The "best" chats\nrole,content\nuser, Hi'), [row]);
  assert.deepEqual(await values(',a,b,\n0,x\n'), [{ 'column 1': '0', a: 'x', b: '' }]);
});

test('a quote inside a cell is text, and spaces may surround a quoted cell', async () => {
  const body = '5" disk, "a,\n""b"" " \r\n say "x" ,"c"  \n\ufeff "d",7"\n';
  const rows = [
    { a: '5" disk', b: 'a,\n"b" ' },
    { a: ' say "x" ', b: 'c' },
    { a: 'd', b: '7"' },
  ];
  // So many that chunks end at different places in them.
  const { records, places } = await read(`"a" , "b"\n${body.repeat(20_000)}`);
  records.forEach(({ value }, at) => assert.deepEqual(value, rows[at % 3]));
  assert.deepEqual([places.length, places.at(-1)], [60_000, 'row chats, line 80001']);
  assert.deepEqual(await values('a,b, c\n1, 2, 3"'), [{ a: '1', b: ' 2', c: '3"' }]);
});

test('CSV whose cells are uncertain is refused', async () => {
  await refused('role,content\nuser,Hi, you\n', /line 2: the header has 2 .* row has 3/);
  await refused('role,content\nuser,Hi\nyou\n', /line 3: the header has 2 .* row has 1/);
  await refused('role,content\nuser,"Hi\nuser,"Ho"\n', /line 2: text follows the closing quote/);
  await refused('role,content\nuser,"Hi', /line 2: the file is truncated/);
  await refused(
    'role,content\ntool,5" disk\n\nuser, "Hi" "you"',
    /line 4: text follows.*in quotes/,
  );
  await refused('role,content\ntool,5" disk\nuser, "Hi\nuser,Ho\n', /line 3: .*a quote is open/);
  await refused('a,b\r\n1,"x\r\ny"\r\n\r\n2,"z\r\n"!', /line 5: text follows the closing quote/);
  await refused(`a,b\n1,2${','.repeat(MIB)}`, /line 2: the header has 2 .* row has 16384/);
  await refused('a,b,c\n1,2', /line 2: the header has 3 .* row has 2/);
  await refused('id,role,id\n1,user,2', /two columns "id"/);
});

for (const [ending, compress] of [
  ['gz', gzipSync],
  ['zst', zstdCompressSync],
] as const) {
  test(`${ending} files are read, also concatenated, and refused if truncated`, async () => {
    const packed = Buffer.concat([compress(LINE), compress(LINE)]);
    const { records, names } = await read(packed, `a.b.jsonl.${ending}`);
    assert.deepEqual([records.map(({ value }) => value), names], [[MESSAGE, MESSAGE], ['a.b']]);
    const share = records.reduce((sum, { bytes }) => sum + bytes, 0) / packed.length;
    assert.ok(share > 0.9 && share <= 1, `progress ends at ${share}`);
    await refused(packed.subarray(0, -5), /data is truncated or damaged/);
  });
}

test('a zip with too many files and zstd with too large a window are refused by name', async () => {
  // The three end records of Zip64, which count 100,001 entries.
  const end = Buffer.alloc(102);
  end.write('PK\x03\x04PK\x06\x06');
  end.writeUInt32LE(100_001, 36);
  end.write('PK\x06\x07\0\0\0\0\x04', 60);
  end.write('PK\x05\x06', 80);
  await refused(end.fill(0xff, 88, 100), /has 100001 files; the limit is 100000/);
  await refused(Buffer.from('28b52ffd00a8010000', 'hex'), /zstd -d --long=31/);
});

test('a zip yields its conversations files, or else all JSON and CSV files', async () => {
  const others = { 'user.json': '[0]', 'chat.html': '<p>', '__MACOSX/._user.json': '\0' };
  const parts = { 'x/conversations-001.json': '[2]', 'x/conversations-000.json': '[1]' };
  assert.deepEqual(await values(zip({ ...others, ...parts })), [1, 2]);
  assert.deepEqual(await values(zip({ ...others, 'conversations.json': '[3]' })), [3]);
  assert.deepEqual(await values(zip({ ...others, 'a.csv': 'a,b\n1,2' })), [{ a: '1', b: '2' }, 0]);
  await refused(zip(parts).subarray(0, -30), /zip data is truncated/);
  await refused(latin1(zip(parts).toString('latin1').replace('[1]', '[7]')), /wrong checksum/);
  await refused(zip(parts, 1), /has a password/);
  await refused(zip({}), /without JSON or CSV/);
});

test('other kinds of files are refused by name', async () => {
  await refused(zip({ 'xl/workbook.xml': '' }), /Excel workbook.*CSV UTF-8/);
  await refused('PAR1\x15', /Parquet/);
  await refused('SQLite format 3\0', /SQLite.*sqlite3 -json/);
  await refused(gzipSync(`${'a.json'.padEnd(257, '\0')}ustar\0`), /tar archive/);
  await refused(gzipSync(gzipSync(LINE)), /packed twice/);
  await refused(latin1('\x96\0\0\0\x07_id\0'), /binary data/);
  await refused('BZh91AY', /bzip2/);
  await refused(latin1('\xfd7zXZ\0'), /xz/);
  await refused(latin1('\xff\xfe\0\0{\0\0\0'), /UTF-32/);
  await refused(utf16('\ufeff<!DOCTYPE html>'), /HTML/);
  await refused('User: Hi\nAssistant: Hello', /not JSON, and not CSV/);
  await assert.rejects(openBytes(directory), { exitCode: 2, message: /is a folder/ });
  await assert.rejects(openBytes(`${directory}/none`), { exitCode: 2, message: /cannot read/ });
});

function pipeInto(script: string, input: string | Buffer, TMPDIR = directory): string {
  const env = { ...process.env, TMPDIR };
  const options = { cwd: ROOT, env, input, encoding: 'utf8' } as const;
  const { stdout, stderr } = spawnSync(process.execPath, ['-e', script], options);
  return stderr + stdout;
}

test('standard input can be read twice, and leaves no file behind', () => {
  const script = `import { openBytes, sourcesIn } from './cli/src/files/index.ts';
    using bytes = await openBytes('-');
    const [source] = await sourcesIn(bytes);
    for (const pass of [1, 2]) for await (const { value } of source.records()) console.log(value);`;
  const before = readdirSync(directory);
  assert.equal(pipeInto(script, zip({ 'a.json': '["a"]' })), 'a\na\n');
  assert.equal(pipeInto(script, `["a",${' '.repeat(33 * MIB)}"b"]`), 'a\nb\na\nb\n');
  assert.deepEqual(readdirSync(directory), before);
  const failure = pipeInto(script, ' '.repeat(33 * MIB), `${directory}/none`);
  assert.match(failure, /cannot write a temporary file in .*none: ENOENT.*Name a file instead/);
});

test('the text of append and compact is decoded like a file', () => {
  const script = `import { textOrInput } from './cli/src/input.ts';
    console.log(await textOrInput(undefined, 'the text').catch((error) => error.message));`;
  assert.equal(pipeInto(script, utf16('\ufeff日本\n\ufeffé')), '日本\né\n');
  assert.match(pipeInto(script, latin1('caf\xe9')), /line 1 is not valid UTF-8.*--encoding/);
  const named = script.replace("'the text'", "'the text', 'windows-1252'");
  assert.equal(pipeInto(named, latin1('caf\xe9')), 'café\n');
  assert.match(pipeInto(script, latin1('\xc3\xa9\n\xe9')), /^standard input, line 2 is not valid/);
});
