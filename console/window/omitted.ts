/** Parts of the window that a provider's format leaves out: one folded line for each reason. */
import { byReason, type Omitted } from 'diagnostics/omissions.ts';
import { html } from 'htm/preact';
import { numberOf, type Html } from '../ui.ts';

export function OmittedParts({ omitted }: { readonly omitted: readonly Omitted[] }): Html {
  return html`<section class="omitted" aria-labelledby="omitted-title">
    <h2 id="omitted-title">Left out of this request</h2>
    ${byReason(omitted).map(
      ({ reason, places }) => html`<details key=${reason}>
      <summary>
        <strong>${numberOf(places.length)} ${places.length === 1 ? 'part' : 'parts'}</strong> ${reason}
      </summary>
      <ul tabindex="0">${places.map((place) => html`<li>${place}</li>`)}</ul>
    </details>`,
    )}
  </section>`;
}
