/** The end of `fastpaca backup`: runs the command of --then, and records the result in the cluster. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { resolve } from 'node:path';
import { InvalidArgumentError, Option, type Command } from 'commander';
import { messageOf } from '../../../src/base/errors.ts';
import { connect, isJson } from '../connection.ts';
import { CliError, ExitCode, failureOf } from '../errors.ts';
import { EXIT_CODES } from '../progress.ts';
import { counted, note } from '../terminal.ts';

/** Not FASTPACA_…: a node that the command starts would refuse an unknown setting. */
const FOLDER_VARIABLE = 'BACKUP_FOLDER';
/** The number of conversations that the backup lacks. Only older backups have them. */
const LOST_VARIABLE = 'BACKUP_LOST';
/** Time for the record after a signal. */
const EXIT_MS = 5000;
const SIGNALS = ['SIGINT', 'SIGTERM'] as const;

/** After a signal the copy goes on until the process exits, but no longer counts. */
let isInterrupted = false;

export function thenOption(): Option {
  const meaning = `then run this in a shell, with the folder in $${FOLDER_VARIABLE}; the backup fails if it does`;
  return new Option('--then <command>', meaning).argParser((text) => {
    // An unset shell variable must not count as an upload.
    if (text.trim() === '') throw new InvalidArgumentError('The command is empty.');
    return text;
  });
}

/**
 * The action of the command. `copy` returns the number of lost conversations. Reasons are fixed
 * texts, because a command may hold a password.
 */
export function reported(copy: (folder: string) => Promise<number>) {
  return async (folder: string, options: { readonly then?: string }, command: Command) => {
    let lostCount: number;
    try {
      lostCount = await copy(folder);
    } catch (error) {
      // A mistyped command line began no backup.
      if (failureOf(error)?.exitCode !== ExitCode.usage) {
        await record(command, 'the cluster could not be copied').catch(() => undefined);
      }
      throw error;
    }
    if (isInterrupted) return;
    const env = { [FOLDER_VARIABLE]: resolve(folder), [LOST_VARIABLE]: String(lostCount) };
    const ending = options.then === undefined ? null : await run(options.then, env, command);
    const reason = ending === null ? null : `the command of --then ${ending}`;
    await record(command, reason).catch((error: unknown) => {
      note(`the cluster has no record of this backup: ${failureOf(error)?.message ?? error}`);
    });
    if (reason === null && lostCount > 0) throw await lossError(command, lostCount);
    if (reason === null) return;
    throw new CliError(
      ExitCode.refused,
      `the backup failed: ${reason}. The copy before it was complete.`,
    );
  };
}

/** The backup is usable, but an operator must act. So it is recorded as failed, after its record as finished. */
async function lossError(command: Command, count: number): Promise<CliError> {
  const lack = `lacks ${counted(count, 'lost conversation')}`;
  await record(command, `it ${lack}, and has all others`).catch(() => undefined);
  return new CliError(
    ExitCode.refused,
    `the backup ${lack}. It has all others, and can be restored. Keep older backups until that is repaired: 'fastpaca archive status' says how`,
  );
}

/** Never rejects. */
export function recordInterruption(command: Command): Promise<void> {
  isInterrupted = true;
  return record(command, 'it was interrupted', AbortSignal.timeout(EXIT_MS)).catch(() => undefined);
}

async function record(
  command: Command,
  reason: string | null,
  signal?: AbortSignal,
): Promise<void> {
  const body = reason === null ? { state: 'finished' } : { state: 'failed', reason };
  await (
    await connect(command)
  ).request({ method: 'POST', path: '/cluster/backups', body, signal });
}

/** Null if the shell exited with 0, else how it ended. */
async function run(line: string, env: object, command: Command): Promise<string | null> {
  const child = spawn(line, {
    shell: true,
    env: { ...process.env, ...env },
    stdio: ['inherit', isJson(command) ? process.stderr : 'inherit', 'inherit'],
  });
  const forward = (signal: NodeJS.Signals): void => void child.kill(signal);
  for (const signal of SIGNALS) {
    // The copy's listeners would exit before the failure is recorded.
    const former = process.listeners(signal);
    process.on(signal, forward);
    for (const listener of former) process.off(signal, listener);
  }
  try {
    const [code, signal] = await once(child, 'exit');
    if (code === 0) return null;
    return signal === null ? `exited with ${code}` : `was ended by ${signal}`;
  } catch (error) {
    note(messageOf(error));
    return 'could not be started';
  } finally {
    process.off('SIGINT', forward);
    // A repeated SIGTERM must not prevent the record.
    process.once('SIGTERM', () =>
      setTimeout(() => process.exit(EXIT_CODES.SIGTERM), EXIT_MS).unref(),
    );
  }
}
