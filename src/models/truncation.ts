/** Detects a server that silently drops part of a prompt, and counts only the rest. Ollama does. */

/** A model that has read fewer tokens may have had the others in its cache. */
const TRUNCATED_TOKENS_MIN = 1024;
/** Below this share of the tokens that it was sent, a model has not read them all. */
const READ_SHARE_MIN = 0.9;
/** Tokenizers split a text at least into these pieces. */
const PIECE =
  /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}]{1,4}|[^\s\p{L}\p{N}]?[\p{L}\p{M}']+|\p{N}+|[^\s\p{L}\p{N}]+/gu;
/** A long text is counted by so many samples. */
const SAMPLES = { count: 64, chars: 1024 };

/**
 * `read`: the input tokens of the usage. `counted`: the store's count, which alone would not do
 * since tokenizers differ. `least` gives `leastTokensIn` the prompt, and is rarely called.
 */
export function isTruncated(read: number, counted: number, least: () => number): boolean {
  if (read < TRUNCATED_TOKENS_MIN || read >= READ_SHARE_MIN * counted) return false;
  return read < READ_SHARE_MIN * least();
}

/** The fewest tokens that any model counts for a text. */
export function leastTokensIn(text: string): number {
  const stride = Math.max(SAMPLES.chars, text.length / SAMPLES.count);
  let count = 0;
  for (let at = 0; at < text.length; at += stride)
    count += text.slice(at, at + SAMPLES.chars).match(PIECE)?.length ?? 0;
  return Math.floor((count * stride) / SAMPLES.chars);
}
