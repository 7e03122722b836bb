/** `fastpaca audit verify` on trails of the node's writer, as they are and after changes. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { LINE, Trail } from '../access/audit-trail.ts';
import { execute } from '../support/programs.ts';
import { newDirectory } from '../storage/stores.ts';

const OLD = JSON.stringify({ time: '2026-01-05T09:30:00.000Z', node: 'node-1', type: 'audit' });
const LOG = '{"level":"info","time":"2026-01-05T09:30:00.000Z","node":"node-1","type":"peer"}';
const text = (lines: readonly string[]): string => lines.map((line) => `${line}\n`).join('');

function setUp() {
  const cwd = newDirectory();
  const trail = new Trail(cwd);
  trail.run(6);
  const lines = trail.texts();
  const verify = (files: Record<string, string | Buffer>, ...options: string[]) => {
    for (const [name, content] of Object.entries(files)) fs.writeFileSync(join(cwd, name), content);
    const args = ['audit', 'verify', ...Object.keys(files), ...options];
    return execute('cli/fastpaca.js', args, { cwd, env: {} });
  };
  const at = (n: number): string => lines[n - 1] ?? '';
  const checkpoint = (n: number): string => `node-1:${n}:${hash('sha256', at(n))}`;
  return { cwd, trail, lines, at, checkpoint, verify };
}

test('a whole chain passes, however it was saved or collected', async () => {
  const { lines, checkpoint, verify } = setUp();
  const forms: Record<string, string | Buffer>[] = [
    { a: lines.join('\n') },
    { a: `\ufeff${lines.join('\r\n')}\r\n\r\n` },
    { a: Buffer.from(`\ufeff${lines.join('\r\n')}`, 'utf16le') },
    { a: text(lines.flatMap((line) => [LOG, 'plain text', line])) },
    { a: text(lines.map((line) => `[pod/node-1] 2026-01-05T09:30:00Z ${line}`)) },
    { a: `${'\0'.repeat(3_000_000)}${text(lines)}` },
    {
      a: text(lines.slice(4)),
      b: '',
      c: gzipSync(text(lines.slice(0, 2))),
      d: text(lines.slice(2, 4)),
    },
  ];
  for (const [i, files] of forms.entries()) {
    const { code, out, err } = await verify(files);
    assert.equal(code, 0, `${i}: ${out}${err}`);
    assert.match(out, /node-1: 6 lines verified, n=1 to 6, /);
    assert.ok(out.endsWith(`  last: ${checkpoint(6)}\n`));
  }
});

test('a changed, removed, inserted or reordered line is named with file and line', async () => {
  const { lines, at, verify } = setUp();
  const forged = at(3).replace('zoë', 'eve');
  const cases: [lines: string[], first: RegExp][] = [
    [lines.with(2, forged), /^a, line 3: changed/],
    [lines.with(2, `${at(3)} `), /^a, line 3: changed/],
    [lines.with(2, at(3).replace('"n":3', '"n":"3"')), /^a, line 3: changed/],
    [lines.with(2, at(3).slice(0, 50)), /^a, line 4: removed or moved: n=3 /],
    [lines.with(0, at(1).replace('"audit"', '"Audit"')), /^a, line 1: changed/],
    [lines.with(5, at(6).replace(/\}$/, ',}')), /^a, line 6: changed/],
    [lines.toSpliced(2, 2), /^a, line 3: removed or moved: n=3 to 4 /],
    [lines.toSpliced(2, 0, forged), /^a, line 4: inserted: .* and in a, line 3/],
    [lines.toSpliced(3, 0, at(1)), /^a, line 4: reordered or inserted/],
    [lines.toSpliced(3, 0, OLD), /^a, line 4: inserted/],
    [[OLD, ...lines.slice(1)], /^a, line 1: inserted/],
    [lines.toSpliced(2, 2, at(4), at(3)), /^a, line 3: removed or moved.*\na, line 4: reordered/],
  ];
  for (const [changed, first] of cases) {
    const { code, out, err } = await verify({ a: text(changed) });
    assert.equal(code, 1, String(first));
    assert.match(out, first);
    assert.doesNotMatch(out, /lines verified/);
    assert.match(err, /^fastpaca: the audit trail is not verified: \d problem/);
  }
  const gap = await verify({ b: text(lines.slice(4)), a: text(lines.slice(0, 2)) });
  assert.match(gap.out, /^b, line 1: removed or moved: n=3 to 4 of node-1 .* a, line 2/);
  const end = await verify({ b: text(lines.slice(3)), a: text([at(1), at(2), forged]) });
  assert.match(end.out, /^a, line 3: changed/);
});

test('--expect shows a changed or removed end', async () => {
  const { lines, at, checkpoint, verify } = setUp();
  const cases: [lines: string[], expected: number, code: number][] = [
    [lines, 6, 0],
    [lines.slice(3), 3, 0],
    [lines.slice(4), 3, 1],
    [lines.slice(0, 5), 6, 1],
    [lines.with(5, at(6).replace('zoë', 'eve')), 6, 1],
  ];
  for (const [given, n, code] of cases) {
    assert.equal((await verify({ a: text(given) }, '--expect', checkpoint(n))).code, code);
  }
  assert.equal((await verify({ a: text(lines) }, '--expect', 'node-1:6')).code, 2);
});

test('lines without a chain and empty files are never verified', async () => {
  const { lines, verify } = setUp();
  const upgraded = await verify({ a: text([OLD, OLD, ...lines]) });
  assert.equal(upgraded.code, 0);
  assert.match(
    upgraded.out,
    /a has 2 lines .*\nNOT verified: 2 lines without a chain\nnode-1: 6 lines/,
  );
  for (const a of [text([OLD]), '', text([LOG])]) {
    const { code, out } = await verify({ a });
    assert.equal(code, 1);
    assert.match(out, /^there is no audit line with a chain/);
  }
  const missing = await verify({}, 'absent');
  assert.deepEqual([missing.code, /cannot read absent/.test(missing.err)], [2, true]);
  const damaged = await verify({ a: gzipSync(text(lines)).subarray(0, -20) });
  assert.deepEqual([damaged.code, /gzip data is truncated/.test(damaged.err)], [1, true]);
});

test('mixed nodes, a line torn within a character and lost lines are reported', async () => {
  const { cwd, trail, at, verify } = setUp();
  new Trail(cwd, 'node-2').run(2);
  const bytes = Buffer.from(at(6));
  fs.appendFileSync(trail.path, bytes.subarray(0, bytes.indexOf('ë') + 1));
  trail.run(1);
  const { code, out } = await verify({}, 'audit.jsonl', './audit.jsonl', '--json');
  const result = JSON.parse(out);
  assert.deepEqual([code, result.ok, result.lost], [0, true, 1]);
  assert.match(out, /"node":"node-1","lines":7,.*"node":"node-2","lines":2,/);
  assert.match(out, /"line":9,"message":"incomplete line/);
});

test('a chain that begins again is reported', async (t) => {
  const { trail, lines, verify } = setUp();
  for (const path of [trail.path, trail.dataDir]) fs.rmSync(path, { recursive: true });
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 1000 });
  trail.run(2);
  const { code, out } = await verify({ b: text(trail.texts()), a: text(lines.slice(3)) });
  assert.equal(code, 1);
  assert.match(out, /^b, line 1: node-1 begins a new chain after a, line 3/);
});

test('a trail larger than the heap is verified, and its problems are counted', async () => {
  const { cwd, trail } = setUp();
  const log = trail.open();
  for (let i = 0; i < 100_000; i++) log.write({ ...LINE, context: 'c'.repeat(256) });
  log.close();
  fs.writeFileSync(join(cwd, 'reversed'), text(trail.texts().reverse()));
  const env = { NODE_OPTIONS: '--max-old-space-size=40' };
  const verify = (file: string) =>
    execute('cli/fastpaca.js', ['audit', 'verify', file], { cwd, env });
  assert.match((await verify('audit.jsonl')).out, /100,006 lines verified/);
  assert.match((await verify('reversed')).out, /\nand 99905 more\n/);
});
