/** The prompt when the store keeps the history: the context's window, or the request if it is equal. */
import type { MessageList } from '../../ingest/index.ts';
import { checksumsOf } from '../end/sent-checksums.ts';
import type { Window } from '../protocols/protocol.ts';
import { Prompt } from './prompt.ts';

export class WindowPrompt extends Prompt {
  /** The window's fields. Null while the model gets the request. */
  #fields: Window['fields'] | null = null;

  async prepare(): Promise<void> {
    const { isRequestWhole, isWindowWhole, budget } = this.turn;
    if (isRequestWhole && isWindowWhole && this.freshCount === undefined) return;
    const { token_budget, used_tokens } = await this.#useWindow(null);
    if (token_budget > budget && used_tokens > budget) await this.#useWindow(budget);
  }

  async shorten(share: number): Promise<boolean> {
    const before = this.tokens;
    await this.#useWindow(Math.max(1, Math.floor(before * share)));
    return this.tokens < before;
  }

  /** Sends the window for `budget`, or for the context's own budget if that is null. */
  async #useWindow(budget: number | null) {
    const { protocol, body } = this.call;
    const window = await this.turn.conversation.window(protocol.format, budget);
    const { fields, messages } = protocol.withWindow(body, window);
    body.replace({ fields, messages: this.withFreshThinking(messages), isCut: window.fields.cut });
    this.#fields = window.fields;
    const kept = window.messages.length;
    const sent = budget === null ? kept : (this.record.differs?.sent ?? body.messages.length);
    this.record = {
      differs: { sent, kept },
      ...(budget !== null && { held: this.checksumsOf(window.messages) }),
    };
    this.version = budget === null ? window.fields.version : null;
    this.tokens = Math.max(1, window.fields.used_tokens);
    return window.fields;
  }

  override checksumsOf(messages: MessageList) {
    const fields = this.#fields;
    if (fields === null) return super.checksumsOf(messages);
    const request = { fields: { system: fields.system }, messages };
    const got = messages.length === 0 ? [] : this.call.protocol.messagesOf(request);
    const prompt = { role: 'system', parts: [{ type: 'text', text: fields.instructions }] };
    return checksumsOf(fields.instructions ? [prompt, ...got] : got, this.turn.recording);
  }
}
