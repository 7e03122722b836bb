/** Reported model calls: their page, and their line on the window page. */
import type { Costs } from 'client/types.ts';
import { html } from 'htm/preact';
import { call, contextPath } from '../api.ts';
import { callsText, costText, loadSumOf } from '../costs/bill.ts';
import { loadTools } from '../costs/load.ts';
import { howToReport, toolTable } from '../costs/tables.ts';
import { linkTo } from '../route.ts';
import { numberOf, Time, useLoaded, Waiting, type Html } from '../ui.ts';

type Cause = keyof Costs['by_cause'];

const CAUSES: Readonly<Record<Cause, string>> = {
  cut: 'Cut of old messages',
  compact: 'Compaction',
  edit: 'Edit',
  expired: 'Cache expired or unused',
  first: 'First call',
};
/** The API's `extra_tokens`. */
const LOST = 'Lost from the cache: the part of the tokens not cached that belongs to old messages.';
const COLUMNS = [
  ['input_tokens', 'Sent'],
  ['cached_tokens', 'From the cache'],
  ['missed_tokens', 'Not cached'],
  ['extra_tokens', 'Lost from the cache'],
] as const;
const RELOAD_MS = 5000;

function causeText(cause: Cause | null): string {
  return cause === null ? 'Only new messages' : CAUSES[cause];
}

function useCosts(id: string, query: Readonly<Record<string, string | number | null>>) {
  const load = (signal: AbortSignal) => call<Costs>(`${contextPath(id)}/costs`, { query, signal });
  return useLoaded(load, [id, ...Object.values(query)], RELOAD_MS);
}

interface CostsPageProps {
  readonly id: string;
  readonly query: URLSearchParams;
}

export function CostsPage({ id, query }: CostsPageProps): Html {
  const cursor = query.get('cursor');
  const loaded = useCosts(id, { cursor });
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
export function CostsLine({
  id,
  version,
}: {
  readonly id: string;
  readonly version: number;
}): Html | null {
  const { data } = useCosts(id, { from_version: version, limit: 1 });
  if (data === null || data.total.calls === 0) return null;
  const one = data.calls.find((each) => each.version === version);
  const reported =
    one &&
    `For this version the provider reported ${numberOf(one.missed_tokens)} of ` +
      `${numberOf(one.input_tokens)} tokens as not cached: ${causeText(one.cause).toLowerCase()}.`;
  const link = html`<a href=${linkTo(['conversations', id, 'costs'])}>Costs of all calls</a>`;
  return html`<p class="cost-line">${link}: ${summary(data)} ${reported}</p>`;
}

function summary({ total, by_cause: { cut, compact, edit } }: Costs): string {
  const share = Math.floor((100 * total.cached_tokens) / total.input_tokens);
  const extra = cut.extra_tokens + compact.extra_tokens + edit.extra_tokens;
  return (
    `${share}% of ${numberOf(total.input_tokens)} tokens came from the cache. ` +
    `Cuts, summaries and edits lost ${numberOf(extra)} cached tokens.`
  );
}

function tables(id: string, costs: Costs): Html {
  if (costs.total.calls === 0) {
    return html`<p class="quiet">No model call has been reported.</p>
      ${howToReport()}<${Tools} key=${id} id=${id} calls=${[]} />`;
  }
  const sums = (Object.keys(CAUSES) as Cause[])
    .filter((cause) => costs.by_cause[cause].calls > 0)
    .map((cause) => sumRow(CAUSES[cause], costs.by_cause[cause]));
  const calls = costs.calls.map((one) => callRow(id, one));
  return html`
    <${Money} key=${`money ${id}`} id=${id} calls=${costs.total.calls} />
    <p><strong>${summary(costs)}</strong></p>
    <p class="quiet">${LOST}</p>
    <${Tools} key=${id} id=${id} calls=${costs.calls} />
    ${table('Sums', ['Cause', 'Calls'], [...sums, sumRow('All calls', costs.total)])}
    ${table('Calls', ['Window', 'Reported', 'Model', 'Cause'], calls)}`;
}

function Money({ id, calls }: { readonly id: string; readonly calls: number }): Html {
  const loaded = useLoaded((signal) => loadSumOf(id, signal), [calls]);
  const { data: sum } = loaded;
  if (sum === null) return html`<${Waiting} ...${loaded} />`;
  const link = linkTo(['costs'], { prefix: id, by: 'model' });
  const unpriced = html`<a href=${link}>No price is known for ${callsText(sum.unpriced_calls)}.</a>`;
  const cost = html`Cost of ${callsText(sum.calls)}: <strong>${costText(sum)}</strong>.`;
  return html`<p class="ways">
    ${sum.unpriced_calls < sum.calls ? cost : null} ${sum.unpriced_calls > 0 ? unpriced : null}
  </p>`;
}

function Tools({
  id,
  calls,
}: {
  readonly id: string;
  readonly calls: Costs['calls'];
}): Html | null {
  const loaded = useLoaded(
    async (signal) => ({ use: await loadTools(id, calls, signal) }),
    [calls[0]?.version],
  );
  if (loaded.data === null) return html`<${Waiting} ...${loaded} />`;
  const { use } = loaded.data;
  const title = `Tools in the window${calls.length === 0 ? '' : ' of the largest call below'}`;
  return use?.tools.length ? html`<h2>${title}</h2>${toolTable(use)}` : null;
}

function table(title: string, names: readonly string[], rows: readonly Html[]): Html {
  return html`<h2>${title}</h2>
    <table class="costs" aria-label=${title}>
      <thead>
        <tr>
          ${names.map((name) => html`<th>${name}</th>`)}
          ${COLUMNS.map(([, name]) => html`<th class="number">${name}</th>`)}
        </tr>
      </thead>
      <tbody>${rows}</tbody>
    </table>`;
}

function sumRow(name: string, sum: Costs['total']): Html {
  return html`<tr>
    <td data-name="Cause">${name}</td>
    <td data-name="Calls">${numberOf(sum.calls)}</td>
    ${tokenCells(sum)}
  </tr>`;
}

function callRow(
  id: string,
  { version, at, cause, model, ...tokens }: Costs['calls'][number],
): Html {
  const link = linkTo(['conversations', id, 'window'], { version });
  return html`<tr>
    <td data-name="Window"><a href=${link}>Version ${numberOf(version)}</a></td>
    <td data-name="Reported"><${Time} at=${at} /></td>
    <td data-name="Model">${model}</td>
    <td data-name="Cause" class=${cause === null ? 'quiet' : null}>${causeText(cause)}</td>
    ${tokenCells(tokens)}
  </tr>`;
}

function tokenCells(tokens: Omit<Costs['total'], 'calls'>): Html[] {
  return COLUMNS.map(
    ([field, name]) => html`<td class="number" data-name=${name}>${numberOf(tokens[field])}</td>`,
  );
}
