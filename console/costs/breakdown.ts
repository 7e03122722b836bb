/** The sums of a report: totals, the main findings as sentences, charts, and one table. */
import type { ContextInfo } from 'client/types.ts';
import { html } from 'htm/preact';
import { linkToMetadata, metadataText } from '../conversations/context-facts.ts';
import { go, linkTo, route } from '../route.ts';
import { numberOf, type Html } from '../ui.ts';
import { DayCharts } from './chart.ts';
import { valueOf, type Conversation } from './load.ts';
import { moneyText, priceOf } from './prices.ts';
import { add, causeText, costliestFirst, moneyOf, NO_CALLS, percentOf, sumBy } from './sums.ts';
import type { Entry, Sum } from './sums.ts';
import { sumTable, toolTable, type SumRow } from './tables.ts';
import { mergeToolUse, type ToolUse } from './tools.ts';

const VIEWS = {
  conversation: 'Conversations',
  tool: 'Tools',
  day: 'Days',
  metadata: 'Metadata',
  cause: 'Cache misses',
};
type View = keyof typeof VIEWS;

interface Item extends Entry, Sum {
  readonly info: ContextInfo;
}

/** The link to this page with other filters. */
export function linkWith(changes: Readonly<Record<string, string | number | undefined>>): string {
  return linkTo(['costs'], { ...Object.fromEntries(route.value.query), ...changes });
}

interface BreakdownProps {
  readonly of: readonly Conversation[];
  /** First day of the period. */
  readonly from: string;
}

export function Breakdown({ of, from }: BreakdownProps): Html {
  const items = of.flatMap(({ info, entries }) =>
    entries.map((entry) => ({ ...entry, info, money: moneyOf(entry, priceOf(info.model)) })),
  );
  const tools = mergeToolUse(of.flatMap((one) => one.tools ?? []));
  if (items.length === 0) {
    return html`${tools.tools.length === 0 ? null : [html`<h2>Tools</h2>`, toolView(tools)]}`;
  }
  const views = Object.keys(VIEWS) as View[];
  const view = views.find((name) => name === route.value.query.get('by')) ?? 'conversation';
  const tabs = views.map((by) => {
    return html`<a href=${linkWith({ by })} aria-current=${by === view || null}>${VIEWS[by]}</a>`;
  });
  return html`
    ${totals(items.reduce(add, NO_CALLS))} ${unpriced(items)} ${findings(items, tools)}
    <${DayCharts} sums=${sumBy(items, ({ day }) => day)} from=${from} />
    <nav class="cost-views" aria-label="Costs by">${tabs}</nav>
    ${tableOf(view, items, tools)}`;
}

function totals(sum: Sum): Html {
  const calls = `${numberOf(sum.calls)} model ${sum.calls === 1 ? 'call' : 'calls'}`;
  const shareOf = (tokens: number): string => `${percentOf(tokens, sum.input_tokens)} of sent`;
  const figures = [
    ['Cost', ...(sum.money === null ? ['–', 'needs your prices'] : [moneyText(sum.money), calls])],
    ['Sent', numberOf(sum.input_tokens), `tokens in ${calls}`],
    ['From the cache', numberOf(sum.cached_tokens), shareOf(sum.cached_tokens)],
    [
      'Not cached',
      numberOf(sum.missed_tokens),
      `tokens; ${numberOf(sum.extra_tokens)} lost from the cache`,
    ],
    ['Output', numberOf(sum.output_tokens), 'tokens'],
  ];
  const tiles = figures.map(([name, value, note]) => {
    return html`<div><dt>${name}</dt><dd><strong>${value}</strong> ${note}</dd></div>`;
  });
  return html`<dl class="cost-totals">${tiles}</dl>`;
}

/** Warns if the cost leaves out some of the calls. */
function unpriced(items: readonly Item[]): Html | null {
  const missing = items.filter(({ money }) => money === null);
  if (missing.length === 0 || missing.length === items.length) return null;
  const models = new Set(missing.map(({ info }) => info.model ?? 'conversations without a model'));
  return html`<p class="notice warn">
    The cost leaves out calls without a price: ${[...models].join(', ')}.
  </p>`;
}

