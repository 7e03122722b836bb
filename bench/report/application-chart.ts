/** SVG chart of a scenario: a column for each load, a bar for each subject. */
import type { Measurement } from '../runner.ts';
import { perSecond } from './columns.ts';
import { figure } from './table.ts';
import { median, rowsOf, valuesOf } from './summary.ts';

const LAYOUT = { margin: 16, names: 130, column: 240, bar: 180, line: 22, head: 52 } as const;
const PRODUCT = ['fastpaca', 'unrouted', 'six-nodes'];

/** `unit`: plural of the operation, such as "Turns". All columns have one scale. */
export function applicationChart(all: readonly Measurement[], unit: string): string {
  const rows = rowsOf(all).map((runs) => ({ ...runs[0], rate: median(valuesOf(perSecond, runs)) }));
  const { margin, names, column, bar, line, head } = LAYOUT;
  const subjects = [...new Set(rows.map(({ subject }) => subject))];
  const labels = [...new Set(rows.map(({ load }) => load))];
  const most = Math.max(1, ...rows.map(({ rate }) => rate ?? 0));
  const left = (label: string): number => margin + names + labels.indexOf(label) * column;
  const top = (subject: string): number => margin + head + subjects.indexOf(subject) * line;
  const width = margin + names + labels.length * column;
  const height = 2 * margin + head + subjects.length * line;
  const title = `${unit} a second (more is better)`;
  const text = (x: number, y: number, content: string): string =>
    `<text x="${x}" y="${y + 12}">${escaped(content)}</text>`;
  const bars = rows.map(({ subject, load, rate }) => {
    const [x, y] = [left(load), top(subject)];
    const length = Math.ceil(((rate ?? 0) / most) * bar);
    const fill = PRODUCT.includes(subject) ? '#2563eb' : '#94a3b8';
    const shape = `<rect x="${x}" y="${y}" width="${length}" height="16" fill="${fill}"/>`;
    return shape + text(x + length + 5, y, figure(rate));
  });
  const nameOf = (subject: string): string =>
    PRODUCT.indexOf(subject) > 0 ? `fastpaca, ${subject}` : subject;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" role="img"`,
    ' font-family="system-ui, sans-serif" font-size="12" fill="#1f2937">',
    `<title>${title}</title>`,
    `<rect width="${width}" height="${height}" fill="#ffffff"/>`,
    `<g font-size="14" font-weight="600">${text(margin, margin, title)}</g>`,
    ...labels.map((label) => text(left(label), margin + head - line, label)),
    ...subjects.map((subject) => text(margin, top(subject), nameOf(subject))),
    ...bars,
    '</svg>',
    '',
  ].join('\n');
}

function escaped(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
}
