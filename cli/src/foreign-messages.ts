/** Messages of other tools for `fastpaca append`, read as an import reads them. */
import type { MessageInput } from '../../sdk/src/index.ts';
import { CliError, ExitCode } from './errors.ts';
import { isMessage, pairable, readMessages, Refusal, unpacked, withoutUnreadableCalls } from './formats/index.ts';
import { oneLine, warn } from './terminal.ts';

/** Messages if each line is one in JSON; null for other text. They get the time of the append. */
export function readMessageLines(text: string): readonly MessageInput[] | null {
  const values = text
    .split(/[\r\n]/)
    .filter((line) => line.trim() !== '')
    .map(unpacked);
  if (!values.every(isMessage)) return null;
  try {
    return readMessages(values, { options: { dates: 'ignore' }, isCsv: false, note: () => {} }).flatMap(
      ({ message, isOwn }) => (message === null || isOwn === true ? (message ?? []) : withoutUnreadableCalls(pairable(message), warn)),
    );
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    // Without a role, such as a mail with "from" and "body", it is text to append.
    if (!values.every((value) => 'role' in Object(value))) return null;
    throw new CliError(ExitCode.refused, `standard input: ${oneLine(error.message)}`);
  }
}
