/** The answer that the model wrote from a window, and whether the window has a phrase. */
import type { ContextInfo, Message } from 'client/types.ts';
import type { HeldMessages } from 'diagnostics/held-messages.ts';
import { isImported } from 'diagnostics/imported.ts';
import { requestText, sizeText } from 'diagnostics/own-requests.ts';
import { MAY_DIFFER } from 'diagnostics/recalled.ts';
import { html } from 'htm/preact';
import { textWith } from '../../src/messages/phrases.ts';
import { previewOf } from '../conversations/previews.ts';
import { linkTo } from '../route.ts';
import type { Html } from '../ui.ts';
import type { View } from './data.ts';

const QUOTE_MAX = 120;

interface AnswerProps {
  readonly info: ContextInfo;
  readonly view: View;
  /** '': none. */
  readonly phrase: string;
}

export function AnswerLine({
  info,
  view: { window, next, held },
  phrase,
}: AnswerProps): Html | null {
  if (next?.request && held !== null) {
    const { message, request } = next;
    const source =
      request.kept < request.sent || request.leftOut
        ? 'a request that the gateway cut to'
        : "the program's request of";
    return html`<p class="notice written ways">
      <span>The model wrote ${answerLink(info, message)} from ${source} ${sizeText(request)}.</span>
      ${phrase === '' ? null : phraseIn(held, phrase)}
    </p>`;
  }
  if (next?.request) {
    return html`<p class="notice written ways"><span>The stored window was never sent for ${answerLink(info, next.message)}. ${requestText(next.request)}</span></p>`;
  }
  if (next === null && phrase === '') return null;
  const has = phrase !== '' && window.messages.some(({ parts }) => textWith(parts, phrase));
  const found = html`<strong>“<bdi>${phrase}</bdi>” is ${has ? '' : 'not '}in this window.</strong>`;
  const mayDiffer = next !== null && window.recalled?.meaning !== undefined;
  return html`<p class="notice written">${next === null ? null : quoted(info, next.message)} ${phrase === '' ? null : found}${mayDiffer ? html` <span>${MAY_DIFFER}</span>` : null}</p>`;
}

function phraseIn(held: HeldMessages, phrase: string): Html {
  const has = held.some((one) => one !== null && textWith(one.parts, phrase));
  const lack = held.includes(null) ? 'not in the known messages of' : 'not in';
  return html`<strong>“<bdi>${phrase}</bdi>” is ${has ? 'in' : lack} this request.</strong>`;
}

function answerLink({ id }: ContextInfo, { seq }: Message): Html {
  return html`<a href=${linkTo(['conversations', id], { seq })}>answer #${seq}</a>`;
}

function quoted(info: ContextInfo, message: Message): Html {
  const { seq, parts } = message;
  const letters = [...previewOf(parts)];
  const text = `${letters.slice(0, QUOTE_MAX).join('')}${letters.length > QUOTE_MAX ? '…' : ''}`;
  const link = answerLink(info, message);
  if (isImported(seq, info)) {
    return html`<span class="ways">This window was never sent: ${link} was imported, and the window that its model saw is unknown.</span>`;
  }
  return html`<span class="ways">The model wrote ${link} from this window: “<bdi>${text}</bdi>”</span>`;
}
