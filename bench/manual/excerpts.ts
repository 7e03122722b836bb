/** Excerpts of the tables that a benchmark has printed. A missing row or column throws. */
import { tableOf } from '../report/table.ts';

/** For each printed label, its label in the manual. */
type Labels = Readonly<Record<string, string>>;

function cellsOf(line: string): string[] {
  return line.slice('| '.length, -' |'.length).split(' | ');
}

function tablesOf(printed: string): { head: string[]; rows: string[][] }[] {
  return [...printed.matchAll(/(?:^\|.*\n?)+/gm)].map(([table]) => {
    const [head = '', , ...rows] = table.trimEnd().split('\n');
    return { head: cellsOf(head), rows: rows.map(cellsOf) };
  });
}

/** These columns of the first table that has them all. */
export function pickColumns(printed: string, labels: Labels): string {
  const wanted = Object.keys(labels);
  const table = tablesOf(printed).find(({ head }) => wanted.every((one) => head.includes(one)));
  if (table === undefined) throw new Error(`No table has the columns ${wanted.join('; ')}`);
  const rows = table.rows.map((row) => wanted.map((one) => row[table.head.indexOf(one)]));
  return tableOf(Object.values(labels), rows);
}

/** These rows of any tables, cut to the width of the new head. */
export function pickRows(printed: string, head: readonly string[], labels: Labels): string {
  const all = tablesOf(printed).flatMap(({ rows }) => rows);
  const picked = Object.entries(labels).map(([wanted, label]) => {
    const row = all.find(([first]) => first === wanted);
    if (row === undefined) throw new Error(`No table has the row "${wanted}"`);
    return [label, ...row.slice(1, head.length)];
  });
  return tableOf(head, picked);
}
