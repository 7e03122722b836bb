/** Tables of sums and of tools, for all conversations and for one. */
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { linkTo } from '../route.ts';
import { numberOf, type Html } from '../ui.ts';
import { moneyText } from './prices.ts';
import { percentOf, type Sum } from './sums.ts';
import type { ToolSum, ToolUse } from './tools.ts';

const ROWS_STEP = 20;
/** The API's `extra_tokens`. */
export const LOST =
  'Lost from the cache: the part of the tokens not cached that belongs to old messages.';

export type SumRow = readonly [name: ComponentChildren, sum: Sum];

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
  const [shown, show] = useState(ROWS_STEP);
  const rowOf = (row: Row): Html => html`<tr>
    <td class="cost-name">
      ${row.name}<span class="cost-bar" style=${{ width: `${100 * row.share}%` }}></span>
    </td>
    ${row.cells.map((cell, i) => html`<td class="number" data-name=${columns[i]}>${cell}</td>`)}
  </tr>`;
  const more = html`<p class="actions">
    <button onClick=${() => show(shown * 5)}>Show more of ${numberOf(rows.length)} rows</button>
  </p>`;
  return html`<table class="cost-table" aria-label=${`By ${name.toLowerCase()}`}>
      <thead>
        <tr><th>${name}</th>${columns.map((one) => html`<th class="number">${one}</th>`)}</tr>
      </thead>
      <tbody>${rows.slice(0, shown).map(rowOf)}</tbody>
    </table>
    ${rows.length > shown ? more : null}`;
}

export function sumTable(name: string, sums: readonly SumRow[]): Html {
  const isPriced = sums.some(([, sum]) => sum.money !== null);
  const weightOf = (sum: Sum): number => (isPriced ? (sum.money ?? 0) : sum.missed_tokens);
  const most = sums.reduce((max, [, sum]) => Math.max(max, weightOf(sum)), 0);
  const counts = ['Calls', 'Sent', 'From the cache', 'Not cached', 'Lost from the cache', 'Output'];
  const rows = sums.map(([label, sum]) => ({
    name: label,
    share: most === 0 ? 0 : weightOf(sum) / most,
    cells: [
      ...(isPriced ? [html`<strong>${moneyText(sum.money, most)}</strong>`] : []),
      numberOf(sum.calls),
      numberOf(sum.input_tokens),
      numberOf(sum.cached_tokens),
      numberOf(sum.missed_tokens),
      numberOf(sum.extra_tokens),
      numberOf(sum.output_tokens),
    ],
  }));
  const columns = isPriced ? ['Cost', ...counts] : counts;
  return html`<${Table} key=${name} name=${name} columns=${columns} rows=${rows} />
    <p class="quiet cost-note">
      ${LOST} Bars show ${isPriced ? 'the cost' : 'tokens not cached'}.
    </p>`;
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
    '{"version": 12, "input_tokens": 5200, "cached_tokens": 4096, "output_tokens": 180}',
  ];
  return html`<p>
      After each model call, send the provider's counts with the version of the window that it got.
      In the clients, this is the method <code>usage</code> of a context.
    </p>
    <pre>${lines.join('\n')}</pre>`;
}
