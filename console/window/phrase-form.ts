/** Search field for a phrase in one conversation. It leads to the page "Why didn't it know this?". */
import { html } from 'htm/preact';
import { useState } from 'preact/hooks';
import { go, linkTo } from '../route.ts';
import type { Html } from '../ui.ts';

interface PhraseFormProps {
  readonly id: string;
  readonly phrase?: string;
}

export function PhraseForm({ id, phrase = '' }: PhraseFormProps): Html {
  const [text, setText] = useState(phrase);
  const submit = (event: Event): void => {
    event.preventDefault();
    go(linkTo(['conversations', id, 'why'], { q: text.trim() }));
  };
  return html`<form class="phrase" role="search" aria-label="This conversation" onSubmit=${submit}>
    <input
      type="search"
      dir="auto"
      aria-label="Phrase in this conversation"
      placeholder="Words it forgot, such as a number"
      value=${text}
      onInput=${(event: InputEvent) => setText((event.target as HTMLInputElement).value)}
    />
    <button>Find</button>
  </form>`;
}
