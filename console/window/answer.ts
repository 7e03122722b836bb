/** The answer that the model wrote from a window, and whether the window has a phrase. */
import type { ContextInfo, Message, Window } from 'client/types.ts';
import { isImported } from 'diagnostics/imported.ts';
import { html } from 'htm/preact';
import { speakerNamed } from '../../src/base/roles.ts';
import { textWith } from '../../src/base/phrases.ts';
import { call, contextPath } from '../api.ts';
import { previewOf } from '../conversations/previews.ts';
import { linkTo } from '../route.ts';
import { useLoaded, type Html } from '../ui.ts';

const QUOTE_MAX = 120;

interface AnswerProps {
  readonly info: ContextInfo;
  readonly window: Window;
  /** '': none. */
  readonly phrase: string;
}

export function AnswerLine({ info, window, phrase }: AnswerProps): Html | null {
  const { id } = info;
  const { version } = window;
  const query = { after_version: version, limit: 1, include: 'all', attachments: 'links' };
  const { data } = useLoaded(
    (signal) => call<{ messages: Message[] }>(`${contextPath(id)}/messages`, { query, signal }),
    [id, version],
  );
  const [next] = data?.messages ?? [];
  const isAnswer = next?.version === version + 1 && speakerNamed(next.role) === 'assistant';
  if (!isAnswer && phrase === '') return null;
  const has = phrase !== '' && window.messages.some(({ parts }) => textWith(parts, phrase));
  const found = html`<strong>“<bdi>${phrase}</bdi>” is ${has ? '' : 'not '}in this window.</strong>`;
  return html`<p class="notice written">${isAnswer ? quoted(info, next) : null} ${phrase === '' ? null : found}</p>`;
}

function quoted(info: ContextInfo, { seq, parts }: Message): Html {
  const { id } = info;
  const letters = [...previewOf(parts)];
  const text = `${letters.slice(0, QUOTE_MAX).join('')}${letters.length > QUOTE_MAX ? '…' : ''}`;
  const link = html`<a href=${linkTo(['conversations', id], { seq })}>answer #${seq}</a>`;
  if (isImported(seq, info)) {
    return html`<span class="ways">This window was never sent: ${link} was imported, and the window that its model saw is unknown.</span>`;
  }
  return html`<span class="ways">The model wrote ${link} from this window: “<bdi>${text}</bdi>”</span>`;
}
