/** The section "Costs": its filters, which are in the URL, and the conversations that it covers. */
import { html } from 'htm/preact';
import { useState } from 'preact/hooks';
import { parseTime } from '../../src/base/time.ts';
import { go } from '../route.ts';
import { numberOf, Time, useLoaded, Waiting, type Html } from '../ui.ts';
import { Breakdown, linkWith } from './breakdown.ts';
import { CALLS_MAX, loadReport, type Period, type Report, type Selection } from './load.ts';
import { PricesButton } from './prices.ts';
import { addDays, dayOf } from './sums.ts';
import { howToReport } from './tables.ts';

/** Numbers of conversations that the page can cover. Each takes two to three requests. */
const COUNTS = [100, 400, 1600, 6400] as const;
const PERIODS = new Map([
  ['', 'All time'],
  ['1d', 'Today'],
  ['7d', 'Last 7 days'],
  ['30d', 'Last 30 days'],
]);
const METADATA = 'metadata.';

export function AllCostsPage({ query }: { readonly query: URLSearchParams }): Html {
  const name = query.get('period') ?? '';
  const period = periodOf(name);
  const metadata = [...query]
    .filter(([key]) => key.startsWith(METADATA))
    .map(([key, value]) => [key.slice(METADATA.length), value] as const);
  const count = COUNTS.find((one) => String(one) === query.get('count')) ?? COUNTS[0];
  const selection = { ...period, metadata, count };
  const problem = html`<p class="notice bad" role="alert">
    The period "${name}" is not valid. Use a day such as 2026-01-31, or choose one above.
  </p>`;
  // The key discards the sums of other filters.
  const sums = html`<${Sums} key=${JSON.stringify(selection)} selection=${selection} />`;
  return html`<h1>Costs</h1>
    ${filters(name, metadata)} ${period === null ? problem : sums}`;
}

function periodOf(name: string): Period | null {
  if (name === '') return { from: '', to: '' };
  if (PERIODS.has(name)) return { from: addDays(dayOf(new Date()), 1 - parseInt(name)), to: '' };
  const isDay = /^\d{4}-\d\d-\d\d$/.test(name) && parseTime(name) !== null;
  return isDay ? { from: name, to: name } : null;
}

function filters(period: string, metadata: Selection['metadata']): Html {
  const periods = PERIODS.has(period) ? [...PERIODS] : [...PERIODS, [period, period]];
  const choose = (event: Event): void => {
    go(linkWith({ period: (event.target as HTMLSelectElement).value }));
  };
  const chips = metadata.map(([field, value]) => {
    const remove = (): void => go(linkWith({ [METADATA + field]: undefined }));
    return html`<button title="Remove this filter" onClick=${remove}>
      ${field}: ${value} <span aria-hidden="true">×</span>
    </button>`;
  });
  return html`<p class="cost-filters">
    <label>Period <select value=${period} onChange=${choose}>
      ${periods.map(([value, title]) => html`<option value=${value}>${title}</option>`)}
    </select></label>
    ${chips}
  </p>`;
}

function Sums({ selection }: { readonly selection: Selection }): Html {
  const [progress, setProgress] = useState('');
  const onProgress = (done: number, all: number): void => {
    setProgress(`Reading conversation ${numberOf(done)} of ${numberOf(all)} …`);
  };
  const loaded = useLoaded((signal) => loadReport(selection, signal, onProgress), []);
  const { data: report, error } = loaded;
  if (error !== null) {
    return html`<${Waiting} ...${loaded} /><button onClick=${loaded.reload}>Try again</button>`;
  }
  if (report === null) return html`<p class="quiet">${progress || 'Loading …'}</p>`;
  const models = report.conversations.flatMap(({ info, entries }) =>
    entries.length === 0 ? [] : [info.model],
  );
  const none = html`<h2>No model call was reported${selection.from ? ' in this period' : ''}</h2>
    ${howToReport()}`;
  return html`<div class="cost-coverage">
      ${coverage(report, selection)}
      ${models.length === 0 ? null : html`<${PricesButton} models=${models} />`}
    </div>
    ${unread(report)} ${models.length === 0 ? none : null}
    <${Breakdown} of=${report.conversations} from=${selection.from} />`;
}

function coverage({ conversations, isComplete }: Report, { count, metadata }: Selection): Html {
  const all = numberOf(conversations.length);
  const reported = numberOf(conversations.filter(({ entries }) => entries.length > 0).length);
  const noun = metadata.length === 0 ? 'conversations' : 'matching conversations';
  if (isComplete && conversations.length === 0) {
    return html`<p class="quiet" role="status">There are no ${noun}.</p>`;
  }
  if (isComplete) {
    return html`<p class="quiet" role="status">
      Covers all ${noun}: ${all}, of which ${reported} reported model calls.
    </p>`;
  }
  const oldest = conversations.at(-1)?.info.updated_at;
  const next = COUNTS.find((one) => one > count);
  const more = next && html`<a href=${linkWith({ count: next })}>Cover up to ${numberOf(next)}</a>`;
  return html`<p class="notice ways" role="status">
    Covers only the ${all} ${noun} that changed last
    ${oldest && html`, back to <${Time} at=${oldest} />`}; ${reported} of them reported model calls.
    ${' '}${more ?? 'Filter by a metadata value to reach older ones.'}
  </p>`;
}

function unread({ conversations }: Report): Html | null {
  const ids = conversations.filter((one) => one.unreadCalls > 0).map(({ info }) => info.id);
  if (ids.length === 0) return null;
  return html`<p class="notice warn">
    Only the first ${numberOf(CALLS_MAX)} calls are counted of: ${ids.join(', ')}.
  </p>`;
}
