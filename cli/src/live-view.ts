/** Changes of a conversation on the terminal, as they come. */
import type { Frame } from '../../sdk/src/index.ts';
import { isObject } from '../../src/base/json.ts';
import { plain, print, style } from './terminal.ts';
import { renderTurns, styledRole, type Transcript } from './transcript.ts';

/** On a terminal it writes one draft at a time as it grows. */
export class LiveView {
  readonly #transcript: Transcript;
  /** The draft that is being written, and its text so far. */
  #draft: string | null = null;
  #written = '';

  constructor(transcript: Transcript) {
    this.#transcript = transcript;
  }

  show(frame: Frame): void {
    switch (frame.type) {
      case 'draft':
        return this.#grow(frame.draft, frame.chunks.map(textOfChunk).join(''));
      case 'draft_ended':
        if (frame.draft === this.#draft) this.#endDraft(`the draft ended: ${frame.reason}`);
        return;
      case 'message':
      case 'message_replaced': {
        const turn = this.#transcript.add(frame.message);
        // The message that the draft became.
        if (this.#draft !== null && turn.text.trim() === this.#written.trim() && turn.calls.length === 0) return this.#endDraft(`#${frame.seq}`);
        this.#endDraft('');
        if (frame.type === 'message_replaced') this.#note(`#${frame.seq} ${frame.message.edited_at === undefined ? 'has new metadata' : 'was edited'}:`);
        return print(`\n${renderTurns([turn], { isPartial: true, isLive: true })}`);
      }
      case 'message_removed':
        return this.#note(`#${frame.seq} was removed`);
      case 'rewound':
        return this.#note(`every message after #${frame.to_seq} was taken back`);
      case 'compaction':
        return this.#note('the window was compacted');
      case 'tombstoned':
      case 'purged':
        return this.#note('the conversation was deleted');
      case 'gap':
        return this.#note(`versions ${frame.expected} to ${frame.actual - 1} are not available`);
      case 'reset':
      case 'context':
    }
  }

  #grow(draft: string, text: string): void {
    if (!process.stdout.isTTY || text === '' || (this.#draft !== null && this.#draft !== draft)) return;
    if (this.#draft === null) process.stdout.write(`\n${styledRole('assistant')}  ${style('dim', 'is writing')}\n  `);
    this.#draft = draft;
    this.#written += text;
    process.stdout.write(plain(text).replaceAll('\n', '\n  '));
  }

  #endDraft(note: string): void {
    if (this.#draft === null) return;
    this.#draft = null;
    this.#written = '';
    print(note === '' ? '' : `\n  ${style('dim', note)}`);
  }

  #note(text: string): void {
    this.#endDraft('');
    print(`\n${style('dim', text)}`);
  }
}

/** Text of a chunk of a draft: plain, or as the AI SDK, OpenAI and Anthropic stream it. */
function textOfChunk(chunk: unknown): string {
  if (typeof chunk === 'string') return chunk;
  if (!isObject(chunk)) return '';
  const { type = '', choices, delta, text } = chunk;
  if (Array.isArray(choices)) return textOfChunk({ delta: (choices[0] as { readonly delta?: { readonly content?: unknown } } | undefined)?.delta?.content });
  if (!/^$|^text|output_text\.delta$|^content_block_delta$/.test(String(type))) return '';
  const added = isObject(delta) ? delta['text'] : (delta ?? text);
  return typeof added === 'string' ? added : '';
}
