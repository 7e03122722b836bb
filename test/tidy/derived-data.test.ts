/** ERASURE.md lists every table, field and cache that can hold words, and none that is gone. */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import { TABLES } from '../../src/storage/disk-format.ts';
import { ROOT } from '../support/programs.ts';

const read = (path: string) => readFileSync(join(ROOT, path), 'utf8');
const filesOf = (...patterns: string[]) => globSync(patterns, { cwd: ROOT });
const groupsOf = (text: string, pattern: RegExp) =>
  [...text.matchAll(pattern)].map((match) => match.slice(1).find(Boolean) ?? '');

/** The names in each of the first two cells of each row under this heading. */
function rowsUnder(heading: string): [string[], string[]][] {
  const section = read('ERASURE.md').split(`\n## ${heading}\n`)[1]?.split('\n## ')[0];
  const rows = (section ?? assert.fail(`no section ${heading}`)).matchAll(/^\| (`.+) \|$/gm);
  return [...rows].map(([, row = '']) => {
    const cells = row.split(' | ');
    assert.match(cells.at(-1) ?? '', /^[A-Z].+\.$/, `say how an erasure reaches ${cells[0]}`);
    const [first = '', second = ''] = cells;
    return [groupsOf(first, /`(.+?)`/g), groupsOf(second, /`(.+?)`/g)];
  });
}

const namesUnder = (heading: string) => rowsUnder(heading).flatMap(([names]) => names);
const fieldsUnder = (heading: string) =>
  rowsUnder(heading).flatMap(([owners, fields]) => fields.map((field) => `${owners[0]} ${field}`));

function assertListed(existing: readonly string[], listed: readonly string[]): void {
  const [all, known] = [new Set(existing), new Set(listed)];
  assert.deepEqual([...all.difference(known)], [], 'ERASURE.md lacks these');
  assert.deepEqual([...known.difference(all)], [], 'ERASURE.md lists these, which do not exist');
}

test('each table of the nodes is listed', () => {
  assertListed(TABLES, namesUnder('Tables of the nodes'));
});

test('each stored field that is a text or bytes is listed', () => {
  const text = String.raw`(?:\w+\()*(?:STRING|BYTES|OWN_BYTES)\b`;
  const field = new RegExp(String.raw`(\w+): (?:\[\d+, )?${text}|'(\w+)', ${text}`, 'g');
  // Commands are in the Raft log, which an erasure truncates whole.
  const files = filesOf('src/contexts/records/**/!(commands).ts', 'src/catalog/indexes/*.ts');
  const fields = files.flatMap((file) =>
    groupsOf(read(file), field).map((name) => `${basename(file)} ${name}`),
  );
  assertListed(fields, fieldsUnder('Fields of the nodes'));
});

test('each field of a receipt that is no number or flag is listed', () => {
  const [body = ''] = groupsOf(
    read('src/gateway/end/receipt.ts'),
    /interface Receipt \{(.+?)\n\}/gs,
  );
  const fields = groupsOf(body, /^ {2}readonly (\w+)\??: (?!number|boolean|true)/gm);
  assertListed(fields, namesUnder('Receipts'));
});

test('each table of Postgres is listed, with its columns that are no number, time or flag', () => {
  const sql = filesOf('archiver/**/*.ts').map(read).join('\n');
  const created = sql.matchAll(/CREATE TABLE (?:IF NOT EXISTS )?(\w+) \((.+?)(?:\n\)|\)')/gs);
  const altered = sql.matchAll(/ALTER TABLE (\w+)( ADD .+?)[;`]/gs);
  const plain = String.raw`bigint|integer|boolean|timestamptz|date|numeric|double|xid8|uuid`;
  const column = new RegExp(String.raw`(?:^ {2}| ADD )(?!context_id)([a-z_]+) (?!${plain})`, 'gm');
  const parts = [...created, ...altered].map(([, table = '', body = '']) => ({ table, body }));
  assertListed(
    parts.map(({ table }) => table),
    namesUnder('Postgres'),
  );
  assertListed(
    parts.flatMap(({ table, body }) => groupsOf(body, column).map((name) => `${table} ${name}`)),
    fieldsUnder('Postgres'),
  );
});

test('each file with a cache is listed', () => {
  const files = filesOf('src/**/!(lru-cache).ts', 'archiver/**/*.ts');
  const caching = files.filter((file) => /new LruCache\b|class \w*Cache/.test(read(file)));
  assertListed(caching, namesUnder('Memory'));
});
