/** The cost of a person: her row in the bill by user, which is not the sum of her list. */
import { html } from 'htm/preact';
import { counted } from '../../src/base/amounts.ts';
import { readsAll } from '../access.ts';
import { costText, loadBill } from '../costs/bill.ts';
import { linkTo } from '../route.ts';
import { useLoaded, Waiting, type Html } from '../ui.ts';
import { USER_ID } from './link.ts';

const RELOAD_MS = 5000;

/** `filter` has `metadata.user_id`, and perhaps a prefix and further metadata. */
export function PersonCost({
  filter,
}: {
  readonly filter: Readonly<Record<string, string>>;
}): Html | null {
  const user = filter[USER_ID];
  const bill = useLoaded((signal) => loadBill({ ...filter, by: USER_ID }, signal), [], RELOAD_MS);
  if (bill.data === null) return bill.error === null ? null : html`<${Waiting} ...${bill} />`;
  const own = bill.data.rows.find(({ key }) => key === user);
  const isNarrowed = Object.keys(filter).length > 1 || !readsAll();
  const cost = html`<a href=${linkTo(['costs'], filter)}><strong>${own ? costText(own) : '$0.00'}</strong></a>`;
  return html`<p class="ways" role="status">
    Cost of <bdi>${user}</bdi>${isNarrowed ? ' within these filters and this key' : ''}: ${cost}, for ${counted(own?.calls ?? 0, 'model call')}.${' '}
    <span class="quiet">This leaves out erased conversations, and shared ones that are billed to nobody or to another person.</span>
  </p>`;
}
