/** Results of the search box: conversations by id or metadata, and messages by their text. */
import { fromMatch, reachOf, RECENT_MESSAGES_MAX } from 'diagnostics/search-text.ts';
import { findConversations, findMessages, isForRecall, isReachable } from 'diagnostics/search.ts';
import type { Found, Result, Search } from 'diagnostics/search.ts';
import { timeOf } from 'diagnostics/why-text.ts';
import { html } from 'htm/preact';
import { useRef, useState } from 'preact/hooks';
import { counted } from '../../src/base/amounts.ts';
import { hasPhrase, phrasesIn } from '../../src/messages/phrases.ts';
import { access, covers } from '../access.ts';
import { client } from '../api.ts';
import { AppPicker } from '../accounts/pickers.ts';
import { MetadataField } from '../conversations/list-page.ts';
import { marked } from '../marked.ts';
import { linkTo, METADATA, route } from '../route.ts';
import { filterChip, More, useLoaded, Waiting, type Html } from '../ui.ts';
import { SCOPE } from './box.ts';
import { useCurrent, useReports, type Reports } from './current.ts';
import { withoutEqualHits, type Folded, type Hit } from './equal-hits.ts';
import { rangeOf, TimeRange, type Filters } from './time-range.ts';
import { TitleLink } from './title-link.ts';

/** Characters of a snippet before its first match. */
const LEAD = 60;
/** Results that are loaded at a time. */
const PAGE = 20;
/** A search text of more words is taken for a question, and not for a conversation's name. */
const NAME_WORDS_MAX = 5;
/** Words of a snippet by which its link finds the passage, if the snippet has no match. */
const OPENING_WORDS = 4;

export function SearchPage({ query }: { readonly query: URLSearchParams }): Html {
  const filters: Filters = Object.fromEntries([...query].filter(([, value]) => value !== ''));
  const { q = '', context, prefix, user } = filters;
  const chips = Object.entries(filters).filter(([name]) => SCOPE.test(name));
  const fields = chips.filter(([name]) => name.startsWith(METADATA));
  const metadata = Object.fromEntries(
    fields.map(([name, value]) => [name.slice(METADATA.length), value]),
  );
  const asked = { q, context, prefix, user, metadata, ...rangeOf(filters) };
  const search: Search = {
    ...asked,
    client: client.value,
    access: access.value ?? { contexts: [] },
    limit: PAGE,
    survivesOutage: true,
  };
  const isCovered = isReachable(search);
  const isRanked = isForRecall(search);
  const isQuestion = isRanked && (q.endsWith('?') || phrasesIn(q).length > NAME_WORDS_MAX);
  const hasConversations = isCovered && context === undefined && !isQuestion;
  const { visit } = route.value;
  const reports = useReports('');
  const section = (title: string, find: typeof findMessages): Html =>
    html`<section key=${title + visit}>
      <h2>${title}</h2>
      <${Results} find=${find} search=${search} reports=${reports} />
    </section>`;
  return html`<div class="search-page">
    <h1>${q === '' ? 'Search' : html`Search for “<bdi>${q}</bdi>”`}</h1>
    <${TimeRange} filters=${filters} />
    <div class="controls"><${AppPicker} /><${MetadataField} />${chips.map(filterChip)}</div>
    <p class="quiet">${isRanked ? 'Ask a question in the search box. Put an exact phrase into "quotes".' : 'All words and "phrases" must occur. With a filter and no quotes, you can ask a question.'}</p>
    ${q !== '' && covers(q) ? html`<${ExactId} key=${visit} id=${q} />` : null}
    ${hasConversations ? section(q === '' ? 'Conversations' : 'Ids and metadata', findConversations) : null}
    ${q !== '' && isCovered ? section('Messages', findMessages) : null}
    ${isCovered ? null : html`<p class="notice">This key covers no id that begins like this.</p>`}
  </div>`;
}

/** Shows the conversation with exactly this id, however old it is. */
function ExactId({ id }: { readonly id: string }): Html | null {
  // Ignore errors: most search texts are no ids, and the lists below show any other error.
  const { data } = useLoaded(() => client.value.context(id).info(), []);
  if (data === null) return null;
  return html`<p class="notice">
    <a href=${linkTo(['conversations', id])}>Open the conversation ${id}</a>
  </p>`;
}

interface ResultsProps {
  readonly find: typeof findMessages;
  readonly search: Search;
  readonly reports: Reports;
}

