/** Lists from which a tenant or an application is picked. */
import type { AppsPage, TenantsPage } from 'client/types.ts';
import { html } from 'htm/preact';
import { readsAll } from '../access.ts';
import { call } from '../api.ts';
import { go, linkTo, linkWith, METADATA, route, tenant } from '../route.ts';
import { useLoaded, valueOf, type Html } from '../ui.ts';

export const APP_FILTER = `${METADATA}app`;
const RELOAD_MS = 60_000;

/** For operators. It shows nothing in a store without tenants. */
export function TenantPicker(): Html | null {
  const load = (signal: AbortSignal) =>
    call<TenantsPage>('/tenants', { query: { costs: false }, signal });
  const { data } = useLoaded(load, [], RELOAD_MS);
  if (data === null || (data.tenants.length === 0 && tenant.value === '')) return null;
  const choose = (event: Event): void => go(linkWith({ tenant: valueOf(event) }));
  return html`<p class="controls tenant-picker ways">
    <label>Tenant <select value=${tenant.value} onChange=${choose}>
      <option value="">No tenant</option>${options(data.tenants, tenant.value)}
    </select></label>
    <span class="quiet">This page leaves out ${tenant.value === '' ? 'all' : 'other'} tenants.</span>
    <a href=${linkTo(['tenants'], { tenant: '' })}>${data.next_cursor === null ? 'All tenants' : 'More tenants'}</a>
  </p>`;
}

/** It shows nothing if there are no applications, or the key may not list them. */
export function AppPicker(): Html | null {
  const load = async (signal: AbortSignal) =>
    readsAll() ? call<AppsPage>('/apps', { query: { costs: false }, signal }) : null;
  const { data } = useLoaded(load, [], RELOAD_MS);
  if (data === null || data.apps.length === 0) return null;
  const chosen = route.value.query.get(APP_FILTER) ?? '';
  const choose = (event: Event): void => go(linkWith({ [APP_FILTER]: valueOf(event) }));
  return html`<label>Application <select value=${chosen} onChange=${choose}>
    <option value="">All</option>${options(data.apps, chosen)}
  </select></label>`;
}

/** A link may have chosen a name that the list lacks. */
function options(listed: readonly { readonly name: string }[], chosen: string): Html[] {
  const names = new Set([...listed.map(({ name }) => name), chosen]);
  names.delete('');
  return [...names].map((name) => html`<option value=${name} label=${name} />`);
}
