/** Tables of sums and of tools, for all conversations and for one. */
import type { WindowMessage } from 'client/types.ts';
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';
import { linkTo } from '../route.ts';
import { numberColumn, numberOf, table, type Column, type Html } from '../ui.ts';
import { costText, percentOf, type Row as SumRow } from './bill.ts';
import { tokensOf, usesByMessage, type Use } from './tools.ts';

/** Names above a bar. `share`: its length, from 0 to 1. */
function barColumn<Row>(
  title: string,
  name: (row: Row) => ComponentChildren,
  share: (row: Row) => number,
): Column<Row> {
  const bar = (row: Row): Html =>
    html`<span class="cost-bar" style=${{ width: `${100 * share(row)}%` }}></span>`;
  return { title, kind: 'name', cell: (row) => [name(row), bar(row)] };
}

const SUM_COLUMNS = [
  ['calls', 'Calls'],
  ['input_tokens', 'Sent'],
  ['cached_tokens', 'From the cache'],
  ['cache_write_tokens', 'Written to the cache'],
  ['output_tokens', 'Output'],
] as const;

/** Bars show the cost, or the tokens sent if nothing has a price. */
export function sumTable(
  name: string,
  sums: readonly SumRow[],
  nameOf: (key: string | null) => ComponentChildren,
): Html {
  const weight = sums.some((sum) => sum.priced_usd > 0) ? 'priced_usd' : 'input_tokens';
  const most = sums.reduce((max, sum) => Math.max(max, sum[weight]), 0);
  const columns: Column<SumRow>[] = [
    barColumn(
      name,
      (sum) => nameOf(sum.key),
      (sum) => sum[weight] / (most || 1),
    ),
    { title: 'Cost', kind: 'number', cell: (sum) => html`<strong>${costText(sum)}</strong>` },
    ...SUM_COLUMNS.map(([field, title]) => numberColumn<SumRow>(title, (sum) => sum[field])),
  ];
  return table(columns, sums, { 'aria-label': `By ${name.toLowerCase()}` });
}

/** Null if the window has no tools. `messages`: with the provider's tokens. */
export function toolTable(context: string, messages: readonly WindowMessage[]): Html | null {
  const tokens = messages.reduce((sum, message) => sum + message.token_count, 0);
  const byName = Map.groupBy(usesByMessage(messages).flat(), ({ name }) => name);
  const tools = [...byName.values()].toSorted((a, b) => tokensOf(b) - tokensOf(a));
  if (tools.length === 0) return null;
  const name = (uses: Use[]): Html => html`<code>${uses[0]?.name}</code>`;
  const share = (uses: Use[]): Html => html`<strong>${percentOf(tokensOf(uses), tokens)}</strong>`;
  const results = (uses: Use[]): Use[] => uses.filter(({ isResult }) => isResult);
  const largest = (uses: Use[]): ComponentChildren => {
    const [one] = results(uses).toSorted((a, b) => b.tokens - a.tokens);
    const link = linkTo(['conversations', context], { seq: one?.seq });
    return one === undefined ? '–' : html`<a href=${link}>${numberOf(one.tokens)} tokens</a>`;
  };
  const columns: Column<Use[]>[] = [
    barColumn('Tool', name, (uses) => tokensOf(uses) / Math.max(1, tokens)),
    { title: 'Share', kind: 'number', cell: share },
    numberColumn('Tokens of calls and results', tokensOf),
    numberColumn('Results', (uses) => results(uses).length),
    { title: 'Largest result', kind: 'number', cell: largest },
  ];
  return html`${table(columns, tools, { 'aria-label': 'By tool' })}
    <p class="quiet">
      Calls and results among ${numberOf(tokens)} tokens of messages, as estimated for the provider. Tool
      definitions are not included. The policy's <code>mask</code> and${' '}
      <code>max_result_tokens</code> shrink results.
    </p>`;
}

export function howToReport(): Html {
  const lines = [
    'POST /v1/contexts/:id/usage',
    '{"version": 12, "model": "gpt-5", "input_tokens": 5200, "cached_tokens": 4096, "output_tokens": 180}',
  ];
  return html`<p>
      The adapters report each model call. Without one, send the provider's counts with the version
      of the window that it got. In the clients, this is the method <code>usage</code> of a context.
    </p>
    <pre>${lines.join('\n')}</pre>`;
}