function Results({ find, search, reports }: ResultsProps): Html {
  const pageCount = useRef(1);
  const shownIds = useRef<string[]>([]);
  const load = async (signal: AbortSignal): Promise<Found> => {
    let all = await find({ ...search, signal });
    for (let page = 1; page < pageCount.current && all.more !== null; page++)
      all = await all.more();
    return all;
  };
  const loaded = useCurrent(reports, load, () => shownIds.current);
  // "Show more" extends one search. Once that is repeated, `load` has fetched those pages again.
  const [more, setMore] = useState<{ readonly after: Found | null; readonly found: Found }>();
  const found = more?.after === loaded.data ? more.found : loaded.data;
  if (found === null) return html`<${Waiting} ...${loaded} />`;
  const results = found.results.filter(({ context }) => !reports.purged.has(context));
  shownIds.current = results.map(({ context }) => context);
  const next = async (): Promise<void> => {
    if (found.more === null) return;
    // Counted first, so that a repeat which ends meanwhile includes this page.
    pageCount.current++;
    setMore({ after: loaded.data, found: await found.more() });
  };
  const label = found.source === 'recent' ? 'Search further back' : 'Show more';
  return html`
    <p class=${found.searched.complete ? 'quiet' : 'notice'} role="status">
      ${results.length === 0 ? 'No match. ' : ''}${reachOf(found, search.since)}
    </p>
    <ol class="found">
      ${withoutEqualHits(results).map((row) => rowOf(row, search.q, found.source, reports))}
    </ol>
    ${found.more === null ? null : html`<${More} load=${next}>${label}<//>`}
  `;
}

function rowOf(
  { result, hits }: Folded,
  q: string,
  source: Found['source'],
  reports: Reports,
): Html {
  const { context, fields, messages, updated_at: changed } = result;
  const phrases = phrasesIn(q);
  const why = (snippet: string, matches: readonly string[]): string =>
    linkTo(['conversations', context, 'why'], { q: phraseIn(snippet, matches) });
  const last = source === 'recent' ? messages[RECENT_MESSAGES_MAX - 1] : undefined;
  const field = ({ name, value }: Result['fields'][number]): Html =>
    html`<span><span class="quiet">${name}</span> <bdi>${marked(value, phrases)}</bdi></span>`;
  const message = ({ message: hit, others }: Hit): Html => {
    const { seq, role, snippet, inserted_at: at, matches = phrases } = hit;
    const sought = phraseIn(snippet, matches) || openingOf(snippet);
    return html`<div class="search-hit">
      <p dir="auto">${marked(fromMatch(snippet, matches, LEAD), matches)}</p>
      <p class="search-facts">
        <a href=${linkTo(['conversations', context], { seq, q: sought })}>Message #${seq}</a>
        <span class="quiet">${role === undefined ? '' : `${role}, `}${timeOf(at)}</span>
        ${matches.length === 0 ? null : html`<a href=${why(snippet, matches)}>Did the model know this?</a>`}
      </p>
      ${others.length === 0 ? null : html`<${Others} others=${others} q=${sought} reports=${reports} />`}
    </div>`;
  };
  return html`<li>
    <p class="search-facts">
      <${TitleLink} key=${context} id=${context} changedAt=${reports.changedAt(context)} href=${linkTo(['conversations', context])} />
      ${changed === undefined || messages.length > 0 ? null : html`<span class="quiet">changed ${timeOf(changed)}</span>`}
    </p>
    ${fields.length === 0 ? null : html`<p class="search-facts">${fields.map(field)}</p>`}
    ${hits.map(message)}
    ${last === undefined ? null : html`<p><a href=${why(last.snippet, phrases)}>Look for older matches in this conversation</a></p>`}
  </li>`;
}

interface OthersProps {
  readonly others: Hit['others'];
  readonly q: string;
  readonly reports: Reports;
}

function Others({ others, q, reports }: OthersProps): Html {
  // Each title costs a request, so they are loaded when the list is opened.
  const [isOpen, setOpen] = useState(false);
  const link = ({ context, seq }: Hit['others'][number]): Html =>
    html`<p class="search-facts"><${TitleLink} key=${context} id=${context} changedAt=${reports.changedAt(context)} href=${linkTo(['conversations', context], { seq, q })} /></p>`;
  return html`<details onToggle=${() => setOpen(true)}>
    <summary class="quiet">The same passage is in ${counted(others.length, 'more conversation')}</summary>
    ${isOpen ? others.map(link) : null}
  </details>`;
}

/**
 * The longest matching text in a snippet, for the search inside a conversation, which takes one.
 */
function phraseIn(snippet: string, phrases: readonly string[]): string {
  const words = phrases.join(' ').match(/[\p{L}\p{N}]+/gu) ?? [];
  const texts = [phrases.join(' '), ...phrases, ...words].toSorted((a, b) => b.length - a.length);
  return texts.find((text) => hasPhrase(snippet, text)) ?? phrases[0] ?? '';
}

function openingOf(snippet: string): string {
  const words = snippet.match(/[^\s…]+/g) ?? [];
  return words.slice(0, OPENING_WORDS).join(' ');
}
