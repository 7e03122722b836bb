/** List of conversations, with filters. */
import type { ContextEntry } from 'client/types.ts';
import { FastpacaError } from 'client/errors.ts';
import { html } from 'htm/preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { covers, scopeOf } from '../access.ts';
import { call, client, explain } from '../api.ts';
import { linkToMetadata, metadataText } from './context-facts.ts';
import { previewOf } from './previews.ts';
import { go, linkTo, METADATA, route } from '../route.ts';
import { FirstSteps } from '../search/first-steps.ts';
import { numberOf, Time, type Html } from '../ui.ts';

const PAGE = 50;
/** Filters follow the typing after this time. */
const TYPING_MS = 250;
const REFRESH_MS = 5000;

type Filters = Readonly<Record<string, string>>;

export function ConversationsPage({ query }: { readonly query: URLSearchParams }): Html {
  const { q, ...filters }: Filters = Object.fromEntries(query);
  // Links with a search text lead to the search.
  useEffect(() => void (q !== undefined && go(linkTo(['search'], { ...filters, q }), true)), [q]);
  const change = (changes: Readonly<Record<string, string | undefined>>): void => go(linkTo(['conversations'], { ...filters, ...changes }), true);
  if (scopeOf('').prefixes.length === 0) return html`<h1>Conversations</h1><${Ids} ids=${scopeOf('').ids} />`;
  const { prefixes, ids } = scopeOf(filters['prefix'] ?? '');
  const isSplit = prefixes.length + ids.length > 1;
  return html`
    <h1>Conversations</h1>
    <search class="talks-filters">
      <${Field} label="Id" placeholder="Enter opens it" value=${filters['prefix'] ?? ''} onChange=${(value: string) => change({ prefix: value })} onEnter=${openIfExists} />
      <${MetadataField} onAdd=${(key: string, value: string) => change({ [METADATA + key]: value })} />
      <label>Status <select value=${filters['status'] ?? ''} onChange=${(event: Event) => change({ status: (event.target as HTMLSelectElement).value })}>
        <option value="">All</option><option value="active">Active</option><option value="tombstoned">Deleted</option>
      </select></label>
      <a href=${linkTo(['search'], { ...filters, status: '', order: '', when: 'yesterday' })}>Yesterday, or another time</a>
    </search>
    <${Chosen} filters=${filters} change=${change} />
    ${prefixes.map((prefix) => html`<section key=${isSplit ? prefix : ''}>
      ${isSplit ? html`<h2>${prefix}*</h2>` : null}
      <${ContextList} filters=${filters} scope=${prefix} isSplit=${isSplit} />
    </section>`)}
    ${ids.length === 0 ? null : html`<h2>Single conversations</h2><${Ids} ids=${ids} />`}
    ${prefixes.length + ids.length === 0 ? html`<p class="quiet" role="status">This key covers no id that begins like this.</p>` : null}`;
}

function Ids({ ids }: { readonly ids: readonly string[] }): Html {
  return html`<p class="quiet">The key names these ids. Filters do not apply to them.</p>
    <ul class="found">${ids.map((id) => html`<li key=${id}><a href=${linkTo(['conversations', id])}>${id}</a></li>`)}</ul>`;
}

interface ListProps {
  readonly filters: Filters;
  /** Prefix of the call. */
  readonly scope: string;
  /** Other lists follow, which an endless one would hide. */
  readonly isSplit: boolean;
}

/** Filters in use that have no field. */
function Chosen({ filters, change }: { readonly filters: Filters; readonly change: (changes: Readonly<Record<string, undefined>>) => void }): Html | null {
  const names = Object.keys(filters).filter((name) => name === 'order' || name.startsWith(METADATA));
  if (names.length === 0) return null;
  return html`<p class="chosen">${names.map((name) => html`<button key=${name} title="Remove this filter" onClick=${() => change({ [name]: undefined })}>${name.replace(METADATA, '')}: ${filters[name]} <span aria-hidden="true">×</span></button>`)}</p>`;
}

interface FieldProps {
  readonly label: string;
  readonly value: string;
  readonly placeholder?: string;
  readonly onChange: (value: string) => void;
  readonly onEnter: (value: string) => void;
}

