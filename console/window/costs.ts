/** Reported model calls: their page, and their line on the window page. */
import type { Costs } from 'client/types.ts';
import { html } from 'htm/preact';
import { counted } from '../../src/base/amounts.ts';
import {
  costText,
  durationText,
  failureText,
  hasPricedCalls,
  loadSumOf,
  moneyText,
  unmeasuredText,
  useCosts,
} from '../costs/bill.ts';
import { howToReport, toolTable } from '../costs/tables.ts';
import { linkTo } from '../route.ts';
import { numberColumn, numberOf, table, Time, useLoaded, Waiting } from '../ui.ts';
import type { Column, Html, PageProps } from '../ui.ts';
import { loadCalibrated } from './data.ts';

type Cause = keyof Costs['by_cause'];

const CAUSES: Readonly<Record<Cause, string>> = {
  cut: 'Cut of old messages',
  compact: 'Compaction',
  edit: 'Edit',
  expired: 'Cache expired or unused',
  first: 'First call',
};
/** The API's `extra_tokens`. */
const LOST =
  '"Lost from the cache" counts the tokens of earlier messages that were paid in full again.';
const COLUMNS = [
  ['input_tokens', 'Sent'],
  ['cached_tokens', 'From the cache'],
  ['missed_tokens', 'Not cached'],
  ['extra_tokens', 'Lost from the cache'],
] as const;
type Count = (typeof COLUMNS)[number][0];

const timeText = (ms: number | null | undefined): string => (ms == null ? '–' : durationText(ms));
const TIMES: readonly Column<Costs['calls'][number]>[] = [
  { title: 'First token', kind: 'number', cell: (one) => timeText(one.first_token_ms) },
  { title: 'Duration', kind: 'number', cell: (one) => timeText(one.duration_ms) },
];

function causeText(cause: Cause | null): string {
  return cause === null ? 'Only new messages' : CAUSES[cause];
}

export function CostsPage({ id, query }: PageProps): Html {
  const cursor = query.get('cursor');
  const loaded = useCosts(id, { cursor, include: ['failed', 'usd'] });
  const next = loaded.data?.next_cursor;
  const path = ['conversations', id, 'costs'];
  return html`
    <p class="trail"><a href=${linkTo(['conversations', id])}>${id}</a></p>
    <div class="controls">
      <h1>Costs</h1>
      <a href=${linkTo(['conversations', id, 'window'])}>What the model saw</a>
    </div>
    <${Waiting} ...${loaded} />
    ${loaded.data === null ? null : tables(id, loaded.data)}
    <p class="actions">
      ${cursor ? html`<a href=${linkTo(path)}>First calls</a>` : null}
      ${next ? html`<a href=${linkTo(path, { cursor: next })}>Later calls</a>` : null}
    </p>`;
}

/** Absent until a call is reported. Errors are for the page of the costs to show. */
export function CostsLine({ id, version }: { id: string; version: number }): Html | null {
  const { data } = useCosts(id, { from_version: version, limit: 1 });
  if (data === null || data.total.calls === 0) return null;
  const one = data.calls.find((each) => each.version === version && !each.unmeasured);
  const reported =
    one &&
    `For this version the provider reported ${numberOf(one.missed_tokens)} of ` +
      `${numberOf(one.input_tokens)} tokens as not cached: ${causeText(one.cause).toLowerCase()}.`;
  const link = html`<a href=${linkTo(['conversations', id, 'costs'])}>Costs of all calls</a>`;
  return html`<p class="ways">${link}: ${summary(data)} ${reported}</p>`;
}

function summary({ total, by_cause: { cut, compact, edit } }: Costs): string {
  if (total.input_tokens === 0) return 'No input tokens were reported.';
  const share = Math.floor((100 * total.cached_tokens) / total.input_tokens);
  const extra = cut.extra_tokens + compact.extra_tokens + edit.extra_tokens;
  return (
    `${share}% of ${numberOf(total.input_tokens)} tokens came from the cache. ` +
    `Cuts, summaries and edits lost ${numberOf(extra)} cached tokens.`
  );
}

