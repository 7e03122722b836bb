/** Timeline of the cluster with clock times, and the advice on restarts and disks. */
import type { components } from 'client/api.ts';
import { html } from 'htm/preact';
import { counted } from '../../src/base/amounts.ts';
import { Waiting, type Html, type Loaded } from '../ui.ts';
import type { Finding } from './health.ts';

export type Story = components['schemas']['ClusterEvents'];
export type StoryEvent = Story['events'][number];

const EVENTS_SHOWN = 6;
/** A disk that is full sooner is a warning. */
const DISK_WARN_DAYS = 30;
/** An outage that ended this recently is named beside the health. */
const RECENT_MS = 3_600_000;
const CLOCK = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });
export const SPAN = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });
const ZONE = CLOCK.resolvedOptions().timeZone;
const ALL = new Intl.ListFormat('en');
const ANY = new Intl.ListFormat('en', { type: 'disjunction' });

export const EVENT_LEVELS = {
  outage: 'bad',
  unreachable: 'warn',
  restart: 'warn',
  election: 'quiet',
  move: 'quiet',
  membership: 'quiet',
  backup: 'quiet',
  backup_failed: 'warn',
} as const satisfies Record<StoryEvent['kind'], Finding['level']>;

/** Nodes with the same advice share a sentence. */
export function adviceOf({ nodes }: Story): Finding[] {
  const byAdvice = Map.groupBy(nodes, ({ id, restart }) => restart.text.slice(id.length));
  const restarts = [...byAdvice].flatMap(([rest, alike]): Finding[] => {
    const isSafe = alike[0]?.restart.safe === true;
    const text = (isSafe ? ANY : ALL).format(alike.map(({ id }) => id)) + rest;
    // The health of the cluster names the nodes that do not answer.
    if (rest === ' does not answer.') return [];
    if (!isSafe) {
      return [{ level: nodes.length === 1 ? 'quiet' : 'warn', text }];
    }
    return [{ level: 'good', text, remedy: 'Restart only one, then look here again.' }];
  });
  const disks = nodes.flatMap(({ disk_full: full }): Finding[] =>
    full === null
      ? []
      : [{ level: full.days < DISK_WARN_DAYS ? 'warn' : 'quiet', text: full.text }],
  );
  return [...restarts, ...disks];
}

/** The last outage, if it has ended within the last hour, and the nodes that were away. */
export function recentOutage({ events }: Story): Finding[] {
  const { at, until = null } = events.find(({ kind }) => kind === 'outage') ?? {};
  if (at === undefined || until === null || Date.now() - Date.parse(until) > RECENT_MS) return [];
  const absences = events.filter(
    (one) => EVENT_LEVELS[one.kind] === 'warn' && one.at <= until && (one.until ?? until) >= at,
  );
  const [from, to] = [at, until].map((time) => CLOCK.format(new Date(time)));
  const text = `There was an outage from ${from} to ${to} (${ZONE}).`;
  const away = [...new Set(absences.flatMap(({ node }) => node ?? []))].toSorted();
  const verb = away.length === 1 ? 'was away' : 'were away, and a group needs most of its nodes';
  const cause = away.length === 0 ? '' : `${ALL.format(away)} ${verb}. `;
  const effect = 'Reads and writes failed or waited. That loses no stored message.';
  return [{ level: 'quiet', text, remedy: cause + effect }];
}

function listOf(events: readonly StoryEvent[]): Html {
  const row = ({ kind, at, until, text }: StoryEvent): Html => {
    const from = new Date(at);
    const time =
      until === null ? `${SPAN.format(from)} – now` : SPAN.formatRange(from, new Date(until));
    return html`<li class=${EVENT_LEVELS[kind]}>
      <time datetime=${at}>${time}</time>
      ${kind === 'outage' ? html`<strong>${text}</strong>` : html`<span>${text}</span>`}
    </li>`;
  };
  return html`<ol class="health events">${events.map(row)}</ol>`;
}

export function Events({ loaded }: { readonly loaded: Loaded<Story> }): Html {
  const events = loaded.data?.events ?? [];
  const earlier = events.slice(EVENTS_SHOWN);
  const outages = earlier.filter(({ kind }) => kind === 'outage').length;
  const among = outages === 0 ? '' : `, with ${counted(outages, 'outage')}`;
  const none = html`<p class="quiet">No outage, restart, election or move is on record.</p>`;
  const more = html`<details>
    <summary>${earlier.length} earlier${among}</summary>
    ${listOf(earlier)}
  </details>`;
  return html`<section>
    <h2>Events <span class="quiet">times in ${ZONE}</span></h2>
    ${loaded.data === null ? html`<${Waiting} ...${loaded} />` : null}
    ${loaded.data !== null && events.length === 0 ? none : listOf(events.slice(0, EVENTS_SHOWN))}
    ${earlier.length === 0 ? null : more}
  </section>`;
}