function findings(items: readonly Item[], { tools: [tool], tokens }: ToolUse): Html {
  const lines: Html[] = [];
  const [costliest] = costliestFirst(sumBy(items, ({ info }) => info.id));
  if (costliest !== undefined) {
    const [id, { money, missed_tokens: missed }] = costliest;
    const amount = money === null ? `${numberOf(missed)} tokens not cached` : moneyText(money);
    lines.push(html`The costliest conversation is ${conversationLink(id)}, with ${amount}.`);
  }
  if (tool !== undefined) {
    const link = viewLink('tool', tool.name);
    const share = percentOf(tool.tokens, tokens);
    lines.push(
      html`The largest tool is ${link}, with ${share} of the tokens in the largest windows.`,
    );
  }
  const causes = [...sumBy(items, ({ cause }) => cause)];
  const [worst] = causes.sort(([, a], [, b]) => b.extra_tokens - a.extra_tokens);
  if (worst !== undefined && worst[1].extra_tokens > 0) {
    const cause = causeText(worst[0]).toLowerCase();
    const link = viewLink('cause', cause);
    const extra = numberOf(worst[1].extra_tokens);
    lines.push(
      html`The main cause of cache misses: ${link}, with ${extra} tokens lost from the cache.`,
    );
  }
  return html`<ul class="cost-findings ways">${lines.map((line) => html`<li>${line}</li>`)}</ul>`;
}

/** On a phone, the table that the link changes is out of sight. */
function viewLink(by: View, text: string): Html {
  const reveal = (): void => document.querySelector('.cost-views')?.scrollIntoView();
  return html`<a href=${linkWith({ by })} onClick=${reveal}>${text}</a>`;
}

function conversationLink(id: string): Html {
  return html`<a href=${linkTo(['conversations', id, 'costs'])}>${id}</a>`;
}

function tableOf(view: View, items: readonly Item[], tools: ToolUse): Html {
  switch (view) {
    case 'conversation': {
      const sums = costliestFirst(sumBy(items, ({ info }) => info.id));
      const rows = sums.map(([id, sum]): SumRow => [conversationLink(id), sum]);
      return sumTable('Conversation', rows);
    }
    case 'day': {
      const sums = [...sumBy(items, ({ day }) => day)].sort(([a], [b]) => b.localeCompare(a));
      const rows = sums.map(([day, sum]): SumRow => {
        return [html`<a href=${linkWith({ period: day, by: undefined })}>${day}</a>`, sum];
      });
      return sumTable('Day', rows);
    }
    case 'cause':
      return sumTable('Cause', costliestFirst(sumBy(items, ({ cause }) => causeText(cause))));
    case 'metadata':
      return metadataView(items);
    case 'tool':
      return toolView(tools);
  }
}

function toolView(tools: ToolUse): Html {
  const which =
    tools.windows === 1 ? 'the conversation' : `each of ${numberOf(tools.windows)} conversations`;
  return html`<p class="quiet">
      Measured in the largest call of ${which}, or in its newest window if no call was reported.
    </p>
    ${toolTable(tools)}`;
}

function metadataView(items: readonly Item[]): Html {
  const infos = [...new Set(items.map(({ info }) => info))];
  const present = infos.flatMap((info) =>
    Object.keys(info.metadata).filter((name) => valueOf(info, name) !== null),
  );
  const fields = [...new Set(present)].sort();
  const field = fields.find((name) => name === route.value.query.get('field')) ?? fields[0];
  if (field === undefined) {
    return html`<p class="quiet">
      These conversations have no metadata. Give them fields such as <code>user_id</code> to sum by.
    </p>`;
  }
  const sums = costliestFirst(sumBy(items, ({ info }) => valueOf(info, field)));
  const rows = sums.map(([value, sum]): SumRow => [valueLink(field, value), sum]);
  const choose = (event: Event): void => {
    go(linkWith({ field: (event.target as HTMLSelectElement).value }), true);
  };
  return html`<p>
      <label>Field <select value=${field} onChange=${choose}>
        ${fields.map((name) => html`<option value=${name}>${name}</option>`)}
      </select></label>
    </p>
    ${sumTable('Value', rows)}`;
}

function valueLink(field: string, value: string | null): Html {
  if (!value) return html`<span class="quiet">${value === null ? 'Not set' : 'Empty'}</span>`;
  // Listings cannot filter by every value.
  if (linkToMetadata(field, value) === undefined) return html`${metadataText(value)}`;
  const link = linkWith({ [`metadata.${field}`]: value, by: undefined });
  return html`<a href=${link}>${metadataText(value)}</a>`;
}
