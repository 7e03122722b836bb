/** The section "Applications": today's calls and cost of each, its limit and its settings. */
import type { AppsPage } from 'client/types.ts';
import { html } from 'htm/preact';
import { counted } from '../../src/base/amounts.ts';
import { call } from '../api.ts';
import { costText, moneyText } from '../costs/bill.ts';
import { periodOf } from '../costs/periods.ts';
import { linkTo } from '../route.ts';
import { numberColumn, numberOf, table, useLoaded, Waiting } from '../ui.ts';
import type { Column, Html } from '../ui.ts';
import { APP_FILTER } from './pickers.ts';

type App = Required<AppsPage['apps'][number]>;

const RELOAD_MS = 10_000;
const TODAY = '1d';
/** The meter changes its colour at this part of the limit. */
const NEAR_LIMIT = 0.8;
const UNITS = [
  ['day', 86_400],
  ['hour', 3600],
  ['minute', 60],
] as const;

const COLUMNS: readonly Column<App>[] = [
  { title: 'Application', kind: 'name', cell: nameCell },
  numberColumn('Calls today', ({ total }) => total.calls),
  { title: 'Failed today', kind: 'number', cell: failuresCell },
  { title: 'Cost today', kind: 'number', cell: costCell },
  { title: 'Settings', cell: settingsCell },
];

export function ApplicationsPage(): Html {
  const load = (signal: AbortSignal) =>
    call<AppsPage>('/apps', { query: { ...periodOf(TODAY, Date.now()) }, signal });
  const loaded = useLoaded(load, [], RELOAD_MS);
  return html`<h1>Applications</h1>
    <p class="quiet">Days are in UTC. Settings come from <code>FASTPACA_APPS_FILE</code>.</p>
    <${Waiting} ...${loaded} /> ${loaded.data && appTable(loaded.data)}`;
}

function appTable({ apps, has_more: hasMore }: AppsPage): Html {
  if (apps.length === 0) {
    const url = new URL('../v1/apps/NAME', document.baseURI).href;
    return html`<p class="notice">No application has called yet. Give a program the base URL <code>${url}</code>.</p>`;
  }
  return html`${table(COLUMNS, apps as App[], { class: 'apps', 'aria-label': 'Applications' })}
    ${hasMore && html`<p class="quiet">These are the first ${numberOf(apps.length)} by name.</p>`}`;
}

function nameCell({ name, contexts }: App): Html {
  const link = linkTo(['conversations'], { [APP_FILTER]: name });
  return html`<strong>${name}</strong><div><a href=${link}>${counted(contexts, 'conversation')}</a></div>`;
}

function failuresCell({ failed_calls: failed }: App): Html {
  return html`<span class=${failed > 0 ? 'bad' : null}>${numberOf(failed)}</span>`;
}

function costCell({ name, total, settings: { max_usd_per_day: limit } }: App): Html {
  const link = linkTo(['costs'], { [APP_FILTER]: name, period: TODAY });
  const cost = html`<a href=${link}>${costText(total)}</a>`;
  if (limit === undefined)
    return html`<div class="ways">${cost}<div class="quiet">No limit</div></div>`;
  const uncounted = total.unpriced_calls + total.unmeasured_calls;
  return html`<div class="ways">
    ${cost} of ${moneyText(limit)}
    <meter aria-label="Used of the daily limit" value=${total.priced_usd} max=${limit} high=${limit * NEAR_LIMIT} />
    ${total.priced_usd >= limit && html`<div class="bad">Limit reached: calls are refused</div>`}
    ${uncounted > 0 && html`<div class="warn">${counted(uncounted, 'call')} of unknown cost</div>`}
  </div>`;
}

function settingsCell({ settings }: App): Html {
  const { ttl_seconds: ttl, policy, token_budget: budget, upstream } = settings;
  const lines = [
    ttl && `Retention: ${retentionText(ttl)}`,
    policy && `Policy: ${policy.strategy}`,
    budget && `Token budget: ${budget.toLocaleString('en')}`,
    upstream && `Model server: ${upstream.origin}`,
    settings.if_store_fails === 'answer' && 'Answers while the store is down',
  ].filter(Boolean);
  if (lines.length === 0) return html`<span class="quiet">Defaults</span>`;
  return html`<ul>${lines.map((line) => html`<li>${line}</li>`)}</ul>`;
}

function retentionText(seconds: number): string {
  const [unit, size] = UNITS.find(([, length]) => seconds % length === 0) ?? ['second', 1];
  return counted(seconds / size, unit);
}
