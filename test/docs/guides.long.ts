/**
 * Runs the `console` blocks of each page in order, in one terminal.
 *
 *   $ command          must succeed, unless the page shows its output
 *   output             must be printed; … stands for any text, and all white space is alike
 *   $ fastpaca start   runs until the next one. A page without it gets a node with the upstream echo.
 *
 * A page whose commands name DATABASE_URL gets an empty Postgres in that variable.
 */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { openDatabase } from '../support/postgres/postgres.ts';
import { until } from '../support/processes.ts';
import { ROOT } from '../support/programs.ts';
import { Terminal } from './terminal.ts';

/** A command goes on after a backslash, and through a here-document. */
const COMMAND = /^.*<<-?'?(\w+)'?.*\n(?:.*\n)*?\1\n|^(?:.*\\\n)*.*\n/;
const START = /\bfastpaca start\b(?!.*--(?:check|help))/;
/** Their output may lag behind the command before, so they are repeated. */
const READING =
  /^(?:psql|jq -c|fastpaca (?:costs|window|ls|search|cluster status)|curl(?!.* (?:-d|--json|-X) ))/s;
/** By default, curl succeeds with any status. */
const STRICT_CURL = 'curl() { command curl --fail-with-body "$@"; }\n';
/** A page may leave notes out. Some appear only when a command has to wait. */
const NOTE = /^fastpaca: note: .*$/gm;
const LAG_MS = 20_000;

function stepsOf(page: string) {
  const blocks = readFileSync(join(ROOT, page), 'utf8').matchAll(/^```console\n(.*?)^```/gms);
  const steps = [...blocks].flatMap(([, block = '']) => block.split(/^\$ /m).slice(1));
  return steps.map((step) => {
    const [command = ''] = COMMAND.exec(step) ?? [];
    return { command, shown: step.slice(command.length).trim() };
  });
}

function matches(shown: string, output: string): boolean {
  const literal = (text: string) =>
    text.replaceAll(/\s/g, '').replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&');
  return new RegExp(`^${shown.split('…').map(literal).join('.*?')}$`).test(
    output.replaceAll(/\s/g, ''),
  );
}

async function check(terminal: Terminal, command: string, shown: string): Promise<void> {
  let printed = '';
  const holds = async () => {
    const { isOk, output } = await terminal.run(shown === '' ? STRICT_CURL + command : command);
    printed = output;
    if (shown === '') return isOk;
    return matches(shown, output) || matches(shown, output.replaceAll(NOTE, ''));
  };
  if (READING.test(command)) await until(`$ ${command}`, holds, LAG_MS, async () => printed);
  else assert.ok(await holds(), `$ ${command}${printed}`);
}

for (const page of globSync(['README.md', 'docs/**/*.md'], { cwd: ROOT })) {
  const steps = stepsOf(page);
  if (steps.length === 0) continue;
  test(page, async (t) => {
    const needsArchive = steps.some(({ command }) => command.includes('DATABASE_URL'));
    const database = needsArchive ? await openDatabase() : null;
    const terminal = await Terminal.open(
      database ? { DATABASE_URL: database.url.replaceAll('+', '%20') } : {},
    );
    t.after(() => terminal.stop().then(() => database?.close()));
    if (!steps.some(({ command }) => START.test(command)))
      await terminal.serve(
        `FASTPACA_ARCHIVER_ENABLED=${needsArchive} fastpaca start --upstream echo`,
      );
    for (const { command, shown } of steps) {
      if (!START.test(command)) await check(terminal, command, shown);
      else if (shown === '') await terminal.serve(command);
      else assert.fail("A server's output cannot be checked.");
    }
  });
}
