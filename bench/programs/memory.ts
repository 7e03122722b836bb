/**
 * Resident memory of one node through imports by the command line, and after them (Linux).
 */
import { execFile } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { ClusterProcesses } from '../../test/support/processes.ts';
import { flag, whole } from '../flags.ts';
import { residentMegabytes } from '../measure/resident.ts';
import { startProgram } from '../program.ts';
import { printHead, printRow } from '../report/table.ts';

const CLI = join(import.meta.dirname, '../../cli/fastpaca.js');
const MESSAGES = 50;
const WORDS =
  'the agent asked for a summary of last quarter and several invoices were missing'.split(' ');

const options = startProgram('memory', {
  imports: flag(whole, '20', 'imports in a row'),
  megabytes: flag(whole, '100', 'size of each'),
  rest: flag(whole, '60', 'seconds before the last sample'),
});

/** Questions of 50 words and answers of 600. */
function* conversations(name: string): Generator<string> {
  const word = (): string | undefined => WORDS[Math.floor(Math.random() * WORDS.length)];
  const messages = JSON.stringify(
    Array.from({ length: MESSAGES }, (_, i) => ({
      role: i % 2 === 0 ? 'user' : 'assistant',
      content: Array.from({ length: i % 2 === 0 ? 50 : 600 }, word).join(' '),
    })),
  );
  for (let i = 0; i * messages.length < options.megabytes * 1e6; i++) {
    yield `{"id":"${name}-${i}","messages":${messages}}\n`;
  }
}

function report(moment: string, pid: number): void {
  const cells = ['VmRSS', 'RssAnon', 'RssFile', 'VmHWM'].map((field) =>
    String(residentMegabytes(pid, field)),
  );
  printRow(moment, ...cells);
}

const cluster = await ClusterProcesses.start(1, { FASTPACA_LOG_LEVEL: 'warn' });
try {
  const file = join(cluster.dir, 'chats.jsonl');
  printHead('MiB', 'resident', 'allocated', 'mapped files', 'peak');
  for (const { pid, url } of cluster.nodes) {
    report('ready', pid);
    for (let i = 1; i <= options.imports; i++) {
      await writeFile(file, conversations(`import-${i}`));
      await promisify(execFile)(process.execPath, [CLI, 'import', file], {
        env: { FASTPACA_URL: url },
      });
      report(`import ${i}`, pid);
    }
    await sleep(options.rest * 1000);
    report(`${options.rest} s later`, pid);
  }
} finally {
  await cluster.stop();
}
