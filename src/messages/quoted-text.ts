/** Puts a message's text into a prompt that lists messages, one from each unindented line. */

/** Begins the text of a window's recalled passages. */
export const RECALLED_OPENING = '<earlier_messages>';

const LINE_BREAK = /\r\n?|[\n\v\f\x85\u2028\u2029]/g;
/** The start of a tag of the store's prompts, however it is spaced. */
const OWN_TAG = /<(?=\s*(?:\/\s*)?(?:earlier_messages|new_messages|summary_so_far))/gi;

/** The text can then neither pass for another message, nor open or close a tag of the prompt. */
export function quotedText(text: string): string {
  return text.replace(OWN_TAG, '&lt;').replace(LINE_BREAK, '\n  ');
}
