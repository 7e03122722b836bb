/** The operator's page of all tenants, with their costs in a period. */
import type { TenantsPage } from 'client/types.ts';
import { html } from 'htm/preact';
import { call } from '../api.ts';
import { costText } from '../costs/bill.ts';
import { invalidPeriod, periodPicker } from '../costs/period-picker.ts';
import { periodOf, type Period } from '../costs/periods.ts';
import { linkTo, linkWith, route } from '../route.ts';
import { numberColumn, table, useLoaded, Waiting } from '../ui.ts';
import type { Column, Html, PageProps } from '../ui.ts';

type Tenant = Required<TenantsPage['tenants'][number]>;

const COLUMNS: readonly Column<Tenant>[] = [
  { title: 'Tenant', kind: 'name', cell: nameCell },
  numberColumn('Conversations', ({ contexts }) => contexts),
  numberColumn('Calls', ({ total }) => total.calls),
  numberColumn('Failed', ({ failed_calls: failed }) => failed),
  { title: 'Cost', kind: 'number', cell: costCell },
];

export function AllTenantsPage({ query }: PageProps): Html {
  const name = query.get('period') ?? '';
  const period = periodOf(name, Date.now());
  const list = html`<${List} key=${String(query)} period=${period} cursor=${query.get('cursor')} />`;
  return html`<h1>Tenants</h1>
    <p class="controls">
      ${periodPicker(name)}
      <a href=${linkTo(['costs'], { tenant: '', period: name })}>Costs without a tenant</a>
    </p>
    ${period === null ? invalidPeriod(name) : list}`;
}

function List({ period, cursor }: { period: Period; cursor: string | null }): Html {
  const load = (signal: AbortSignal) =>
    call<TenantsPage>('/tenants', { query: { ...period, cursor }, signal });
  const loaded = useLoaded(load, []);
  if (loaded.data === null) return html`<${Waiting} ...${loaded} />`;
  const { tenants, next_cursor: next } = loaded.data;
  if (tenants.length === 0) return html`<p class="quiet">No tenant has conversations or costs.</p>`;
  return html`${table(COLUMNS, tenants as Tenant[], { 'aria-label': 'Tenants' })}
    ${next !== null && html`<p><a href=${linkWith({ cursor: next })}>Next page</a></p>`}`;
}

function nameCell({ name }: Tenant): Html {
  return html`<a href=${linkTo(['conversations'], { tenant: name })}>${name}</a>`;
}

function costCell({ name, total }: Tenant): Html {
  const period = route.value.query.get('period') ?? '';
  return html`<a href=${linkTo(['costs'], { tenant: name, period })}>${costText(total)}</a>`;
}
