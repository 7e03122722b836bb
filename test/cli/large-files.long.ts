/** Files larger than the heap are read with bounded memory, and records beyond the limit are refused. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { commandOf, execute, ROOT } from '../support/programs.ts';
import { directory, save } from './files-fixtures.ts';

const MB = Number(process.env['FILE_MB'] ?? 60);
const heapOf = (mib: number) => `--max-old-space-size=${MB < 1000 ? mib : 128}`;
const HEAP = heapOf(64);
const TEXT = 'Where is my café order? '.repeat(39);
const RECORD = JSON.stringify({ id: 1234567, role: 'user', content: TEXT });
/** Fills a file sooner. */
const LONG_RECORD = RECORD.replace(TEXT, TEXT.repeat(50));
const COUNT = `import { openBytes, sourcesIn } from './cli/src/files/index.ts';
  const [source] = await sourcesIn(await openBytes(process.argv[1]));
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
    const out = execFileSync(process.execPath, [heapOf(32), '-e', COUNT, path], {
      cwd: ROOT,
    }).toString();
    const { count, mib } = JSON.parse(out) as { count: number; mib: number };
    assert.equal(count, MB * 1000 + 1);
    assert.ok(mib < 400, `${mib} MiB`);
  });
}

test('interleaved rows in one JSON value are imported', async () => {
  // Each turn has 10 MB. All exceed the heap, and the 64 MiB after which an import uses a file.
  const turns = Math.max(8, MB / 10);
  const file = save('{"messages":[');
  const content = 'word '.repeat(400);
  for (let turn = 0; turn < turns; turn++) {
    const rows = Array.from({ length: 5000 }, (_, chatId) =>
      JSON.stringify({ id: turn, chatId, role: 'user', content }),
    );
    appendFileSync(file, `${turn === 0 ? '' : ','}${rows.join()}`);
  }
  appendFileSync(file, ']}');
  const place = { cwd: directory, env: { NODE_OPTIONS: HEAP } };
  const { code, out, err } = await execute('cli/fastpaca.js', ['import', '--dry-run', file], place);
  assert.equal(code, 0, err);
  assert.match(out.slice(-200), new RegExp(`5,000 conversations with ${5 * turns},000 messages`));
});

/** A gzip file with `start`, `mib` MiB of `filling`, and `end`. */
function packed(start: string, filling: string, mib: number, end = ''): Buffer {
  const block = gzipSync(filling.repeat(Math.ceil(2 ** 20 / filling.length)));
  return Buffer.concat([gzipSync(start), ...Array<Buffer>(mib).fill(block), gzipSync(end)]);
}

function dryRun(input: Buffer, settings: NodeJS.ProcessEnv) {
  const [command, ...args] = [...commandOf('cli/fastpaca.js'), 'import', '--dry-run', '-'];
  const env = { ...process.env, ...settings };
  return spawnSync(command, args, { cwd: ROOT, env, input, encoding: 'utf8' });
}

test('a record above 256 MiB is refused with its line, before it is parsed', () => {
  for (const [start, filling] of [
    ['\n{"content":"[', 'x'],
    ['\n{"chat":{"messages":[', `${LONG_RECORD},`],
    ['id,messages\n1,"[', `${LONG_RECORD.replaceAll('"', '""')},`],
  ] as const) {
    const { status, stderr } = dryRun(packed(start, filling, 257), { NODE_OPTIONS: HEAP });
    assert.match(stderr, /^.*line 2: a record is larger than 256 MiB.*\n$/);
    assert.equal(status, 1);
  }
});

test('a message must fit a request, and a record with several need not', () => {
  const part = `${JSON.stringify({ type: 'text', text: TEXT.repeat(20) })},`;
  const message = packed('\n{"role":"user","content":[', part, 49, '"."]}');
  assert.match(dryRun(message, {}).stderr, /line 2: a message has more than 48 MiB/);
  assert.equal(dryRun(message, { FASTPACA_MAX_BODY_BYTES: String(64 * 2 ** 20) }).status, 0);
  const record = packed('[{"messages":[', `${LONG_RECORD},`, 49, `${RECORD}]}]`);
  assert.match(dryRun(record, {}).stdout, /Would import 1 conversation/);
});

test('a record with too many values is refused before it is parsed', () => {
  const values = `[${'[],'.repeat(999)}[]],`;
  // The second record is a list that its reader needs whole.
  for (const [start, end] of [
    ['\n{"role":"user","content":{"a":[', '0]}}'],
    ['\n{"messages":[{"role":"user","content":"Hi"}],"data":[', '0]}'],
  ] as const) {
    const { stderr } = dryRun(packed(start, values, 30, end), { NODE_OPTIONS: HEAP });
    assert.match(stderr, /^.*line 2.*: a record has more than 10 million JSON values.*\n$/);
  }
});

test('a dry run refuses a text above 32 MiB, and takes a file with more base64', () => {
  const text = packed('\n{"role":"user","content":"', 'a b', 33, '"}');
  assert.match(dryRun(text, {}).stderr, /line 2: a text or file has more than 32 MiB/);
  assert.equal(dryRun(text, { FASTPACA_MAX_MESSAGE_BYTES: String(40 * 2 ** 20) }).status, 0);
  const start = '{"role":"user","content":[{"type":"file","url":"data:image/png;base64,';
  assert.equal(dryRun(packed(start, 'AAAA', 33, '"}]}'), {}).status, 0);
});
