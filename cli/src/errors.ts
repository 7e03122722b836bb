/** Exit codes, and the line that a failed command prints. */
import { FastpacaError, type ErrorCode } from '../../sdk/src/index.ts';
import { RestoreError } from '../../src/base/errors.ts';

export const ExitCode = { ok: 0, refused: 1, usage: 2, unreachable: 3 } as const;
export type ExitCode = (typeof ExitCode)[keyof typeof ExitCode];

/** Ends the command with this message and exit code. */
export class CliError extends Error {
  readonly exitCode: ExitCode;

  constructor(exitCode: ExitCode, message: string) {
    super(message);
    this.name = 'CliError';
    this.exitCode = exitCode;
  }
}

export const FORBIDDEN_REMEDY = "'fastpaca whoami' shows what it may do; set FASTPACA_API_KEY or --api-key to use another key.";

/** Remedies in terms of the command line. The messages of the node name those of the API. */
const REMEDIES: Partial<Record<ErrorCode, string>> = {
  unauthorized: 'Set FASTPACA_API_KEY or --api-key to one of the keys of the node.',
  forbidden: FORBIDDEN_REMEDY,
  context_not_found: "'fastpaca ls' lists the conversations.",
  context_tombstoned: "'fastpaca undelete ID' makes it active again.",
  context_purged: "'fastpaca restore FOLDER --context ID' brings it back from a backup; else use another id.",
};

/** null for a bug, which should show its stack. */
export function failureOf(error: unknown): { readonly message: string; readonly exitCode: ExitCode } | null {
  if (error instanceof CliError) return error;
  if (error instanceof RestoreError) return { message: error.message, exitCode: ExitCode.refused };
  if (!(error instanceof FastpacaError)) return null;
  const { code, outcome } = error;
  const message = error.message.replace(/ GET \/v1\/access shows .*$/, '').replace(/\s+/g, ' ').replace(/\bbaseUrl\b/g, '--url or FASTPACA_URL');
  if (code === 'unreachable') return { message, exitCode: ExitCode.unreachable };
  const remedy = REMEDIES[code];
  const unknown = outcome === 'unknown' ? ' The change may have been applied.' : '';
  const said = code !== 'forbidden' ? (message.split(/(?<=\.) /)[0] ?? '') : message;
  return { message: `${code}: ${remedy === undefined ? message : `${said} ${remedy}`}${unknown}`, exitCode: ExitCode.refused };
}
