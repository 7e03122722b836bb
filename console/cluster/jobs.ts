/** Table of the background jobs of all nodes. */
import { html } from 'htm/preact';
import { missingLines, summariesOf, type Jobs, type JobSummary } from 'diagnostics/jobs.ts';
import { table, Waiting, type Column, type Html, type Loaded } from '../ui.ts';
import { SPAN } from './events.ts';

const LEVELS = { ok: 'good', behind: 'warn', failing: 'bad', off: 'quiet' } as const;
const timeOf = (at: string): string => SPAN.format(new Date(at));

const COLUMNS: readonly Column<JobSummary>[] = [
  { title: 'Job', cell: ({ name }) => html`<strong>${name}</strong>` },
  {
    title: 'State',
    cell: ({ state, nodes }) =>
      html`<span class=${LEVELS[state]} title=${nodes.join(', ')}>${state}</span>`,
  },
  { title: 'Backlog', cell: ({ backlog }) => backlog || '–' },
  { title: 'Last success', cell: ({ lastSuccessAt: at }) => (at === null ? '–' : timeOf(at)) },
  { title: 'Last error', cell: ({ lastError: e }) => (e ? `${timeOf(e.at)}: ${e.text}` : '–') },
];

export function JobTable({ loaded }: { readonly loaded: Loaded<Jobs> }): Html {
  const answer = loaded.data ?? { jobs: [], missing: [] };
  return html`<section>
    <h2>Jobs</h2>
    ${loaded.data === null ? html`<${Waiting} ...${loaded} />` : null}
    ${table(COLUMNS, summariesOf(answer))}
    ${missingLines(answer).map((line) => html`<p class="quiet">${line}</p>`)}
  </section>`;
}
