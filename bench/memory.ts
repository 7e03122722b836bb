/**
 * Resident memory of one node through imports by the command line, and after them (Linux).
 * `npm run bench -- memory [--imports 20] [--megabytes 100] [--rest 60]`
 */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs, promisify } from 'node:util';
import { ClusterProcesses } from '../test/support/processes.ts';

const CLI = join(import.meta.dirname, '../cli/fastpaca.js');
const MESSAGES = 50;
const WORDS =
  'the agent asked for a summary of last quarter and several invoices were missing'.split(' ');

const { values } = parseArgs({
  options: {
    imports: { type: 'string', default: '20' },
    megabytes: { type: 'string', default: '100' },
    rest: { type: 'string', default: '60' },
  },
});
for (const [name, value] of Object.entries(values)) {
  if (!/^[1-9]\d*$/.test(value)) throw new Error(`--${name} is ${value}. Pass a positive integer.`);
}

/** Questions of 50 words and answers of 600. */
function* conversations(name: string): Generator<string> {
  const word = (): string | undefined => WORDS[Math.floor(Math.random() * WORDS.length)];
  const messages = JSON.stringify(
    Array.from({ length: MESSAGES }, (_, i) => ({
      role: i % 2 === 0 ? 'user' : 'assistant',
      content: Array.from({ length: i % 2 === 0 ? 50 : 600 }, word).join(' '),
    })),
  );
  for (let i = 0; i * messages.length < Number(values.megabytes) * 1e6; i++) {
    yield `{"id":"${name}-${i}","messages":${messages}}\n`;
  }
}

function report(moment: string, pid: number): void {
  const status = readFileSync(`/proc/${pid}/status`, 'latin1');
  const cells = ['VmRSS', 'RssAnon', 'RssFile', 'VmHWM'].map((field) =>
    Math.round(Number(new RegExp(`${field}:\\s+(\\d+)`).exec(status)?.[1]) / 1024),
  );
  console.log(`| ${[moment, ...cells].join(' | ')} |`);
}

const cluster = await ClusterProcesses.start(1, { FASTPACA_LOG_LEVEL: 'warn' });
try {
  const file = join(cluster.dir, 'chats.jsonl');
  console.log('| MiB | resident | allocated | mapped files | peak |\n|---|--:|--:|--:|--:|');
  for (const { pid, url } of cluster.nodes) {
    report('ready', pid);
    for (let i = 1; i <= Number(values.imports); i++) {
      await writeFile(file, conversations(`import-${i}`));
      await promisify(execFile)(process.execPath, [CLI, 'import', file], {
        env: { FASTPACA_URL: url },
      });
      report(`import ${i}`, pid);
    }
    await sleep(Number(values.rest) * 1000);
    report(`${values.rest} s later`, pid);
  }
} finally {
  await cluster.stop();
}
