/** Today's failed calls of one application, by conversation. */
import type { Costs } from 'client/types.ts';
import { html } from 'htm/preact';
import { useState } from 'preact/hooks';
import { counted } from '../../src/base/amounts.ts';
import { call, contextPath } from '../api.ts';
import { failureText, loadBill, type Call } from '../costs/bill.ts';
import { periodOf } from '../costs/periods.ts';
import { linkTo } from '../route.ts';
import { More, table, Time, useLoaded, Waiting, type Column, type Html } from '../ui.ts';
import { APP_FILTER } from './pickers.ts';

const CONVERSATIONS_PAGE = 20;
const CALLS_PAGE = 1000;
/** Of one conversation, until all are asked for. */
const SHOWN_MAX = 5;

interface Page {
  readonly ids: readonly string[];
  readonly cursor: string | null;
}

export function FailedCallsPage({ app }: { readonly app: string }): Html {
  const [since] = useState(() => periodOf('1d', Date.now())?.since ?? '');
  const extended = async ({ ids, cursor }: Page, signal?: AbortSignal): Promise<Page> => {
    const query = { by: 'context', failed: 'true', [APP_FILTER]: app, since, cursor };
    const bill = await loadBill({ ...query, limit: CONVERSATIONS_PAGE }, signal);
    return {
      ids: [...ids, ...bill.rows.flatMap(({ key }) => key ?? [])],
      cursor: bill.next_cursor,
    };
  };
  const first = useLoaded((signal) => extended({ ids: [], cursor: null }, signal), []);
  const [longer, setLonger] = useState<Page | null>(null);
  const page = longer ?? first.data;
  const columns: Column<string>[] = [
    {
      title: 'Conversation',
      kind: 'name',
      cell: (id) => html`<a href=${linkTo(['conversations', id])}>${id}</a>`,
    },
    {
      title: 'Failed calls',
      kind: 'name',
      cell: (id) => html`<${Failures} key=${id} id=${id} since=${since} />`,
    },
  ];
  return html`<p class="trail"><a href=${linkTo(['applications'])}>Applications</a></p>
    <h1>Failed today: <bdi>${app}</bdi></h1>
    <p class="quiet">Days are in UTC. Calls that the daily limit refused are left out.</p>
    <${Waiting} ...${first} />
    ${page?.ids.length === 0 && html`<p role="status">No call has failed today.</p>`}
    ${page?.ids.length ? table(columns, page.ids, { class: 'failures', 'aria-label': 'Failed calls' }) : null}
    ${page?.cursor && html`<${More} key=${page.cursor} load=${() => extended(page).then(setLonger)} />`}`;
}

function Failures({ id, since }: { readonly id: string; readonly since: string }): Html {
  const loaded = useLoaded((signal) => loadFailures(id, since, signal), []);
  const [isAll, setAll] = useState(false);
  if (loaded.data === null) return html`<${Waiting} ...${loaded} />`;
  const shown = isAll ? loaded.data : loaded.data.slice(0, SHOWN_MAX);
  const rest = loaded.data.length - shown.length;
  const line = (one: Call): Html => html`<li>
    <span class="bad">A call${one.model ? ` of ${one.model}` : ''} ${failureText(one)}</span>${' '}
    <span class="quiet"><${Time} at=${one.at} /></span>
  </li>`;
  return html`<ul>${shown.map(line)}</ul>
    ${rest > 0 && html`<button class="link" onClick=${() => setAll(true)}>Show ${counted(rest, 'earlier call')}</button>`}`;
}

/** The newest first. */
async function loadFailures(id: string, since: string, signal: AbortSignal): Promise<Call[]> {
  const isCounted = ({ status, at }: Call): boolean =>
    (status === 'failed' || status === 'lost') && Date.parse(at) >= Date.parse(since);
  const failures: Call[] = [];
  let cursor: string | null = null;
  do {
    const query = { include: 'failed', limit: CALLS_PAGE, cursor };
    const page: Costs = await call(`${contextPath(id)}/costs`, { query, signal });
    failures.push(...page.calls.filter(isCounted));
    cursor = page.next_cursor;
  } while (cursor !== null);
  return failures.toReversed();
}