/** A text that filters while it is typed. */
function Field({ label, value, placeholder, onChange, onEnter }: FieldProps): Html {
  const [text, setText] = useState(value);
  const sent = useRef(value);
  // The URL has changed otherwise, such as by the back button.
  if (value !== sent.current) {
    sent.current = value;
    setText(value);
  }
  useEffect(() => {
    const timer = setTimeout(() => {
      if (text.trim() === sent.current) return;
      sent.current = text.trim();
      onChange(sent.current);
    }, TYPING_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return html`<label>${label} <input value=${text} placeholder=${placeholder} autocomplete="off" onInput=${(event: InputEvent) => setText((event.target as HTMLInputElement).value)} onKeyDown=${(event: KeyboardEvent) => void (event.key === 'Enter' && onEnter(text.trim()))} /></label>`;
}

export function MetadataField({ onAdd }: { readonly onAdd: (key: string, value: string) => void }): Html {
  const [text, setText] = useState('');
  const submit = (event: Event): void => {
    event.preventDefault();
    const [, key = '', value = ''] = /^\s*([^=:]+?)\s*[=:]\s*(.*?)\s*$/.exec(text) ?? [];
    // A value without its field.
    if (key === '' && text.trim() !== '') return go(linkTo(['search'], { q: text.trim() }));
    if (value === '') return;
    setText('');
    onAdd(key, value);
  };
  return html`<form onSubmit=${submit}><label>Metadata <input placeholder="user_id = u-17" autocomplete="off" title="A field and its value, or a part of any value" value=${text} onInput=${(event: InputEvent) => setText((event.target as HTMLInputElement).value)} /></label></form>`;
}

/** Enter goes directly to a conversation. */
async function openIfExists(id: string): Promise<void> {
  if (id === '' || !covers(id)) return;
  try {
    await client.value.context(id).info();
    go(linkTo(['conversations', id]));
  } catch (error) {
    // The list shows that no id begins with it, and other errors.
    if (!(error instanceof FastpacaError)) throw error;
  }
}

interface Pages {
  /** Query of the entries. */
  readonly key: string;
  readonly entries: readonly ContextEntry[];
  readonly cursor: string | null;
  readonly error: unknown;
}

/**
 * Pages of a list, the next one when the end comes into view, or on a click if `isSplit`. The entries of the last query stay until those of the next one have
 * come. A list of one page is read again now and then.
 */
function ContextList({ filters, scope, isSplit }: ListProps): Html {
  const key = JSON.stringify([filters, scope]);
  const [pages, setPages] = useState<Pages>({ key: '', entries: [], cursor: null, error: null });
  const [isSeen, see] = useState(false);
  const end = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const observer = new IntersectionObserver((seen) => see(seen.at(-1)?.isIntersecting === true), { rootMargin: '400px' });
    if (end.current !== null && !isSplit) observer.observe(end.current);
    see(false);
    return () => observer.disconnect();
  }, [isSplit]);
  const { entries, cursor, error } = pages;
  const isFirst = pages.key !== key;
  useEffect(() => {
    const isNext = !isFirst && isSeen && cursor !== null && error === null;
    const isRepeated = !isFirst && !isNext && entries.length <= PAGE;
    const controller = new AbortController();
    const run = async (): Promise<void> => {
      if (isRepeated && document.visibilityState === 'hidden') return setPages({ ...pages });
      try {
        // Ids that begin alike are found by their order, however old they are.
        const query = { ...filters, prefix: scope || null, order: filters['order'] ?? (filters['prefix'] ? 'id' : 'updated_at'), limit: PAGE, include: 'last_message', cursor: isNext ? cursor : null };
        const page = await call<{ contexts: readonly ContextEntry[]; next_cursor: string | null }>('/contexts', { query, signal: controller.signal });
        if (controller.signal.aborted) return;
        if (isSplit) see(false);
        setPages({ key, entries: isNext ? [...entries, ...page.contexts] : page.contexts, cursor: page.next_cursor, error: null });
      } catch (reason) {
        if (!controller.signal.aborted) setPages({ key, entries: isFirst ? [] : entries, cursor, error: reason });
      }
    };
    const timer = isFirst || isNext ? void run() : isRepeated ? setTimeout(run, REFRESH_MS) : undefined;
    return () => {
      controller.abort();
      clearTimeout(timer ?? undefined);
    };
  }, [key, pages, isSeen]);
  const isFiltered = isSplit || Object.keys(filters).some((name) => name !== 'order');
  const status = (): Html => {
    if (isSplit && !isFirst && !isSeen && cursor !== null && error === null) return html`<p class="actions"><button onClick=${() => see(true)}>Show more</button></p>`;
    if (error !== null && !isFirst) return html`<${Failure} error=${error} />`;
    const isLoading = isFirst || cursor !== null;
    if (isLoading || entries.length > 0) return html`<p class="quiet" role="status">${isLoading ? 'Loading …' : ''}</p>`;
    return isFiltered ? html`<p class="quiet" role="status">No conversation matches.</p>` : html`<${FirstSteps} prefix=${scope} />`;
  };
  return html`
    ${entries.length === 0 ? null : html`<table class="talks">
      <thead><tr><th>Conversation</th><th>Metadata</th><th class="number">Messages</th><th class="number">Tokens</th><th class="number">Changed</th></tr></thead>
      <tbody>${entries.map((one) => html`<${ContextRow} key=${one.id} context=${one} />`)}</tbody>
    </table>`}
    <div ref=${end}>${status()}</div>`;
}

function ContextRow({ context: { id, status, metadata, message_count: count, used_tokens: tokens, updated_at: at, last_message: last } }: { readonly context: ContextEntry }): Html {
  return html`<tr>
    <td class="talks-name"><a href=${linkTo(['conversations', id])}>${id}</a>${status === 'tombstoned' ? html` <span class="warn">deleted</span>` : null}
      <span class="quiet">${last === null || last === undefined ? 'No messages' : `${last.role}: ${previewOf(last.parts)}`}</span></td>
    <td data-name="Metadata"><span class="tags">${Object.entries(metadata).slice(0, 4).map(([key, value]) => html`<a key=${key} href=${linkToMetadata(key, value)}><span class="quiet">${key}</span> ${metadataText(value)}</a>`)}</span></td>
    <td class="number" data-name="Messages">${numberOf(count)}</td>
    <td class="number" data-name="Tokens">${numberOf(tokens)}</td>
    <td class="number" data-name="Changed"><${Time} at=${at} /></td>
  </tr>`;
}

/** The end of what can be ordered by time is no failure. */
function Failure({ error }: { readonly error: unknown }): Html {
  const isOrder = error instanceof FastpacaError && error.path === 'order';
  return html`<p class=${isOrder ? 'notice' : 'notice bad'} role="alert">${explain(error)} ${isOrder ? html`<a href=${linkTo(['conversations'], { ...Object.fromEntries(route.value.query), order: 'id' })}>List by id</a>` : null}</p>`;
}
