/** Places at which a text is cut, for recall and summaries. */

/** The end of a word shortly before `at`; without one, the end of a character. */
export function cutBefore(text: string, at: number, reach: number): number {
  if (at >= text.length) return text.length;
  const near = text.slice(at - reach, at);
  const gap =
    /^.*\n/s.exec(near) ?? /^.*(?:[.!?]\s|[。！？])/s.exec(near) ?? /^.*[\s,;，、]/s.exec(near);
  if (gap !== null) return at - reach + gap[0].length;
  return (text.codePointAt(at - 1) ?? 0) > 0xffff ? at + 1 : at;
}
