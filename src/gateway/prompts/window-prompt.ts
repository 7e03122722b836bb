/** The store keeps the history: the model gets the context's window, or the request if that has the same. */
import { elementTexts } from '../../base/json.ts';
import type { WindowParts } from '../../service/index.ts';
import type { ModelCall } from '../call.ts';
import type { OpenTurn } from '../begin/turn.ts';
import type { Prompt, Sent } from './prompt.ts';

export class WindowPrompt implements Prompt {
  readonly #call: ModelCall;
  readonly #turn: OpenTurn;
  #version: number;
  /** See Receipt. */
  #freshCount: number | undefined;
  /** A window that is smaller than the context's: its budget, and the messages of both. */
  #smaller: { readonly budget: number; readonly sent: number; readonly kept: number } | null = null;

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
      window = await this.#smallerWindow(budget, window.messages);
    }
    this.#version = window.fields.version;
    this.#use(window);
  }

  async sent(): Promise<Sent | null> {
    const { messages, fields } = await this.#window();
    return {
      json: messages,
      tokens: Math.max(1, fields.used_tokens),
      hasChanged: fields.version !== this.#version,
    };
  }

  async shorten({ json, tokens }: Sent, share: number): Promise<boolean> {
    const shorter = await this.#smallerWindow(Math.floor(tokens * share), json);
    this.#use(shorter);
    return shorter.messages.length < json.length;
  }

  async dropThinking(): Promise<boolean> {
    if (this.#freshCount === 0 || this.#call.protocol.withFreshThinking === undefined) return false;
    this.#freshCount = 0;
    this.#use(await this.#window());
    return true;
  }

  async restore(): Promise<boolean> {
    if (!this.#call.body.isWhole) this.#use(await this.#window());
    return true;
  }

  /** The context's fit bounds its later windows. */
  noteTooLong(): void {}

  facts() {
    const smaller = this.#smaller;
    return {
      freshCount: this.#freshCount === undefined ? undefined : this.#freshCount + 1,
      ...(smaller !== null && { differs: { sent: smaller.sent, kept: smaller.kept } }),
    };
  }

  async #smallerWindow(tokens: number, larger: Buffer): Promise<WindowParts> {
    const budget = Math.max(1, tokens);
    const window = await this.#turn.conversation.window(this.#call.protocol.format, budget);
    const sent = this.#smaller?.sent ?? countOf(larger);
    this.#smaller = { budget, sent, kept: countOf(window.messages) };
    return window;
  }

  #window(): Promise<WindowParts> {
    return this.#turn.conversation.window(
      this.#call.protocol.format,
      this.#smaller?.budget ?? null,
    );
  }

  #use(window: WindowParts): void {
    const { protocol, body } = this.#call;
    const members = protocol.withWindow(body.fields, window);
    if (this.#freshCount !== undefined) {
      const texts = elementTexts(String(members[protocol.member]));
      const fresh = protocol.withFreshThinking?.(texts, this.#freshCount) ?? texts;
      members[protocol.member] = Buffer.from(`[${fresh.join(',')}]`);
    }
    body.replace(members);
  }
}

function countOf(list: Buffer): number {
  return elementTexts(String(list)).length;
}
