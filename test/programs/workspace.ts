/**
 * A small git repository in which a program runs with an empty environment and its own HOME.
 * Its proxy refuses everything, so it reaches only the servers on loopback.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, rm, utimes, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after } from 'node:test';
import { listen } from '../models/upstream/raw-upstream.ts';
import type { Ended } from '../support/programs.ts';
import { tool } from '../support/tools.ts';

/** Ends a program that loops. */
const RUN_MS_MAX = 240_000;
const FILE_TIME_S = 1_767_225_600;

export interface Launch {
  readonly command: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Contents by path. The program runs in `repo/`, and `home/` is its HOME. */
  readonly files?: Readonly<Record<string, string>>;
}

export interface Workspace {
  /** Each run gets new folders at the same path, because programs tell the model their path. */
  run(launch: Launch): Promise<Ended>;
}

async function startRefusingProxy(): Promise<string> {
  const server = createServer((_request, out) => out.writeHead(403).end());
  server.on('connect', (_request, socket) => {
    socket.on('error', () => socket.destroy());
    socket.end('HTTP/1.1 403 Forbidden\r\n\r\n');
  });
  return `http://127.0.0.1:${await listen(server)}`;
}

async function fill(root: string, files: Launch['files'] = {}): Promise<void> {
  await rm(root, { recursive: true, force: true });
  for (const folder of ['home', 'repo', 'tmp'])
    await mkdir(join(root, folder), { recursive: true });
  for (const [index, [path, content]] of Object.entries(files).entries()) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), content);
    // Claude Code lists files by their time, and equal times would differ from run to run.
    await utimes(join(root, path), FILE_TIME_S + index, FILE_TIME_S + index);
  }
  execFileSync(tool('git'), ['init', '--quiet', '--initial-branch=main', join(root, 'repo')]);
}

export async function createWorkspace(): Promise<Workspace> {
  const proxy = await startRefusingProxy();
  const root = await mkdtemp(join(tmpdir(), 'fastpaca-programs-'));
  after(() => rm(root, { recursive: true, force: true }));
  const environment = {
    PATH: '/usr/bin:/bin',
    HOME: join(root, 'home'),
    TMPDIR: join(root, 'tmp'),
    HTTP_PROXY: proxy,
    HTTPS_PROXY: proxy,
    NO_PROXY: '127.0.0.1',
  };

  async function run({ command, args, env, files }: Launch): Promise<Ended> {
    await fill(root, files);
    const child = spawn(command, args, {
      cwd: join(root, 'repo'),
      env: { ...environment, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: RUN_MS_MAX,
    });
    const output = Promise.all([text(child.stdout), text(child.stderr)]);
    await once(child, 'close');
    const [out, err] = await output;
    return { code: child.exitCode ?? -1, out, err };
  }
  return { run };
}

/** Files `f1.py` and following of the repository, each of about 1,000 tokens and unlike the others. */
export function sourceFiles(count: number): Record<string, string> {
  const files: Record<string, string> = {};
  for (let file = 1; file <= count; file++) {
    const functions = Array.from(
      { length: 50 },
      (_, line) => `def price_${file}_${line}(amount):\n    return amount * ${line} + ${file}\n`,
    );
    files[`repo/f${file}.py`] = functions.join('');
  }
  return files;
}
