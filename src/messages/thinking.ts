/**
 * Thinking that open models write at the start of an answer's text. It has three forms:
 *
 *     <think>Hm.</think>Yes.    both tags
 *     Hm.</think>Yes.           the chat template has put the opening tag into the prompt
 *     <think>Hm, so             the answer was stopped, or has reached its limit of tokens
 */
const OPENING_TAG = '<think>';
const CLOSING_TAG = '</think>';
const OPENING = /^\s*<think>/;
/** A tag that a sentence continues, as in "<think> is a tag", may be a mention. */
const DOUBTFUL_OPENING = /^\s*<think> [a-z]/;
/** Markdown's code blocks and code spans. A block that is never closed ends with the text. */
const CODE = /(?<=^|\n) {0,3}(```|~~~).*?(?:\n {0,3}\1|$)|`[^`\n]*`/gs;
/** A model closes its thinking at the start of a line, after a sentence, or with a line's last word. */
const CLOSING = /(?<=^|\n|[^\s*+][.!?。！？] ?)<\/think>|(?<=\S)<\/think>(?=\r?\n)/;

/** Pass only a model's text: the same tags in a user's text or a tool's result are content. */
export function withoutThinking(text: string): string {
  const end = thinkingEnd(text);
  return end === 0 ? text : text.slice(end).trimStart();
}

/** Offset of the first character after the thinking, or 0 if the text has none. */
function thinkingEnd(text: string): number {
  const firstClosing = text.indexOf(CLOSING_TAG);
  if (OPENING.test(text) && !DOUBTFUL_OPENING.test(text)) {
    return firstClosing === -1 ? text.length : firstClosing + CLOSING_TAG.length;
  }
  if (firstClosing === -1) return 0;

  const prose = text.replace(CODE, (code) => '_'.repeat(code.length));
  const closing = prose.search(CLOSING);
  if (closing === -1) return 0;
  // A pair of tags within the text is an example.
  if (!OPENING.test(text) && prose.lastIndexOf(OPENING_TAG, closing) !== -1) return 0;
  return closing + CLOSING_TAG.length;
}
