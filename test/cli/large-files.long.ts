/** Files larger than the heap are read with bounded memory, and records beyond the limit are refused. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { execute, ROOT } from '../support/programs.ts';
import { directory, save } from './files-fixtures.ts';

const MB = Number(process.env['FILE_MB'] ?? 120);
const HEAP = `--max-old-space-size=${MB < 1000 ? 64 : 128}`;
const TEXT = 'Where is my café order? '.repeat(39);
const RECORD = JSON.stringify({ id: 1234567, role: 'user', content: TEXT });
const COUNT = `import { openSources } from './cli/src/files/index.ts';
  const [source] = await openSources(process.argv[1]);
  let count = 0;
  for await (const record of source.records()) count += 1;
  const mib = process.resourceUsage().maxRSS >> 10;
  console.log(JSON.stringify({ count, mib }));`;
const SHAPES = {
  'JSON lines': ['', `${RECORD}\n`, RECORD],
  'one array': ['[', `${RECORD},`, `${RECORD}]`],
  'one object': ['{"messages":[', `${RECORD},`, `${RECORD}],"id":"last"}`],
  CSV: ['id,role,content\n', `12345678901234567890,user,"${TEXT}"\n`, '1,user,Bye'],
} as const;

for (const [shape, [start, item, end]] of Object.entries(SHAPES)) {
  test(`${MB} MB as ${shape} takes less than 400 MiB of memory`, () => {
    const path = save(start);
    const block = Buffer.from(item.repeat(1000));
    for (let i = 0; i < MB; i++) appendFileSync(path, block);
    appendFileSync(path, end);
    const out = execFileSync(process.execPath, [HEAP, '-e', COUNT, path], { cwd: ROOT }).toString();
    const { count, mib } = JSON.parse(out) as { count: number; mib: number };
    assert.equal(count, MB * 1000 + 1);
    assert.ok(mib < 400, `${mib} MiB`);
  });
}

test(`${MB} MB of interleaved rows in one JSON value are imported`, async () => {
  const file = save('{"messages":[');
  const content = 'word '.repeat(400);
  for (let turn = 0; turn < MB / 10; turn++) {
    const rows = Array.from({ length: 5000 }, (_, chatId) =>
      JSON.stringify({ id: turn, chatId, role: 'user', content }),
    );
    appendFileSync(file, `${turn === 0 ? '' : ','}${rows.join()}`);
  }
  appendFileSync(file, ']}');
  const place = { cwd: directory, env: { NODE_OPTIONS: HEAP } };
  const { code, out, err } = await execute('cli/fastpaca.js', ['import', '--dry-run', file], place);
  assert.equal(code, 0, err);
  assert.match(out.slice(-200), new RegExp(`5,000 conversations with ${MB / 2},000 messages`));
});

const PEAK =
  'data:text/javascript,process.on("exit",()=>console.log(process.resourceUsage().maxRSS>>10))';

/** A gzip file with `start`, `mib` MiB of `filling`, and `end`. */
function packed(start: string, filling: string, mib: number, end = ''): Buffer {
  const block = gzipSync(filling.repeat(Math.ceil(2 ** 20 / filling.length)));
  return Buffer.concat([gzipSync(start), ...Array<Buffer>(mib).fill(block), gzipSync(end)]);
}

function assertRefused(content: Buffer, expected: RegExp, settings = {}): void {
  const args = [HEAP, '--import', PEAK, 'cli/fastpaca.js', 'import', '--dry-run', '-'];
  const env = { ...process.env, ...settings };
  const options = { cwd: ROOT, env, input: content, encoding: 'utf8' } as const;
  const { status, stdout, stderr } = spawnSync(process.execPath, args, options);
  assert.match(stderr, expected);
  assert.deepEqual([status, stderr.trim().split('\n').length], [1, 1], stderr);
  assert.ok(Number(stdout) < 300e6 / 2 ** 20, `${stdout} MiB`);
}

test('a record above 256 MiB is refused with its line, within 300 MB', () => {
  const expected = /line 2: a record is larger than 256 MiB/;
  assertRefused(packed('\n{"content":"[', 'x', 260), expected);
  assertRefused(packed('\n{"chat":{"messages":[', `${RECORD},`, 260), expected);
  assertRefused(packed('id,messages\n1,"[', `${RECORD.replaceAll('"', '""')},`, 260), expected);
});

