/** The store keeps the history: the model gets the context's window, or the request if that has the same. */
import { listBytes } from '../../ingest/index.ts';
import type { Window } from '../protocols/protocol.ts';
import type { ModelCall } from '../call.ts';
import type { OpenTurn } from '../begin/turn.ts';
import { heldOf } from '../end/held.ts';
import type { PromptFacts } from '../end/receipt.ts';
import type { Prompt } from './prompt.ts';

export class WindowPrompt implements Prompt {
  readonly #call: ModelCall;
  readonly #turn: OpenTurn;
  #version: number;
  /** See Receipt. */
  #freshCount: number | undefined;
  /** A window that is smaller than the context's. */
  #smaller: { readonly budget: number; readonly facts: PromptFacts } | null = null;

  constructor(call: ModelCall, turn: OpenTurn) {
    this.#call = call;
    this.#turn = turn;
    this.#version = turn.version;
    this.#freshCount = call.protocol.withFreshThinking && turn.freshCount;
  }

  get version(): number | null {
    return this.#smaller === null ? this.#version : null;
  }

  get countedTokens(): number {
    return this.#turn.countedTokens;
  }

  async prepare(): Promise<void> {
    const { isRequestWhole, isWindowWhole, budget } = this.#turn;
    if (isRequestWhole && isWindowWhole && this.#freshCount === undefined) return;
    let window = await this.#window();
    if (window.fields.token_budget > budget && window.fields.used_tokens > budget) {
      window = await this.#smallerWindow(budget, window);
    }
    this.#version = window.fields.version;
    this.#use(window);
  }

  async usedTokens(): Promise<number> {
    return Math.max(1, (await this.#window()).fields.used_tokens);
  }

  async shorten(usedTokens: number, share: number): Promise<boolean> {
    const before = await this.#window();
    const shorter = await this.#smallerWindow(Math.floor(usedTokens * share), before);
    this.#use(shorter);
    return listBytes(shorter.messages) < listBytes(before.messages);
  }

  async dropThinking(): Promise<boolean> {
    if (this.#freshCount === 0 || this.#call.protocol.withFreshThinking === undefined) return false;
    this.#freshCount = 0;
    this.#use(await this.#window());
    return true;
  }

  /** The context's fit bounds its later windows. */
  noteTooLong(): void {}

  facts() {
    const freshCount = this.#freshCount === undefined ? undefined : this.#freshCount + 1;
    return { freshCount, ...this.#smaller?.facts };
  }

  async #smallerWindow(tokens: number, larger: Window): Promise<Window> {
    const budget = Math.max(1, tokens);
    const { protocol } = this.#call;
    const window = await this.#turn.conversation.window(protocol.format, budget);
    const { fields, messages } = window;
    const sent = this.#smaller?.facts.differs?.sent ?? larger.messages.length;
    const got =
      messages.length === 0 ? [] : protocol.messagesOf({ fields: { ...fields }, messages });
    const prompt = { role: 'system', parts: [{ type: 'text', text: fields.instructions }] };
    const held = heldOf(fields.instructions ? [prompt, ...got] : got, this.#turn.heldBefore);
    this.#smaller = { budget, facts: { differs: { sent, kept: messages.length }, held } };
    return window;
  }

  #window(): Promise<Window> {
    return this.#turn.conversation.window(
      this.#call.protocol.format,
      this.#smaller?.budget ?? null,
    );
  }

  #use(window: Window): void {
    const { protocol, body } = this.#call;
    const { fields, messages } = protocol.withWindow(body, window);
    const count = this.#freshCount;
    const fresh = count === undefined ? null : protocol.withFreshThinking?.(messages, count);
    body.replace({ fields, messages: fresh ?? messages });
  }
}
