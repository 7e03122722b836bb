/** Quoting of arguments in the commands that errors and hints suggest. */

/** Quotes the text for a POSIX shell, unless it needs no quotes. */
export function shellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