function tables(id: string, costs: Costs): Html {
  if (costs.total.calls === 0 && costs.calls.length === 0) {
    return html`<p class="quiet">No model call has been reported.</p>
      ${howToReport()}<${Tools} key=${id} id=${id} calls=${[]} />`;
  }
  const sums = (Object.keys(CAUSES) as Cause[])
    .filter((cause) => costs.by_cause[cause].calls > 0)
    .map((cause) => ({ name: CAUSES[cause], ...costs.by_cause[cause] }));
  const sumColumns: Column<(typeof sums)[number]>[] = [
    { title: 'Cause', cell: ({ name }) => name },
    numberColumn('Calls', ({ calls }) => calls),
  ];
  const link = (version: number): string => linkTo(['conversations', id, 'window'], { version });
  const callColumns: Column<Costs['calls'][number]>[] = [
    {
      title: 'Window',
      cell: ({ version }) => html`<a href=${link(version)}>Version ${numberOf(version)}</a>`,
    },
    { title: 'Reported', cell: ({ at }) => html`<${Time} at=${at} />` },
    { title: 'Model', cell: ({ model }) => model },
    {
      title: 'Cause',
      cell: (one) => {
        const failure = failureText(one);
        if (failure !== null) return html`<span class="bad">The call ${failure}</span>`;
        if (one.unmeasured) return 'Unmeasured';
        return html`<span class=${one.cause === null ? 'quiet' : null}>${causeText(one.cause)}</span>`;
      },
    },
    ...(costs.calls.some(({ status }) => status !== undefined) ? TIMES : []),
    { title: 'Cost', kind: 'number', cell: ({ usd }) => (usd == null ? '–' : moneyText(usd)) },
  ];
  return html`
    ${costs.total.calls === 0 ? html`<p>No call has cost anything.</p>` : html`<${Money} key=${`money ${id}`} id=${id} calls=${costs.total.calls} />`}
    <p><strong>${summary(costs)}</strong></p>
    <p class="quiet">${LOST}</p>
    <${Tools} key=${id} id=${id} calls=${costs.calls} />
    ${tokenTable('Sums', sumColumns, [...sums, { name: 'All calls', ...costs.total }])}
    ${tokenTable('Calls', callColumns, costs.calls)}`;
}

function Money({ id, calls }: { readonly id: string; readonly calls: number }): Html {
  const loaded = useLoaded((signal) => loadSumOf(id, signal), [calls]);
  const { data: sum } = loaded;
  if (sum === null) return html`<${Waiting} ...${loaded} />`;
  const link = linkTo(['costs'], { prefix: id, by: 'model' });
  const unpriced = html`<a href=${link}>No price is known for ${counted(sum.unpriced_calls, 'model call')}.</a>`;
  const cost = html`Cost of ${counted(sum.calls, 'model call')}: <strong>${costText(sum)}</strong>.`;
  return html`<p class="ways">
    ${hasPricedCalls(sum) ? cost : null} ${sum.unpriced_calls > 0 ? unpriced : null}${' '}
    ${sum.unmeasured_calls > 0 ? unmeasuredText(sum) : null}
  </p>`;
}

function Tools({ id, calls }: { id: string; calls: Costs['calls'] }): Html {
  // The newest window may just have been cut.
  const at = calls.toSorted((a, b) => a.input_tokens - b.input_tokens).at(-1)?.version;
  const loaded = useLoaded((signal) => loadCalibrated(id, at, signal), [calls[0]?.version]);
  const tools = toolTable(id, loaded.data ?? []);
  const title = `Tools in the window${calls.length === 0 ? '' : ' of the largest call below'}`;
  return html`<${Waiting} ...${loaded} />${tools && html`<h2>${title}</h2>${tools}`}`;
}

/** The columns of tokens follow the given ones. */
function tokenTable<Row extends Record<Count, number> & { unmeasured?: boolean }>(
  title: string,
  first: Column<Row>[],
  rows: readonly Row[],
): Html {
  const tokens = COLUMNS.map(([field, name]): Column<Row> => {
    const cell = (row: Row): string => (row.unmeasured ? '–' : numberOf(row[field]));
    return { title: name, kind: 'number', cell };
  });
  const attributes = { class: 'costs', 'aria-label': title };
  return html`<h2>${title}</h2>${table([...first, ...tokens], rows, attributes)}`;
}
