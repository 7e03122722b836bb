/** Text that a command takes as an argument or from standard input. */
import { CliError, ExitCode } from './errors.ts';

/** The argument, or else standard input. */
export async function textOrInput(text: string | undefined, name: string): Promise<string> {
  if (text !== undefined && text !== '-') return text;
  if (process.stdin.isTTY) throw new CliError(ExitCode.usage, `${name} is missing: pass it as an argument or on standard input`);
  const { decodeText, MAX_RECORD_BYTES } = await import('./files/index.ts');
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of process.stdin as AsyncIterable<Buffer>) {
    chunks.push(chunk);
    size += chunk.length;
    if (size > MAX_RECORD_BYTES) {
      const problem = `${name} is larger than ${MAX_RECORD_BYTES / 2 ** 20} MiB`;
      throw new CliError(ExitCode.refused, `${problem}. Shorten it, or use 'fastpaca import'.`);
    }
  }
  const decoded = await decodeText(Buffer.concat(chunks), 'standard input');
  if (decoded.encoding === 'Windows-1252') {
    process.stderr.write('fastpaca: standard input: read as Windows-1252\n');
  }
  return decoded.text;
}
