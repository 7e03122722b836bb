/** The answer that the model wrote from a window, and whether the window has a phrase. */
import { textWith } from 'diagnostics/phrases.ts';
import type { Message, Window } from 'client/types.ts';
import { MODEL_ROLE } from 'diagnostics/why.ts';
import { html } from 'htm/preact';
import { call, contextPath } from '../api.ts';
import { linkTo } from '../route.ts';
import { useLoaded, type Html } from '../ui.ts';
import { textOf } from './rows.ts';

const QUOTE_MAX = 120;

interface AnswerProps {
  readonly id: string;
  readonly window: Window;
  /** '': none. */
  readonly phrase: string;
}

export function AnswerLine({ id, window, phrase }: AnswerProps): Html | null {
  const { version } = window;
  const query = { after_version: version, limit: 1, include: 'all', attachments: 'links' };
  const { data } = useLoaded(
    (signal) => call<{ messages: Message[] }>(`${contextPath(id)}/messages`, { query, signal }),
    [id, version],
  );
  const [next] = data?.messages ?? [];
  const isAnswer = next?.version === version + 1 && MODEL_ROLE.test(next.role);
  if (!isAnswer && phrase === '') return null;
  const has = (): boolean =>
    window.messages.some(({ parts }) => textWith(parts, phrase) !== undefined);
  const found =
    phrase === ''
      ? null
      : html`<strong>“<bdi>${phrase}</bdi>” is ${has() ? '' : 'not '}in this window.</strong>`;
  return html`<p class="notice written">${isAnswer ? quoted(id, next) : null} ${found}</p>`;
}

function quoted(id: string, { seq, parts }: Message): Html {
  const letters = [...textOf(parts)];
  const text = `${letters.slice(0, QUOTE_MAX).join('')}${letters.length > QUOTE_MAX ? '…' : ''}`;
  const link = html`<a href=${linkTo(['conversations', id], { seq })}>answer #${seq}</a>`;
  return html`<span class="ways">The model wrote ${link} from this window: “<bdi>${text}</bdi>”</span>`;
}
