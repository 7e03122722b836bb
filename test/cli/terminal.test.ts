/** Tables of the command line on a terminal. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { stripVTControlCharacters } from 'node:util';
import { table } from '../../cli/src/terminal.ts';

test('a long id has a line of its own, and its row stays in the columns', (t) => {
  const { isTTY, columns } = process.stdout;
  t.after(() => void Object.assign(process.stdout, { isTTY, columns }));
  Object.assign(process.stdout, { isTTY: true, columns: 80 });
  const long = 'x'.repeat(70);
  const text = table<string>(
    [
      { title: 'ID', cell: (id) => id },
      { title: 'TEXT', cell: () => 'Hello', isText: true },
    ],
    ['chat', long],
  );
  assert.equal(stripVTControlCharacters(text), `ID    TEXT\nchat  Hello\n${long}\n      Hello`);
});
