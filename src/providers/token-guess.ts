/**
 * Token estimate by character classes, fitted to o200k_base. This module has no tokenizer.
 * Signed thinking depends on it: a change makes stored signatures invalid.
 */

/** About one token: a word, other letters, digits, punctuation, space, or another character. */
const PIECE =
  /[ ._/-]?(?:[A-Z]?[a-z]{3,12}|[A-Za-z]{1,2})|\d{1,3}| ?[!-/:-@[-`{-~]{1,3}\n{0,2}| ?[^\0-\x7f]|\s{1,16}|./gsu; // oxlint-disable-line no-control-regex
const JOINED_LETTERS = /^[A-Za-z]{2}/;
const ALPHANUMERIC = /[A-Za-z\d]$/;

/** The longest start or end of `text` that has about `tokens` at most. */
export function fitTokens(text: string, tokens: number, side: 'head' | 'tail'): string {
  const pieces = text.match(PIECE) ?? [];
  let [left, length] = [tokens, 0];
  for (let n = 0; n < pieces.length; n++) {
    const i = side === 'head' ? n : pieces.length - 1 - n;
    const piece = pieces[i] ?? '';
    left -= tokensOf(piece, pieces[i - 1] ?? '');
    if (left < 0) break;
    length += piece.length;
  }
  return side === 'head' ? text.slice(0, length) : text.slice(text.length - length);
}

function tokensOf(piece: string, before: string): number {
  const last = piece.charCodeAt(piece.length - 1);
  // Emoji and rare ideographs.
  if (last >= 0xdc00 && last <= 0xdfff) return 2;
  // Symbols and CJK.
  if (last >= 0x2000) return 0.8;
  // Other alphabets.
  if (last >= 0x80) return 0.3;
  // Letters that continue a run are seldom a word, as in base64.
  return JOINED_LETTERS.test(piece) && ALPHANUMERIC.test(before) ? 1.5 : 1;
}
