/** The time range of a search: a preset in `when`, or `since` and `until`. Days are the browser's. */
import { html } from 'htm/preact';
import { parseTime } from '../../src/base/time.ts';
import { go, linkTo } from '../route.ts';
import { valueOf, type Html } from '../ui.ts';

export type Filters = Readonly<Record<string, string>>;

/** `since` and `until` count days from today. */
const PRESETS: readonly { when: string; title: string; since?: number; until?: number }[] = [
  { when: '', title: 'Any time' },
  { when: 'today', title: 'Today', since: 0 },
  { when: 'yesterday', title: 'Yesterday', since: -1, until: 0 },
  { when: '7d', title: 'Last 7 days', since: -6 },
  { when: '30d', title: 'Last 30 days', since: -29 },
];

/** The range as the API takes it. */
export function rangeOf(filters: Filters): Record<'since' | 'until', string | undefined> {
  const preset = PRESETS.find(({ when }) => when === filters['when']);
  return {
    since: midnight(preset?.since) ?? filters['since'],
    until: midnight(preset?.until) ?? filters['until'],
  };
}

function midnight(days: number | undefined): string | undefined {
  if (days === undefined) return undefined;
  const now = new Date();
  return new Date(now.getFullYear(), now.getMonth(), now.getDate() + days).toISOString();
}

export function TimeRange({ filters }: { readonly filters: Filters }): Html {
  const { since, until } = rangeOf(filters);
  const chosen = filters['when'] ?? (since === undefined && until === undefined ? '' : 'custom');
  const linkOf = (changes: Filters): string =>
    linkTo(['search'], { ...filters, since: '', until: '', ...changes });
  const custom = { when: 'custom', since: since ?? '', until: until ?? '' };
  const choice = (title: string, changes: Filters): Html =>
    html`<a href=${linkOf(changes)} aria-current=${changes['when'] === chosen}>${title}</a>`;
  const field = (label: string, name: 'since' | 'until'): Html => {
    const change = (event: Event): void => {
      const time = new Date(valueOf(event)).toJSON() ?? '';
      // While a year is typed, it passes through 2, 20 and 202.
      if (Date.parse(time) < 0) return;
      go(linkOf({ ...custom, [name]: time }), true);
    };
    const value = localTime(custom[name]);
    return html`<label>
      ${label} <input type="datetime-local" defaultValue=${value} onChange=${change} />
    </label>`;
  };
  return html`<div class="controls search-range" role="group" aria-label="Time range">
    ${PRESETS.map(({ when, title }) => choice(title, { when }))} ${choice('From … to …', custom)}
    ${chosen === 'custom' ? [field('From', 'since'), field('Before', 'until')] : null}
  </div>`;
}

/** The value of a datetime-local field; empty for no time. */
function localTime(at: string): string {
  const time = new Date(parseTime(at) ?? NaN);
  return new Date(+time - time.getTimezoneOffset() * 60_000).toJSON()?.slice(0, 16) ?? '';
}
