/** Search field for a phrase in one conversation. It leads to the page "Why didn't it know this?". */
import { html } from 'htm/preact';
import { go, linkTo } from '../route.ts';
import { entered, type Html } from '../ui.ts';

export function PhraseForm({ id, phrase = '' }: { id: string; phrase?: string }): Html {
  const submit = (event: SubmitEvent): void =>
    go(linkTo(['conversations', id, 'why'], { q: entered(event) }));
  return html`<form class="phrase" role="search" aria-label="This conversation" onSubmit=${submit}>
    <input
      type="search"
      dir="auto"
      aria-label="Phrase in this conversation"
      placeholder="A word or phrase: did the model still see it?"
      defaultValue=${phrase}
    />
    <button>Find</button>
  </form>`;
}
