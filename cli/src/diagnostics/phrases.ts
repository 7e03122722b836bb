/**
 * Matches a phrase in what the server's `find` does not search: windows, summaries and former
 * contents. Like `find`, it ignores case and JSON keys, and stays within one text or value.
 */

/** Fields that name or sign content. */
const NO_CONTENT = /^(part_kind|signature|encrypted_?content|(tool_?)?(call|use)_?id|tool_?name)$/i;
/** Fields of a part that are content only deeper down, in the data of a tool. */
const PART_LABELS = /^(type|role|id|name)$/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"?|(-?\d[\d.eE+-]*)/g;
/** Characters of an excerpt before the phrase, and after it. */
const BEFORE = 60;
const AFTER = 140;

/** The texts and values of parts, in their order. Not recursive: JSON may have any depth. */
export function textsOf(parts: readonly object[]): string[] {
  const texts: string[] = [];
  const stack = parts.flatMap((part) => contentOf(part, PART_LABELS)).reverse();
  while (stack.length > 0) {
    const value = stack.pop();
    const data = typeof value === 'string' ? parsed(value) : value;
    if (typeof data !== 'object') texts.push(String(data));
    else if (data !== null) for (const inner of contentOf(data).reverse()) stack.push(inner);
  }
  return texts;
}

function contentOf(fields: object, labels?: RegExp): unknown[] {
  return Object.entries(fields)
    .filter(([name]) => !NO_CONTENT.test(name) && !labels?.test(name))
    .map(([, value]) => value);
}

/** Arguments and results often are JSON in a string, with escapes of their own. */
function parsed(text: string): unknown {
  if (!/^\s*[[{]/.test(text)) return text;
  try {
    // Numbers keep their spelling: parsing would round long ids, and shorten 34.50.
    return JSON.parse(text.replace(STRING_OR_NUMBER, (all, number) => (number ? `"${all}"` : all)));
  } catch {
    return text;
  }
}

/** Both conversions together equate ß and ss, the Greek sigmas, and the Turkish forms of i. */
function folded(text: string): string {
  return text.normalize().replaceAll('İ', 'i').toLowerCase().toUpperCase();
}

/** The first text of the parts that has the phrase. */
export function textWith(parts: readonly object[], phrase: string): string | undefined {
  const wanted = folded(phrase);
  return textsOf(parts).find((text) => folded(text).includes(wanted));
}

/** One line around the phrase; the beginning of a text without it. */
export function excerpt(text: string, phrase: string): string {
  const start = Math.max(0, folded(text).indexOf(folded(phrase)) - BEFORE);
  const end = start + BEFORE + phrase.length + AFTER;
  const line = text
    .slice(start, end)
    .replace(/\p{Surrogate}/gu, '')
    .replace(/\s+/g, ' ');
  return `${start > 0 ? '…' : ''}${line.trim()}${end < text.length ? '…' : ''}`;
}
