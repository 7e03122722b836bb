/** The search box in the header of every page. Ctrl+K or Cmd+K puts the cursor into it. */
import { html } from 'htm/preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { go, linkTo, route } from '../route.ts';
import type { Html } from '../ui.ts';

/** On the page of results, they follow the typing after this time. */
const TYPING_MS = 400;
const SHORTCUT = /Mac|iPhone|iPad/.test(navigator.userAgent) ? '⌘ K' : 'Ctrl K';
/** The filters that choose conversations. */
export const SCOPE = /^(context$|prefix$|metadata\.)/;

export function SearchBox(): Html {
  const { path, query } = route.value;
  const isOpen = path[0] === 'search';
  const asked = isOpen ? (query.get('q') ?? '') : '';
  const [text, setText] = useState(asked);
  const input = useRef<HTMLInputElement>(null);
  const sent = useRef(asked);
  // The URL has changed otherwise, such as by the back button.
  if (asked !== sent.current) {
    sent.current = asked;
    setText(asked);
  }
  // The list of conversations passes its scope on.
  const isList = path[0] === 'conversations' && path.length === 1;
  const scope = [...query].filter(([name]) => (isOpen || isList) && SCOPE.test(name));
  const search = (): void => {
    sent.current = text.trim();
    const filters = Object.fromEntries(isOpen ? route.value.query : scope);
    go(linkTo(['search'], { ...filters, q: sent.current }), isOpen);
  };
  useEffect(() => {
    if (!isOpen || text.trim() === asked) return undefined;
    const timer = setTimeout(search, TYPING_MS);
    return () => clearTimeout(timer);
  }, [text, isOpen, asked]);
  useEffect(() => {
    const focus = (event: KeyboardEvent): void => {
      if (!(event.ctrlKey || event.metaKey) || event.key !== 'k') return;
      event.preventDefault();
      input.current?.focus();
      input.current?.select();
    };
    addEventListener('keydown', focus);
    return () => removeEventListener('keydown', focus);
  }, []);
  const submit = (event: Event): void => {
    event.preventDefault();
    search();
  };
  return html`<form class="search-box" role="search" aria-label="Whole store" onSubmit=${submit}>
    <input
      ref=${input}
      aria-label="Search everything"
      aria-keyshortcuts="Control+K Meta+K"
      placeholder=${scope.length > 0 ? 'Ask a question within the filters' : 'Search a name, an id or words of a message'}
      enterkeyhint="search"
      autocomplete="off"
      dir="auto"
      value=${text}
      onInput=${(event: InputEvent) => setText((event.target as HTMLInputElement).value)}
    />
    <kbd aria-hidden="true">${text === asked ? SHORTCUT : 'Enter'}</kbd>
  </form>`;
}
