/** The command line on a terminal: tables, questions, and its default address. */
import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { stripVTControlCharacters } from 'node:util';
import { Command } from 'commander';
import { assertConfirmed } from '../../cli/src/commands/rm.ts';
import { connectionOf } from '../../cli/src/connection.ts';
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

test('only a yes confirms an erasure', async (t) => {
  const terminal = () => Object.assign(new PassThrough(), { isTTY: true });
  t.mock.getter(process, 'stderr', terminal);
  for (const [answer, isSure] of Object.entries({ y: true, Yes: true, n: false, '': false })) {
    const input = terminal().end(`${answer}\n`);
    t.mock.getter(process, 'stdin', () => input);
    const asked = assertConfirmed(new Command(), 'Erase?');
    await (isSure ? asked : assert.rejects(asked, /nothing was changed/));
  }
});

test('the default address is http://localhost:4000', async (t) => {
  t.mock.property(process, 'env', {});
  assert.deepEqual((await connectionOf(new Command())).urls, ['http://localhost:4000']);
});
