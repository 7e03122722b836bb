/** Text that a command takes as an argument or from standard input. */
import { CliError, ExitCode } from './errors.ts';

/** The argument, or else standard input. */
export async function textOrInput(text: string | undefined, name: string): Promise<string> {
  if (text !== undefined && text !== '-') return text;
  if (process.stdin.isTTY) throw new CliError(ExitCode.usage, `${name} is missing: pass it as an argument or on standard input`);
  return (await import('./files/index.ts')).readInput(name);
}
