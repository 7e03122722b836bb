/** The runner's end of an application process: starts it, sends commands, reads replies. */
import { spawn } from 'node:child_process';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { PYTHON } from '../packages/index.ts';
import type { Commands, Program, Replies } from './types.ts';

export interface ApplicationProcess<C = Commands, R = Replies> {
  /** One command at a time. Throws if the process ends. */
  send<K extends keyof C & keyof R & string>(kind: K, command: C[K]): Promise<R[K]>;
  stop(): Promise<void>;
}

/** Packages must report to nobody while they are measured. */
const ENV = {
  NODE_ENV: 'production',
  MASTRA_TELEMETRY_DISABLED: '1',
  LANGSMITH_TRACING: 'false',
  OPENAI_AGENTS_DISABLE_TRACING: '1',
};

function commandLine(program: Program | 'agents', profiles: string | null): [string, string[]] {
  if (program === 'agents') return [PYTHON, [join(import.meta.dirname, 'agents_sessions.py')]];
  const args = [join(import.meta.dirname, 'worker.ts'), program];
  if (profiles !== null) args.unshift('--cpu-prof', `--cpu-prof-dir=${resolve(profiles, program)}`);
  return [process.execPath, args];
}

export function startApplication(
  program: Program | 'agents',
  profileDirectory: string | null,
): ApplicationProcess {
  return startProcess(program, commandLine(program, profileDirectory));
}

/** Commands are JSON lines on standard input; replies are JSON lines on descriptor 3. */
export function startProcess<C, R>(
  program: string,
  [file, args]: [string, string[]],
): ApplicationProcess<C, R> {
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
