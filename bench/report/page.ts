/** Writer of the measured parts of docs/benchmarks.md, which is the only record of the figures. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Measurement } from '../runner.ts';
import { applicationChart } from './application-chart.ts';

const DOCS = join(import.meta.dirname, '../../docs');

/** Replaces the text between the scenario's markers. Throws if the page lacks them. */
export function writeSection(scenario: string, text: string, docs = DOCS): void {
  const file = join(docs, 'benchmarks.md');
  const start = `<!-- ${scenario}: written by npm run bench -- --write -->`;
  const end = `<!-- end of ${scenario} -->`;
  const page = readFileSync(file, 'utf8');
  const [from, to] = [page.indexOf(start), page.indexOf(end)];
  if (from < 0 || to < from) throw new Error(`${file} lacks the markers ${start} and ${end}`);
  writeFileSync(file, `${page.slice(0, from)}${start}\n\n${text}\n\n${page.slice(to)}`);
}

export function writeChart(scenario: string, all: readonly Measurement[], unit: string): void {
  writeFileSync(join(DOCS, `images/benchmarks-${scenario}.svg`), applicationChart(all, unit));
}
