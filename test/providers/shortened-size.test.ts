/** A shortened result is about as large as it counts, whatever stands at its ends. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Encodings } from '../../src/ingest/tokenizer/estimate.ts';
import { headAndTail } from '../../src/providers/head-and-tail.ts';

const ROOM = 4000;
const encoding = await new Encodings().load('o200k_base');
const count = (text: string): number => encoding.count(text);
const read = (path: string): string => readFileSync(new URL(path, import.meta.url), 'utf8');
const lines = (line: (i: number) => string): string =>
  Array.from({ length: 1000 }, (_, i) => line(i)).join('\n');
const shorten = (text: string, isLegacy = false): string =>
  headAndTail(text, { tokens: count(text), room: ROOM, isLegacy });

const lockEntry = (i: number) => ({
  version: `4.0.${i}`,
  integrity: `sha512-${hash('sha512', `${i}`, 'base64')}`,
  dev: true,
  license: 'MIT',
  engines: { node: '>=18' },
});

const PROSE = read('../../LICENSE').replace(/\s+/g, ' ').repeat(60);
const ENDS = {
  csv: lines((i) => `${i},${(i * 7) % 97},${i % 13},0.${(i * 31) % 1000}`),
  json: lines((i) => JSON.stringify({ [`node_modules/a-${i}`]: lockEntry(i) }, null, 2)),
  rows: lines((i) => JSON.stringify({ id: i, name: `row ${i}`, tags: ['a', 'b'], ok: true })),
  log: lines((i) => `2026-01-01T10:00:${i % 60}Z INFO req=${hash('md5', `${i}`)} GET /v1/a ${i}ms`),
  code: lines((i) => `  if (rows[${i}]?.isDone !== true) { sum += getValue(ctx, 'k', i); }`),
  markdown: lines(
    (i) => `| \`limit_${i}\` | Returns at most [${i} messages](api.md#pages), the newest first. |`,
  ),
  chinese: lines(() => '服务器收到请求后，会先检查权限，再把消息写入日志。'),
  japanese: lines(() => 'サーバーは要求を受け取ると、権限を確認して記録します。'),
  base64: lines((i) => hash('sha512', `${i}`, 'base64')),
};

for (const [name, ends] of Object.entries(ENDS)) {
  test(`head and tail exceed their space by a tenth at most: ${name}`, () => {
    const tokens = count(shorten(ends + PROSE + ends));
    assert.ok(tokens <= ROOM * 1.1 && tokens > ROOM * 0.6, `${tokens} tokens`);
  });
}

test('prose fills its space', () => {
  const russian = lines(() => 'Сервер проверяет права и записывает сообщение в журнал.');
  for (const text of [PROSE, russian, ENDS.markdown]) {
    const tokens = count(shorten(text));
    assert.ok(tokens > ROOM * 0.85, `${tokens} tokens`);
  }
});

test('a legacy result is cut by the average bytes of a token alone', () => {
  const text = ENDS.csv + PROSE + ENDS.csv;
  const each = Math.floor((text.length * ROOM) / count(text) / 2);
  const note = `\n[… ${text.length - 2 * each} characters not shown …]\n`;
  assert.equal(shorten(text, true), text.slice(0, each) + note + text.slice(-each));
});
