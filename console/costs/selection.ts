/** The cost of the conversations that the list's filters select, such as an agent's session. */
import { html } from 'htm/preact';
import { counted } from '../../src/base/amounts.ts';
import { addSums, spentIn } from '../../src/base/priced-sums.ts';
import { linkTo } from '../route.ts';
import { useLoaded, Waiting, type Html } from '../ui.ts';
import { costText, loadBill } from './bill.ts';

const RELOAD_MS = 5000;

interface Props {
  /** No conversation matches two of them. */
  readonly filters: readonly Readonly<Record<string, string>>[];
  readonly subject: string;
}

export function SelectionCost({ filters, subject }: Props): Html | null {
  const load = (signal: AbortSignal) =>
    Promise.all(filters.map((filter) => loadBill({ ...filter, by: 'model', limit: 1 }, signal)));
  const bills = useLoaded(load, [], RELOAD_MS);
  if (bills.data === null) return bills.error === null ? null : html`<${Waiting} ...${bills} />`;
  const sum = addSums(bills.data.map(spentIn));
  // Only a filter by application alone finds such calls.
  const hasOthers = bills.data.some(({ without_context: rest }) => rest?.calls);
  if (sum.calls === 0) return null;
  return html`<p class="ways" role="status">
    Cost of ${hasOthers ? 'this application' : subject}: <strong>${costText(sum)}</strong>, for ${counted(sum.calls, 'model call')}.
    ${sum.unpriced_calls === 0 ? null : html` <a href=${linkTo(['costs'], filters[0])}>Which prices are missing?</a>`}
  </p>`;
}
