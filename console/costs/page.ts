/** The section "Costs": its filters, which are in the URL, and the server's total and days. */
import type { Bill } from 'client/types.ts';
import { html } from 'htm/preact';
import { counted } from '../../src/base/amounts.ts';
import { spentIn } from '../../src/base/priced-sums.ts';
import { AppPicker } from '../accounts/pickers.ts';
import { METADATA } from '../route.ts';
import { filterChip, numberOf, useLoaded, Waiting, type Html } from '../ui.ts';
import { costText, loadBill, percentOf, ROWS_MAX, unmeasuredText } from './bill.ts';
import type { Query, Sum } from './bill.ts';
import { Breakdown } from './breakdown.ts';
import { dayCharts } from './chart.ts';
import { invalidPeriod, periodPicker } from './period-picker.ts';
import { periodOf } from './periods.ts';
import { howToReport } from './tables.ts';

export function AllCostsPage({ query }: { readonly query: URLSearchParams }): Html {
  const name = query.get('period') ?? '';
  const period = periodOf(name, Date.now());
  const chosen = [...query].filter(([key]) => key.startsWith(METADATA) || key === 'prefix');
  const filter = { ...period, ...Object.fromEntries(chosen) };
  // The key discards the sums of other filters.
  const sums = html`<${Sums} key=${JSON.stringify(filter)} filter=${filter} />`;
  return html`<h1>Costs</h1>
    ${filters(name, chosen)} ${period === null ? invalidPeriod(name) : sums}`;
}

function filters(period: string, chosen: readonly (readonly [string, string])[]): Html {
  return html`<p class="controls">
    ${periodPicker(period)}
    <${AppPicker} />
    ${chosen.map(filterChip)}
    <span class="quiet">Days are in UTC.</span>
  </p>`;
}

function Sums({ filter }: { readonly filter: Query }): Html {
  const days = useLoaded(
    (signal) => loadBill({ ...filter, by: 'day', limit: ROWS_MAX }, signal),
    [],
  );
  const { data: bill, error } = days;
  if (error !== null) {
    return html`<${Waiting} ...${days} /><button onClick=${days.reload}>Try again</button>`;
  }
  if (bill?.total.calls === 0 && !bill.without_context?.calls) {
    return html`<h2>No model call was reported${filter['since'] ? ' in this period' : ''}</h2>
      ${howToReport()}`;
  }
  const overview =
    bill &&
    html`${summary(bill, `${METADATA}app` in filter)}
      ${dayCharts(bill.rows, String(filter['since'] ?? ''))}`;
  // The table is mounted from the start, so that both requests run together.
  return html`<div>${overview ?? html`<${Waiting} ...${days} />`}</div>
    <div hidden=${bill === null}><${Breakdown} filter=${filter} days=${bill?.rows ?? []} /></div>`;
}

/** The totals of an application include its calls without a conversation. */
function summary(bill: Bill, isOfApp: boolean): Html {
  const total = isOfApp ? spentIn(bill) : bill.total;
  return html`${totals(total)} ${withoutContext(bill, isOfApp ? 'This includes' : 'In addition,')} ${unpriced({ ...bill, total })}
    ${total.unmeasured_calls > 0 && html`<p class="notice warn" role="status">${unmeasuredText(total)}</p>`}`;
}

function totals(sum: Sum): Html {
  const shareOf = (tokens: number): string => `${percentOf(tokens, sum.input_tokens)} of sent`;
  const figures = [
    ['Cost', costText(sum), counted(sum.calls, 'model call')],
    ['Sent', numberOf(sum.input_tokens), 'tokens'],
    ['From the cache', numberOf(sum.cached_tokens), shareOf(sum.cached_tokens)],
    ['Written to the cache', numberOf(sum.cache_write_tokens), shareOf(sum.cache_write_tokens)],
    ['Output', numberOf(sum.output_tokens), 'tokens'],
  ];
  const tiles = figures.map(([name, value, note]) => {
    return html`<div><dt>${name}</dt><dd><strong>${value}</strong> ${note}</dd></div>`;
  });
  return html`<dl class="cost-totals">${tiles}</dl>`;
}

function withoutContext({ without_context: sum }: Bill, opening: string): Html | null {
  if (!sum?.calls) return null;
  return html`<p>
    ${opening} <strong>${costText(sum)}</strong> for ${counted(sum.calls, 'model call')} without a conversation,
    with ${numberOf(sum.input_tokens)} tokens sent and ${numberOf(sum.output_tokens)} of output.${' '}
    <span class="quiet">These calls were only passed on or made for recall, or their conversations were erased. Of the charts and tables, only that of applications has them.</span>
  </p>`;
}

function unpriced({ total, unpriced_models: models }: Bill): Html | null {
  if (total.unpriced_calls === 0) return null;
  const cause =
    models.length === 0
      ? html`No model is named. Report each call with its <code>model</code>.`
      : html`No price is known for ${models.join(', ')}. An operator can add prices in${' '}
          <code>FASTPACA_PRICES_FILE</code>.`;
  return html`<p class="notice warn" role="status">
    The cost leaves out ${counted(total.unpriced_calls, 'model call')}. ${cause}
  </p>`;
}
