/**
 * The prompt when the program keeps the history: the request as it came. A cut keeps some of the
 * request's own messages verbatim, and never adds another message of the log.
 */
import { listBytes } from '../../ingest/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { CHARS_PER_TOKEN, sizedName } from '../plan/budgets.ts';
import type { ModelCall } from '../call.ts';
import type { OpenTurn, OwnHistory } from '../begin/turn.ts';
import { cutByWindow, type OwnCut } from './cut-by-window.ts';
import { acceptLoss, losesTask } from './lost-task.ts';
import type { Window } from '../protocols/protocol.ts';
import { Prompt, type Source } from './prompt.ts';

/** Each further window in the search for a cut has at most this share of the one before. */
const STEP_SHARE = 0.9;

interface Cut extends OwnCut {
  /** The window that the cut imitates. */
  readonly window: Window;
  /** The cut has exactly the messages of the context's own window. */
  readonly isWindow: boolean;
  readonly source: Source;
}

export class OwnPrompt extends Prompt {
  readonly #own: OwnHistory;

  constructor(call: ModelCall, turn: OpenTurn, own: OwnHistory) {
    super(call, turn);
    this.#own = own;
    this.tokens = call.body.messageBytes / CHARS_PER_TOKEN;
    this.record = { differs: { sent: own.count, kept: own.count }, held: own.held };
    if (!own.isExact || !turn.isWindowWhole) this.version = null;
  }

  async prepare(): Promise<void> {
    if (!this.#mustBeCut()) return;
    // The request's messages may be larger than the window's, which can have shortened results.
    this.#use(await this.#search(this.turn.budget, tokensByWindow), this.turn);
  }

  async shorten(share: number): Promise<boolean> {
    if (this.call.cuts === 'never') return false;
    const cut = await this.#search(this.tokens * share, tokensByBytes);
    return tokensByBytes(cut) < this.tokens && this.#use(cut);
  }

  override facts() {
    const { isCut, messageBytes } = this.call.body;
    const stillHolds = isCut && this.#wasTooLong;
    if (!stillHolds && !this.isTooLong) return super.facts();
    const tooLongAt = stillHolds ? this.#own.tooLongAt : messageBytes;
    return { ...super.facts(), tooLongAt, tooLongFor: sizedName(this.call) };
  }

  get #wasTooLong(): boolean {
    return this.#own.tooLongAt !== undefined && this.call.body.messageBytes >= this.#own.tooLongAt;
  }

  #mustBeCut(): boolean {
    const { cuts, protocol, body } = this.call;
    if (cuts === 'never') return false;
    if (this.#wasTooLong) return true;
    if (cuts !== 'aboveBudget' || protocol.isEditedByProvider(body.fields)) return false;
    return this.#own.isExact ? !this.turn.isWindowWhole : this.tokens > this.turn.budget;
  }

  /** Tries ever smaller windows, until the cut fits the budget or the window cannot be smaller. */
  async #search(budget: number, tokensOf: (cut: Cut) => number): Promise<Cut> {
    const request = this.call.protocol.messagesOf(this.call.body);
    let cut = await this.#cutTo(request, null, budget);
    while (tokensOf(cut) > budget) {
      const used = cut.window.fields.used_tokens;
      const step = Math.min(STEP_SHARE, budget / tokensOf(cut));
      const shorter = await this.#cutTo(request, Math.max(1, Math.floor(used * step)), budget);
      if (shorter.window.fields.used_tokens >= used) break;
      cut = shorter;
    }
    return cut;
  }

  /** Cuts to the window for `windowBudget`, or for the context's own budget if that is null. */
  async #cutTo(
    request: readonly ItemMessage[],
    windowBudget: number | null,
    budget: number,
  ): Promise<Cut> {
    const { protocol, body } = this.call;
    const { isExact, keepsExchanges, conversation } = this.#own;
    const window = await conversation.window(protocol.format, windowBudget);
    const rules = { budget, isExact, takesSummary: isExact || keepsExchanges };
    const { freshCount } = this;
    const cut = cutByWindow(window, { ...rules, protocol, body, request, freshCount });
    const source = { window: { version: window.fields.version, budget: windowBudget }, cut: rules };
    return { ...cut, window, source, isWindow: cut.equalsWindow && windowBudget === null };
  }

  /** Puts the cut into the request. False if it drops nothing, or would drop an agent's task. */
  #use(cut: Cut, { isBudgetSet = false } = {}): boolean {
    const { protocol, body } = this.call;
    if (cut.own.length >= this.#own.count) return false;
    const isCovered = cut.hasSummary && cut.window.fields.summarised === true;
    const isTaskLost = !isCovered && losesTask(protocol.messagesOf(body), cut.own);
    if (isTaskLost && !acceptLoss(body, isBudgetSet)) return false;
    body.replace({ messages: cut.messages, isCut: true });
    this.version = cut.isWindow ? cut.window.fields.version : null;
    this.source = cut.source;
    this.tokens = tokensByBytes(cut);
    this.freshCount = protocol.withFreshThinking && cut.freshCount;
    const differs = { sent: this.#own.count, kept: cut.own.length };
    this.record = { differs, held: this.checksumsOf(cut.messages) };
    return true;
  }
}

function tokensByBytes({ messages }: Cut): number {
  return listBytes(messages) / CHARS_PER_TOKEN;
}

function tokensByWindow({ messages, window, isWindow }: Cut): number {
  const { instructions, system, used_tokens: usedTokens } = window.fields;
  if (isWindow) return usedTokens;
  // The system prompt is outside the message list, in the window and in the cut.
  const systemBytes = system == null ? 0 : JSON.stringify(system).length;
  const windowBytes = listBytes(window.messages) + systemBytes + (instructions?.length ?? 0);
  return (usedTokens * (listBytes(messages) + systemBytes)) / windowBytes;
}
