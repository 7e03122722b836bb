/**
 * The prompt when the store keeps the history: the context's window. If the request already equals
 * the window, it is sent unchanged.
 */
import { nullIfRefused, nullIfUnreadable } from '../../base/errors.ts';
import type { MessageList } from '../../ingest/index.ts';
import { checksumsOf } from '../end/sent-checksums.ts';
import type { Window } from '../protocols/protocol.ts';
import { hasOutdated } from './added-texts.ts';
import { cutByWindow, storedSummary } from './cut-by-window.ts';
import { withRequestsPrompt } from './prompt-in-window.ts';
import { Prompt } from './prompt.ts';

export class WindowPrompt extends Prompt {
  /** The window's fields. Null while the model gets the request. */
  #fields: Window['fields'] | null = null;
  #isCrowded = false;

  async prepare(): Promise<void> {
    const { isRequestWhole, isWindowWhole, budget, unstoredPrompt } = this.turn;
    const hasStoredPrompt = unstoredPrompt === undefined;
    const equalsWindow = isRequestWhole && isWindowWhole && hasStoredPrompt;
    if (equalsWindow && this.freshCount === undefined) return;
    const stored = await this.#read(null);
    const { token_budget, used_tokens } = stored.fields;
    const smaller = token_budget > budget && used_tokens > budget ? budget : null;
    const window = smaller === null ? stored : await this.#read(smaller);
    const isOwnWindow = smaller === null && hasStoredPrompt;
    this.#use(window, isOwnWindow ? null : stored.messages.length);
    this.#isCrowded = await this.#omitsSummary();
  }

  async shorten(share: number): Promise<boolean> {
    const before = this.tokens;
    // A window may exceed its budget to keep earlier questions, and a smaller budget releases them.
    for (const tokens of [before * share, (before * share) / 2, 1]) {
      const window = await this.#read(Math.max(1, Math.floor(tokens)));
      this.#use(window, this.record.differs?.sent ?? this.call.body.messages.length);
      if (this.tokens < before) return true;
    }
    return false;
  }

  override facts() {
    return { ...super.facts(), ...(this.#isCrowded && { unsummarised: 'crowded' as const }) };
  }

  /** Whether the context has a summary that did not fit into the chosen window. */
  async #omitsSummary(): Promise<boolean> {
    const { conversation, hasSummaryPolicy } = this.turn;
    if (!hasSummaryPolicy || this.#fields === null) return false;
    const { truncated, segments, version } = this.#fields;
    if (!truncated || segments[0]?.type === 'summary') return false;
    const summary = storedSummary(conversation, this.call.protocol, version);
    return Boolean(await summary.catch(nullIfUnreadable).catch(nullIfRefused));
  }

  /** The window for `budget`, or for the context's own budget if that is null. */
  async #read(budget: number | null): Promise<Window> {
    const { conversation, unstoredPrompt, hasHistory } = this.turn;
    const { format } = this.call.protocol;
    // A program that keeps its own history decides what is cached.
    const autoCache = format === 'anthropic' && !hasHistory && this.call.refusesBreakpoint !== true;
    const read = (tokens: number | null) => conversation.window(format, tokens, { autoCache });
    if (unstoredPrompt === undefined) return read(budget);
    const room = Math.max(1, (budget ?? this.turn.budget) - unstoredPrompt.tokens);
    return withRequestsPrompt(await read(room), this.call, unstoredPrompt);
  }

  /**
   * Puts `window` into the request. `sent` is the number of messages that it replaces, for the
   * receipt, or null if `window` is the context's own, unmodified window.
   */
  #use(window: Window, sent: number | null): void {
    const { protocol, body } = this.call;
    if (this.turn.hasHistory && hasOutdated(window, this.call)) return this.#cutRequest(window);
    const { fields, messages } = protocol.withWindow(body, window);
    body.replace({ fields, messages: this.withFreshThinking(messages), isCut: window.fields.cut });
    const { version, token_budget: budget, cache_due: autoCache } = window.fields;
    this.source = { window: { version, budget, ...(autoCache && { autoCache }) } };
    this.#fields = window.fields;
    const kept = window.messages.length;
    this.record = {
      differs: { sent: sent ?? kept, kept },
      ...(sent !== null && { held: this.checksumsOf(window.messages) }),
    };
    this.version = sent === null ? version : null;
    this.tokens = Math.max(1, window.fields.used_tokens);
  }

  /** Keeps the request's own messages in place of those of `window`. */
  #cutRequest(window: Window): void {
    const { protocol, body } = this.call;
    const { version, token_budget: budget } = window.fields;
    const request = protocol.messagesOf(body);
    const rules = { budget, isExact: true, takesSummary: true };
    const { freshCount } = this;
    const cut = cutByWindow(window, { ...rules, protocol, body, request, freshCount });
    body.replace({ messages: cut.messages, isCut: cut.own.length < request.length });
    this.source = { window: { version, budget }, cut: rules };
    this.#fields = null;
    this.freshCount = protocol.withFreshThinking && cut.freshCount;
    const differs = { sent: request.length, kept: cut.own.length };
    this.record = { differs, held: this.checksumsOf(cut.messages) };
    this.version = null;
    this.tokens = Math.max(1, window.fields.used_tokens);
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
