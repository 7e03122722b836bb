/** The table of the section "Costs": sums by conversation, model, day or metadata value. */
import type { ContextInfo } from 'client/types.ts';
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { call } from '../api.ts';
import { metadataText } from '../conversations/context-facts.ts';
import { go, linkTo, linkWith, METADATA, route } from '../route.ts';
import { entered, numberOf, useLoaded, Waiting, type Html } from '../ui.ts';
import { loadBill, ROWS_MAX, type Query, type Row } from './bill.ts';
import { sumTable } from './tables.ts';

const VIEWS = {
  context: 'Conversations',
  app: 'Applications',
  model: 'Models',
  day: 'Days',
  metadata: 'Metadata',
};
type View = keyof typeof VIEWS;
const ROWS_FIRST = 20;
const ROWS_GROWTH = 5;
/** Conversations whose metadata fields are suggested. */
const SAMPLE = 50;

export function Breakdown({ filter, days }: { filter: Query; days: readonly Row[] }): Html {
  const views = Object.keys(VIEWS) as View[];
  const view = views.find((name) => name === route.value.query.get('by')) ?? 'context';
  const query = { ...filter, by: view };
  const tables: Record<View, () => Html> = {
    context: () => html`<${Costliest} query=${query} name="Conversation" nameOf=${contextLink} />`,
    app: () => html`<${Costliest} query=${{ ...filter, by: `${METADATA}app` }} name="Application"
      nameOf=${(value: string | null) => valueLink('app', value)} />`,
    model: () => html`<${Costliest} query=${query} name="Model" nameOf=${modelName} />`,
    day: () => sumTable('Day', days.toReversed(), dayLink),
    metadata: () => html`<${ByMetadata} filter=${filter} />`,
  };
  const tab = (by: View): Html =>
    html`<a href=${linkWith({ by })} aria-current=${by === view || null}>${VIEWS[by]}</a>`;
  return html`<nav class="cost-views" aria-label="Costs by">${views.map(tab)}</nav>
    <div key=${view}>${tables[view]()}</div>`;
}

const contextLink = (id: string): Html =>
  html`<a href=${linkTo(['conversations', id, 'costs'])}>${id}</a>`;
const modelName = (model: string | null) => model ?? html`<span class="quiet">Not named</span>`;
const dayLink = (day: string | null): Html =>
  html`<a href=${linkWith({ period: day ?? '', by: undefined })}>${day}</a>`;

interface CostliestProps {
  readonly query: Query;
  readonly name: string;
  readonly nameOf: (key: string | null) => ComponentChildren;
}

function Costliest({ query, name, nameOf }: CostliestProps): Html {
  const [limit, setLimit] = useState(ROWS_FIRST);
  const loaded = useLoaded((signal) => loadBill({ ...query, limit }, signal), [limit]);
  const { data: bill } = loaded;
  if (bill === null) return html`<${Waiting} ...${loaded} />`;
  const showMore = (): void => setLimit(Math.min(limit * ROWS_GROWTH, ROWS_MAX));
  const way =
    bill.rows.length < ROWS_MAX
      ? html`<button class="link" onClick=${showMore}>Show more</button>`
      : html`<code>fastpaca costs</code> prints all.`;
  const more = html`<p class="quiet">
    These are the costliest ${numberOf(bill.rows.length)}; the totals above cover all. ${way}
  </p>`;
  return html`${sumTable(name, bill.rows, nameOf)} ${bill.next_cursor === null ? null : more}
    <${Waiting} ...${loaded} />`;
}

function ByMetadata({ filter }: { readonly filter: Query }): Html {
  const suggested = useLoaded(loadFields, []);
  const fields = suggested.data ?? [];
  const field = route.value.query.get('field') ?? fields[0] ?? '';
  const choose = (event: SubmitEvent): void => go(linkWith({ field: entered(event) }));
  const hint = html`<p class="quiet">
    Enter a field of the conversations' metadata, such as <code>user_id</code>.
  </p>`;
  const table = html`<${Costliest} key=${field} query=${{ ...filter, by: METADATA + field }}
    name="Value" nameOf=${(value: string | null) => valueLink(field, value)} />`;
  return html`<form class="controls" onSubmit=${choose}>
      <label>Field <input key=${field} list="cost-fields" defaultValue=${field} /></label>
      <datalist id="cost-fields">${fields.map((name) => html`<option value=${name} />`)}</datalist>
      <button>Sum</button>
    </form>
    ${field === '' ? hint : table}`;
}

/** Fields of some recent conversations, the most frequent first. */
async function loadFields(signal: AbortSignal): Promise<string[]> {
  const query = { order: 'updated_at', limit: SAMPLE };
  const { contexts } = await call<{ contexts: ContextInfo[] }>('/contexts', { query, signal });
  const fields = contexts.flatMap(({ metadata, retained }) =>
    Object.entries({ ...metadata, ...retained }),
  );
  const uses = Map.groupBy(fields, ([name, value]) => typeof value !== 'object' && name);
  return [...uses].toSorted(([, a], [, b]) => b.length - a.length).flatMap(([name]) => name || []);
}

function valueLink(field: string, value: string | null): Html {
  if (!value) return html`<span class="quiet">${value === null ? 'Not set' : 'Empty'}</span>`;
  const link = linkWith({ [METADATA + field]: value, by: undefined });
  return html`<a href=${link}>${metadataText(value)}</a>`;
}
