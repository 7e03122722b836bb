/** Table of the background jobs of all nodes. */
import { html } from 'htm/preact';
import { missingLines, summariesOf, type Jobs, type JobSummary } from 'diagnostics/jobs.ts';
import { Waiting, type Html, type Loaded } from '../ui.ts';

const LEVELS = { ok: 'good', behind: 'warn', failing: 'bad', off: 'quiet' } as const;
const TIME = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });

const timeOf = (at: string): string => TIME.format(new Date(at));

function Row({ job }: { readonly job: JobSummary }): Html {
  const { name, state, nodes, backlog, lastSuccessAt, lastError } = job;
  const error = lastError === null ? '–' : `${timeOf(lastError.at)}: ${lastError.text}`;
  return html`<tr>
    <td data-name="Job"><strong>${name}</strong></td>
    <td data-name="State"><span class=${LEVELS[state]} title=${nodes.join(', ')}>${state}</span></td>
    <td data-name="Backlog">${backlog || '–'}</td>
    <td data-name="Last success">${lastSuccessAt === null ? '–' : timeOf(lastSuccessAt)}</td>
    <td data-name="Last error">${error}</td>
  </tr>`;
}

export function JobTable({ loaded }: { readonly loaded: Loaded<Jobs> }): Html {
  const answer = loaded.data ?? { jobs: [], missing: [] };
  const titles = ['Job', 'State', 'Backlog', 'Last success', 'Last error'];
  return html`<section class="jobs">
    <h2>Jobs</h2>
    ${loaded.data === null ? html`<${Waiting} ...${loaded} />` : null}
    <table>
      <thead><tr>${titles.map((title) => html`<th>${title}</th>`)}</tr></thead>
      <tbody>${summariesOf(answer).map((job) => html`<${Row} key=${job.name} job=${job} />`)}</tbody>
    </table>
    ${missingLines(answer).map((line) => html`<p class="quiet">${line}</p>`)}
  </section>`;
}
