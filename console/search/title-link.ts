/** The link to a conversation, named as in the list. A search answers only with ids. */
import { html } from 'htm/preact';
import { client } from '../api.ts';
import { titleOf } from '../conversations/context-facts.ts';
import { loadFirstQuestion } from '../conversations/list-rows.ts';
import { useLoaded, type Html } from '../ui.ts';

interface Props {
  readonly id: string;
  readonly href: string;
  /** The title is read again when this changes. */
  readonly changedAt: number;
}

/** Shows the id until the title has come, and if there is none. */
export function TitleLink({ id, href, changedAt }: Props): Html {
  const { data: title } = useLoaded((signal) => loadTitle(id, signal), [id, changedAt]);
  return html`<a class="search-title" href=${href} dir="auto">${title || id}</a>
    ${title && html`<code class="quiet">${id}</code>`}`;
}

async function loadTitle(id: string, signal: AbortSignal): Promise<string> {
  const info = await client.value.context(id).info({ signal });
  return titleOf(info) || loadFirstQuestion(id, signal);
}
