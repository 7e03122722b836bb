/** The control for the period in the URL. */
import { html } from 'htm/preact';
import { go, linkWith } from '../route.ts';
import { problem, valueOf, type Html } from '../ui.ts';
import { offeredPeriods } from './periods.ts';

export function periodPicker(period: string): Html {
  const periods = offeredPeriods(Date.now());
  if (!periods.has(period)) periods.set(period, period);
  const choose = (event: Event): void => go(linkWith({ period: valueOf(event) }));
  return html`<label>Period <select value=${period} onChange=${choose}>
    ${[...periods].map(([value, title]) => html`<option value=${value}>${title}</option>`)}
  </select></label>`;
}

export function invalidPeriod(name: string): Html | null {
  return problem(
    `The period "${name}" is not valid. Use a month such as 2026-01 or a day such as 2026-01-31.`,
  );
}
