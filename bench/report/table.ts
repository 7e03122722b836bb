/** Markdown tables. Programs print them row by row, so an interrupted run keeps its results. */

type Cell = string | number | null | undefined;

/** Three digits that matter; whole numbers from 100 on. */
export function figure(value: number | null | undefined): string {
  if (value == null || !Number.isFinite(value)) return '–';
  const size = Math.abs(value);
  if (size >= 100) return Math.round(value).toLocaleString('en');
  return value.toFixed(size >= 10 ? 1 : size >= 1 ? 2 : 3);
}

/** Numbers are rounded as figures. Pass an exact count as a string. */
export function rowOf(cells: readonly Cell[]): string {
  return `| ${cells.map((cell) => (typeof cell === 'string' ? cell : figure(cell))).join(' | ')} |`;
}

/** The first `labels` columns are aligned left. */
export function tableOf(head: readonly string[], rows: readonly Cell[][], labels = 1): string {
  const rule = `|${head.map((_, i) => (i < labels ? '---' : '--:')).join('|')}|`;
  return [rowOf(head), rule, ...rows.map(rowOf)].join('\n');
}

export function printHead(...head: string[]): void {
  console.log(`\n${tableOf(head, [])}`);
}

export function printRow(...cells: Cell[]): void {
  console.log(rowOf(cells));
}
