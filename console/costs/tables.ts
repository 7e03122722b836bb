/** Tables of sums and of tools, for all conversations and for one. */
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';
import { linkTo } from '../route.ts';
import { numberColumn, numberOf, table, type Column, type Html } from '../ui.ts';
import { costText, percentOf, type Row as SumRow } from './bill.ts';
import type { ToolSum, ToolUse } from './tools.ts';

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

export function toolTable({ tools, tokens }: ToolUse): Html {
  const name = (tool: ToolSum): Html => html`<code>${tool.name}</code>`;
  const share = (tool: ToolSum): Html => html`<strong>${percentOf(tool.tokens, tokens)}</strong>`;
  const columns: Column<ToolSum>[] = [
    barColumn('Tool', name, (tool) => tool.tokens / Math.max(1, tokens)),
    { title: 'Share', kind: 'number', cell: share },
    numberColumn('Tokens with calls', (tool) => tool.tokens),
    numberColumn('Results', (tool) => tool.results),
    { title: 'Largest result', kind: 'number', cell: largestResult },
  ];
  return html`${table(columns, tools, { 'aria-label': 'By tool' })}
    <p class="quiet cost-note">
      Calls and results among ${numberOf(tokens)} tokens of messages, as estimated for the provider. Tool
      definitions are not included. The policy's <code>mask</code> and${' '}
      <code>max_result_tokens</code> shrink results.
    </p>`;
}

function largestResult({ largest }: ToolSum): ComponentChildren {
  if (largest === null) return '–';
  const { context, seq, tokens } = largest;
  const link = linkTo(['conversations', context], { seq });
  return html`<a href=${link}>${numberOf(tokens)} tokens</a>`;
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
