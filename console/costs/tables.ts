/** Tables of sums and of tools, for all conversations and for one. */
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';
import { linkTo } from '../route.ts';
import { numberOf, type Html } from '../ui.ts';
import { costText, percentOf, type Row as SumRow } from './bill.ts';
import type { ToolSum, ToolUse } from './tools.ts';

interface TableProps {
  /** Heading of the first column, which has names. The others have numbers. */
  readonly name: string;
  readonly columns: readonly string[];
  readonly rows: readonly Row[];
}

interface Row {
  readonly name: ComponentChildren;
  /** Length of the bar, from 0 to 1. */
  readonly share: number;
  readonly cells: readonly ComponentChildren[];
}

function Table({ name, columns, rows }: TableProps): Html {
  const rowOf = (row: Row): Html => html`<tr>
    <td class="cost-name">
      ${row.name}<span class="cost-bar" style=${{ width: `${100 * row.share}%` }}></span>
    </td>
    ${row.cells.map((cell, i) => html`<td class="number" data-name=${columns[i]}>${cell}</td>`)}
  </tr>`;
  return html`<table class="cost-table" aria-label=${`By ${name.toLowerCase()}`}>
      <thead>
        <tr><th>${name}</th>${columns.map((one) => html`<th class="number">${one}</th>`)}</tr>
      </thead>
      <tbody>${rows.map(rowOf)}</tbody>
    </table>`;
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
  const rows = sums.map((sum) => ({
    name: nameOf(sum.key),
    share: sum[weight] / (most || 1),
    cells: [
      html`<strong>${costText(sum)}</strong>`,
      ...SUM_COLUMNS.map(([field]) => numberOf(sum[field])),
    ],
  }));
  const columns = ['Cost', ...SUM_COLUMNS.map(([, title]) => title)];
  return html`<${Table} name=${name} columns=${columns} rows=${rows} />`;
}

export function toolTable({ tools, tokens }: ToolUse): Html {
  if (tools.length === 0) return html`<p class="quiet">No tool calls or results were found.</p>`;
  const rows = tools.map((tool) => ({
    name: html`<code>${tool.name}</code>`,
    share: tool.tokens / Math.max(1, tokens),
    cells: [
      html`<strong>${percentOf(tool.tokens, tokens)}</strong>`,
      numberOf(tool.tokens),
      numberOf(tool.results),
      largestResult(tool),
    ],
  }));
  const columns = ['Share', 'Tokens with calls', 'Results', 'Largest result'];
  return html`<${Table} key="tools" name="Tool" columns=${columns} rows=${rows} />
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
