/** Tells apart conversations that begin alike, such as the calls of a batch with equal examples. Has no IO. */

/** About so many characters of a title fit its column. */
const VISIBLE = 50;
const LENGTH_MAX = 300;

export interface Titled {
  /** Its title, or else its first question; '' if it has neither. */
  readonly name: string;
  /** Its newest question, with its lines; '' if the name must stay. */
  readonly question: string;
}

/** Rows whose names look equal are named by the part of their newest question that others lack. */
export function withDistinctNames<Row extends Titled>(rows: readonly Row[]): Row[] {
  const names = new Map<Row, string>();
  const asking = rows.filter(({ question }) => question !== '');
  for (const alike of Map.groupBy(asking, ({ name }) => name.slice(0, VISIBLE)).values()) {
    const own = ownParts([...new Set(alike.map(({ question }) => question))]);
    for (const row of alike) names.set(row, own.get(row.question) ?? '');
  }
  return rows.map((row) => ({ ...row, name: names.get(row) || row.name }));
}

/** By text: without the lines that most texts have, and without a long beginning that another has. */
function ownParts(texts: readonly string[]): Map<string, string> {
  if (texts.length < 2) return new Map();
  const lines = Map.groupBy(
    texts.flatMap((text) => [...new Set(text.split('\n'))]),
    (line) => line,
  );
  const isOwn = (line: string) => (lines.get(line)?.length ?? 0) <= texts.length / 2;
  const rests = texts.map((text) => {
    const own = text.split('\n').filter(isOwn).join(' ');
    return { text, rest: own.replace(/\s+/g, ' ').trim() };
  });
  const parts = new Map<string, string>();
  for (const alike of Map.groupBy(rests, ({ rest }) => rest.slice(0, VISIBLE)).values()) {
    const start = sharedLength(alike.map(({ rest }) => rest));
    for (const { text, rest } of alike)
      parts.set(text, `${start > 0 ? '… ' : ''}${rest.slice(start, start + LENGTH_MAX)}`);
  }
  return parts;
}

/** Of the beginning that all have, but for its last words. 0 if the texts are equal. */
function sharedLength([first = '', ...others]: readonly string[]): number {
  if (others.every((text) => text === first)) return 0;
  let length = 0;
  while (others.every((text) => text[length] === first[length])) length++;
  const from = Math.max(0, length - VISIBLE / 2);
  return from + first.slice(from, length).indexOf(' ') + 1;
}
