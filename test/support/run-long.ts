/**
 * `npm run test:long`: runs all *.long.ts, two files at a time. `node --test` would run them by
 * name, and a long file at the end would leave a core idle.
 */
import { globSync } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import { run } from 'node:test';
import report from './reporter.ts';

/** Folders with files of a minute or more. */
const FIRST = 'torture cluster streams chat sdk replication deploy console storage transport'.split(
  ' ',
);

function rank(file: string): number {
  const index = FIRST.findIndex((folder) => file.startsWith(`test/${folder}/`));
  return index === -1 ? FIRST.length : index;
}

const files = globSync('test/**/*.long.ts')
  .toSorted()
  .toSorted((a, b) => rank(a) - rank(b));
const events = run({ files, concurrency: 2, timeout: 600_000 });
events.on('test:summary', ({ success }) => {
  if (!success) process.exitCode = 1;
});
await pipeline(events, report, process.stdout);
