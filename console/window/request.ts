/** The messages of a request that differed from the stored window. */
import { recalledSeqs } from 'client/recalled.ts';
import type { HeldMessage, HeldMessages } from 'diagnostics/held-messages.ts';
import { html } from 'htm/preact';
import { blocksOf } from '../conversations/message-parts.ts';
import { content } from '../conversations/message-view.ts';
import { VirtualList } from '../conversations/virtual-list.ts';
import { linkTo } from '../route.ts';
import type { Html } from '../ui.ts';

const MESSAGE_HEIGHT = 80;

interface Props {
  readonly id: string;
  readonly held: HeldMessages;
}

export function RequestMessages({ id, held }: Props): Html {
  const seqs = held.map((one) => (one?.context === id ? one.message.seq : undefined));
  const sent = new Set(seqs);
  const row = (index: number): Html => {
    const one = held[index] ?? null;
    const to = (seqs[index] ?? 0) - 1;
    let from = to + 1;
    while (from > 1 && !sent.has(from - 1)) from--;
    return html`<div role="listitem">
      ${from > to ? null : gap(id, from, to)}${one === null ? unknown() : messageView(id, one)}
    </div>`;
  };
  return html`<div class="request" role="list" aria-label="Messages of the request">
    <${VirtualList} count=${held.length} row=${row} estimate=${MESSAGE_HEIGHT} />
  </div>`;
}

function gap(id: string, from: number, to: number): Html {
  const text = from === to ? `#${from}` : `#${from} to #${to}`;
  return html`<p class="gap ways">Not in the request: <a href=${linkTo(['conversations', id], { seq: from })}>${text}</a></p>`;
}

function unknown(): Html {
  return html`<p class="unknown warn">Unknown message: the log does not have it as it was sent.</p>`;
}

function messageView(id: string, { context, message, parts, isPartial }: HeldMessage): Html {
  const { seq, role } = message;
  const place = context === id ? `#${seq}` : `#${seq} of ${context}`;
  const added = recalledSeqs(message) === null ? 'added by the gateway' : 'recalled passages';
  return html`<div class="sent">
    <p class="quiet ways">
      <strong>${role}</strong>${' '}
      ${seq === undefined ? added : html`<a href=${linkTo(['conversations', context], { seq })}>${place}</a>`}
      ${isPartial ? ', in part' : ''}
    </p>
    ${blocksOf(isPartial ? parts : message.parts).map(content)}
  </div>`;
}
