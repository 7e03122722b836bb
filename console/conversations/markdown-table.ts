/** Finds Markdown tables in a paragraph. Cells stay text. */

export interface Table {
  readonly head: readonly string[];
  /** For each column, whether it is aligned to the right. */
  readonly isRight: readonly boolean[];
  readonly rows: readonly (readonly string[])[];
}

/** The tables of a paragraph, and the texts around them. */
export function splitTables(paragraph: string): (string | Table)[] {
  const lines = paragraph.split('\n');
  const found: (string | Table)[] = [];
  let start = 0;
  for (let at = 0; at + 1 < lines.length; at++) {
    const head = cellsOf(lines[at]);
    const rules = cellsOf(lines[at + 1]);
    const isRule = rules.length > 0 && rules.every((cell) => /^:?-+:?$/.test(cell));
    if (!isRule || rules.length !== head.length) continue;
    let end = at + 2;
    while (lines[end]?.includes('|')) end++;
    const isRight = rules.map((cell) => /^-+:$/.test(cell));
    const rows = lines.slice(at + 2, end).map(cellsOf);
    found.push(lines.slice(start, at).join('\n'), { head, isRight, rows });
    start = end;
    at = end - 1;
  }
  return [...found, lines.slice(start).join('\n')].filter((one) => one !== '');
}

function cellsOf(line = ''): string[] {
  if (!line.includes('|')) return [];
  return line
    .trim()
    .replace(/^\||(?<!\\)\|$/g, '')
    .split(/(?<!\\)\|/)
    .map((cell) => cell.trim().replaceAll('\\|', '|'));
}
