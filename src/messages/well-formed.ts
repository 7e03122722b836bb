/** JSON text without halves of surrogate pairs, which strict parsers refuse. */

/** An escaped backslash, surrogate pair or lone surrogate. Only the last is replaced. */
const ESCAPES =
  /\\\\|\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|\\u[dD][89a-fA-F][0-9a-fA-F]{2}/g;
const HALF_UNITS = '\\ud800'.length;

/** Replaces lone surrogates, escaped or not. */
export function wellFormed(text: string): string {
  const whole = text.isWellFormed() ? text : text.toWellFormed();
  if (!whole.includes('\\ud') && !whole.includes('\\uD')) return whole;
  return whole.replace(ESCAPES, (match) => (match.length === HALF_UNITS ? '\\ufffd' : match));
}
