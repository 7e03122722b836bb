/** An operator's shell with fastpaca, fastpaca-off-site and restic, and the commands of the docs. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT, writeFastpaca } from '../../support/programs.ts';
import { LAZY_GC, tool } from '../../support/tools.ts';

export type Variables = Readonly<Record<string, string>>;

export interface Snapshot {
  readonly id: string;
  readonly time: string;
  readonly hostname: string;
}

/** The first code block of a page that has this text. */
export function documented(page: string, text: string): string {
  const blocks = readFileSync(join(ROOT, page), 'utf8').matchAll(/^ *```\w*\n(.*?)^ *```/gms);
  const found = [...blocks].map(([, block = '']) => block).find((block) => block.includes(text));
  return found ?? assert.fail(`${page} has no code block with ${text}`);
}

export class Terminal {
  readonly dir: string;
  private readonly env: Variables;

  /** `dir` is created, and is the working directory and the home. */
  constructor(dir: string, env: Variables = {}) {
    const bin = join(dir, 'bin');
    mkdirSync(bin, { recursive: true });
    writeFastpaca(bin);
    symlinkSync(join(ROOT, 'deploy/fastpaca-off-site'), join(bin, 'fastpaca-off-site'));
    symlinkSync(tool('restic', 'backup'), join(bin, 'restic'));
    this.dir = dir;
    this.env = {
      ...LAZY_GC,
      PATH: `${bin}:${process.env['PATH']}`,
      HOME: dir,
      NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] ?? '',
      ...env,
    };
  }

  /** `stop` signals all processes of the lines, as systemd does. */
  start(lines: string, env: Variables = {}) {
    // timeout leads a process group, and passes a signal on to all of it.
    const child = spawn('timeout', ['300', 'bash', '-ec', lines], {
      cwd: this.dir,
      env: { ...this.env, ...env },
    });
    const job = {
      output: '',
      code: once(child, 'close').then(([code]): unknown => code),
      stop: (): Promise<unknown> => {
        child.kill();
        return job.code;
      },
    };
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (data) => (job.output += String(data)));
    }
    return job;
  }

  /** Resolves with both outputs, if the lines exit with this code. */
  async run(lines: string, env: Variables = {}, code = 0): Promise<string> {
    const job = this.start(lines, env);
    assert.equal(await job.code, code, `${lines}\n${job.output}`);
    return job.output;
  }

  /** The oldest first. */
  async snapshots(env: Variables = {}): Promise<Snapshot[]> {
    const all: Snapshot[] = JSON.parse(await this.run('restic snapshots --json --no-lock', env));
    return all.toSorted((a, b) => Date.parse(a.time) - Date.parse(b.time));
  }
}