test('a message with a speaker and more than 48 MiB is refused before it is parsed', () => {
  const part = `${JSON.stringify({ type: 'text', text: TEXT })},`;
  for (const [start, filling, end] of [
    ['{"messages":[\n{"role":"tool","content":[', part, '{}]}]}'],
    ['\n{"role":"tool","content":[', part, '{}]}'],
    ['[\n{"content":{"rows":[', '123456789.25,', '0]},"role":"tool"}]'],
    ['\n{"role":"tool","content":"', '[INFO] started\\n', '"}'],
    ['role,content\ntool,"[', part.replaceAll('"', '""'), '{}]"'],
    ['Sender,text\nbot,"[', part.replaceAll('"', '""'), '{}]"'],
    ['{"conversations":[\n{"from": "gpt","value":"[', 'word ', '"}]}'],
    ['\n{"sender":"assistant","content":[', part, '{}]}'],
    ['[\n{"type":"ai","data":{"content":[', part, '{}],"type":"ai"}}]'],
    ['[\n{"role":"tool","content":[{"type":"user"},', part, '{}]}]'],
    ['[\n{"parts":[', part, '{}],"kind":"response"}]'],
    ['[\n{"message":{"author":{"role":"tool"},"content":{"parts":[', part, '{}]}}}]'],
  ] as const) {
    assertRefused(packed(start, filling, 54, end), /line 2: a message has more than 48 MiB/);
  }
});

test('a dry run refuses a message above 48 MiB that only its reader knows as one', async () => {
  const texts = Array.from({ length: 49 }, () => ({ type: 'text', text: 'a b '.repeat(2 ** 18) }));
  const messages = JSON.stringify([{ role: 'user', content: texts }]);
  const args = ['import', '--dry-run', save(JSON.stringify([{ messages }]))];
  const { code, err } = await execute('cli/fastpaca.js', args, { cwd: directory, env: {} });
  assert.match(err, /line 1.*: a message has more than 48 MiB/);
  assert.equal(code, 1);
});

test('a record above 48 MiB passes if its messages fit a request', () => {
  const call = `${JSON.stringify({ type: 'function_call_output', output: TEXT })},`;
  // These fail only for the small heap of the test.
  for (const [start, filling, end] of [
    ['[{"messages":[{"role":"user","content":"Hi"},', call, '{}]}]'],
    ['[{"messages":[', `${RECORD},`, '{}],"role":"admin"}]'],
    ['[{"from":"2026-01-01","author":"Ann","content":[', call, '{}]}]'],
    ['[{"type":"bot","text":"Title","messages":[', call, '{}]}]'],
    ['id,from,messages\n1,bot,"[', call.replaceAll('"', '""'), '{}]"'],
    ['{"role":"user","content":"', '\\u00e9', '"}'],
  ] as const) {
    assertRefused(packed(start, filling, 54, end), /of memory/);
  }
  const message = packed('[{"role":"tool","content":[', call, 54, '{}]}]');
  assertRefused(message, /of memory/, { FASTPACA_MAX_BODY_BYTES: String(64 * 2 ** 20) });
});

test('a text or a file that nodes refuse is refused before it is parsed', () => {
  assertRefused(packed('[{},\n{"content":"', 'a b', 33, '"}]'), /line 2: .*byte 5 .*32 MiB/);
  assertRefused(packed('role,content\nuser,', 'x', 44), /line 2: .*text or file .*32 MiB/);
  // These pass, and fail only for the small heap of the test.
  assertRefused(packed('{"content":"', 'AAAAAAA\\/', 47, '"}'), /of memory/);
  assertRefused(packed('{"content":"', '\\u00e9 ', 40, '"}'), /of memory/);
});

test('input that the heap has no room for is refused with its place', () => {
  const needs = (subject: string): RegExp =>
    new RegExp(`line \\d+: ${subject} needs about \\d+ MiB of memory; .*--max-old-space-size`);
  assertRefused(packed('{"role":"user","content":"', 'x', 40, '"}'), needs('the record'));
  assertRefused(packed('role,content\nuser,', 'x', 40), needs('the record'));
  assertRefused(packed('{"role":"user","parts":{"a":[', '{},', 6, '{}]}}'), needs('the record'));
});
