/** Results of the search box: conversations by id or metadata, and messages by their text. */
import { FastpacaError } from 'client/errors.ts';
import { timeOf } from 'diagnostics/why-text.ts';
import { html } from 'htm/preact';
import { useState } from 'preact/hooks';
import { hasPhrase, phrasesIn } from '../../src/base/phrases.ts';
import { covers, scopeOf } from '../access.ts';
import { client, explain } from '../api.ts';
import { firstMatch, marked } from '../marked.ts';
import { go, linkTo } from '../route.ts';
import { useLoaded, Waiting, type Html } from '../ui.ts';
import { findFirst, findMore, reachOf } from './results.ts';
import type { Found, Query, Result, Target } from './results.ts';
import { rangeOf, TimeRange, type Filters } from './time-range.ts';

const METADATA = 'metadata.';
/** Characters of a snippet before its first match. */
const LEAD = 60;
/** Matches that /v1/search/recent shows of a conversation. The archive's are not bounded, and have no role. */
const RECENT_MESSAGES_MAX = 3;

export function SearchPage({ query }: { readonly query: URLSearchParams }): Html {
  const filters: Filters = Object.fromEntries(query);
  const { q = '', prefix: asked = '' } = filters;
  const metadata = Object.entries(filters).filter(([name]) => name.startsWith(METADATA));
  const chips = asked === '' ? metadata : [...metadata, ['prefix', asked] as const];
  const common = { ...Object.fromEntries(metadata), ...rangeOf(filters), q: q || null };
  const { prefixes } = scopeOf(asked);
  const section = (title: string, target: Target): Html[] =>
    prefixes.map((prefix) => {
      const all = { ...common, prefix: prefix || null };
      return html`<section key=${target + JSON.stringify(all)}>
        <h2>${title}${prefixes.length > 1 ? ` in ${prefix}*` : ''}</h2>
        <${Results} target=${target} query=${all} />
      </section>`;
    });
  const chip = ([name, value]: readonly [string, string]): Html => {
    const remove = (): void => go(linkTo(['search'], { ...filters, [name]: '' }));
    return html`<button title="Remove this filter" onClick=${remove}>
      ${name.replace(METADATA, '')}: ${value} <span aria-hidden="true">×</span>
    </button>`;
  };
  return html`<div class="search-page">
    <h1>${q === '' ? 'Search' : html`Search for “<bdi>${q}</bdi>”`}</h1>
    <${TimeRange} filters=${filters} />
    ${chips.length === 0 ? null : html`<p class="chosen">${chips.map(chip)}</p>`}
    ${q !== '' && covers(q) ? html`<${ExactId} key=${q} id=${q} />` : null}
    ${section(q === '' ? 'Conversations' : 'Ids and metadata', 'metadata')}
    ${q === '' ? null : section('Messages', 'messages')}
    ${prefixes.length === 0 ? html`<p class="notice">This key covers no id that begins like this.</p>` : null}
  </div>`;
}

/** A whole id is found however old its conversation is. */
function ExactId({ id }: { readonly id: string }): Html | null {
  const { data } = useLoaded(async () => {
    try {
      return await client.value.context(id).info();
    } catch (error) {
      // Most texts are no ids, and the lists below show other errors.
      if (error instanceof FastpacaError) return null;
      throw error;
    }
  }, []);
  if (data === null) return null;
  return html`<p class="notice">
    <a href=${linkTo(['conversations', id])}>Open the conversation ${id}</a>
  </p>`;
}

function Results({ target, query }: { readonly target: Target; readonly query: Query }): Html {
  const first = useLoaded((signal) => findFirst(target, query, signal), []);
  const [more, setMore] = useState<Found | null>(null);
  const [error, setError] = useState<string | null>(null);
  const [isBusy, setBusy] = useState(false);
  const found = more ?? first.data;
  if (found === null) return html`<${Waiting} ...${first} />`;
  const next = async (): Promise<void> => {
    setBusy(true);
    setError(null);
    await findMore(found, target, query).then(setMore, (reason) => setError(explain(reason)));
    setBusy(false);
  };
  const label = found.searched === null ? 'Show more' : 'Search further back';
  return html`
    <p class="quiet" role="status">
      ${found.results.length === 0 ? 'No match. ' : ''}${reachOf(found, query)}
    </p>
    <ol class="found">
      ${found.results.map((result) => html`<${Row} result=${result} q=${query['q'] ?? ''} />`)}
    </ol>
    ${error === null ? null : html`<p class="notice bad" role="alert">${error}</p>`}
    ${found.cursor === null ? null : html`<p class="actions"><button disabled=${isBusy} onClick=${next}>${label}</button></p>`}
  `;
}

function Row({ result, q }: { readonly result: Result; readonly q: string }): Html {
  const { context, fields, messages, updated_at: changed } = result;
  const phrases = phrasesIn(q);
  const why = (snippet: string): string =>
    linkTo(['conversations', context, 'why'], { q: phraseIn(snippet, phrases) });
  const last = messages[RECENT_MESSAGES_MAX - 1];
  const field = ({ name, value }: Result['fields'][number]): Html =>
    html`<span><span class="quiet">${name}</span> <bdi>${marked(value, phrases)}</bdi></span>`;
  const message = ({ seq, role, snippet, inserted_at: at }: Result['messages'][number]): Html => {
    return html`<div class="search-hit">
      <p dir="auto">${marked(fromMatch(snippet, phrases), phrases)}</p>
      <p class="search-facts">
        <a href=${linkTo(['conversations', context], { seq })}>Message #${seq}</a>
        <span class="quiet">${role === undefined ? '' : `${role}, `}${timeOf(at)}</span>
        <a href=${why(snippet)}>Did the model know this?</a>
      </p>
    </div>`;
  };
  return html`<li>
    <p class="search-facts">
      <a href=${linkTo(['conversations', context])}><strong>${context}</strong></a>
      ${changed === undefined || messages.length > 0 ? null : html`<span class="quiet">changed ${timeOf(changed)}</span>`}
    </p>
    ${fields.length === 0 ? null : html`<p class="search-facts">${fields.map(field)}</p>`}
    ${messages.map(message)}
    ${last?.role === undefined ? null : html`<p><a href=${why(last.snippet)}>Look for older matches in this conversation</a></p>`}
  </li>`;
}

/** The search inside a conversation takes one literal text: the longest that the snippet has. */
function phraseIn(snippet: string, phrases: readonly string[]): string {
  const words = phrases.join(' ').match(/[\p{L}\p{N}]+/gu) ?? [];
  const texts = [phrases.join(' '), ...phrases, ...words].toSorted((a, b) => b.length - a.length);
  return texts.find((text) => hasPhrase(snippet, text)) ?? phrases[0] ?? '';
}

/** Keeps the first match within the lines that are shown. */
function fromMatch(snippet: string, phrases: readonly string[]): string {
  const before = Array.from(snippet.slice(0, firstMatch(snippet, phrases)?.start ?? 0));
  return before.length <= LEAD ? snippet : `…${[...snippet].slice(before.length - LEAD).join('')}`;
}
