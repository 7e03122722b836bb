/** The runner's end of an application process: starts it, sends commands, reads replies. */
import { spawn } from 'node:child_process';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { PYTHON } from '../packages/index.ts';
import type { Commands, Replies } from './types.ts';
import type { Program as JavaScriptProgram } from './worker.ts';

export type Program = JavaScriptProgram | 'agents.py' | 'drafts.py' | 'redis-streams.py';

export interface ApplicationProcess {
  /** One command at a time. Throws if the process ends. */
  send<K extends keyof Commands>(kind: K, command: Commands[K]): Promise<Replies[K]>;
  stop(): Promise<void>;
}

/** Packages must report to nobody while they are measured. */
const ENV = {
  NODE_ENV: 'production',
  MASTRA_TELEMETRY_DISABLED: '1',
  LANGSMITH_TRACING: 'false',
  OPENAI_AGENTS_DISABLE_TRACING: '1',
};

function commandLine(program: Program, profiles: string | null): [string, string[]] {
  const worker = join(import.meta.dirname, 'worker');
  if (program.endsWith('.py')) return [PYTHON, ['-B', `${worker}.py`, program]];
  const args = [`${worker}.ts`, program];
  if (profiles !== null) args.unshift('--cpu-prof', `--cpu-prof-dir=${resolve(profiles, program)}`);
  return [process.execPath, args];
}

export function startApplication(program: Program, profiles: string | null): ApplicationProcess {
  const [file, args] = commandLine(program, profiles);
  const child = spawn(file, args, {
    stdio: ['pipe', 2, 2, 'pipe'],
    env: { ...process.env, ...ENV },
  });
  const kill = (): void => void child.kill('SIGKILL');
  process.prependListener('exit', kill);
  const exit = new Promise((done) => child.once('exit', done));
  const replies = createInterface({ input: child.stdio[3] as Readable })[Symbol.asyncIterator]();
  // The missing reply reports a process that has ended.
  child.stdin?.on('error', () => undefined);
  return {
    async send(kind, command) {
      child.stdin?.write(`${JSON.stringify({ kind, ...command })}\n`);
      const { value, done } = await replies.next();
      if (done) throw new Error(`the application ${program} ended during ${kind}; see its output`);
      return JSON.parse(value);
    },
    async stop() {
      child.stdin?.end();
      await exit;
      process.off('exit', kill);
    },
  };
}
