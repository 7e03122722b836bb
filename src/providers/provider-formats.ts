/** Table of the provider formats, and the windows rendered with them. The rules are in docs/reference/providers.md. */
import { aiSdk } from './formats/ai-sdk.ts';
import { anthropic } from './formats/anthropic.ts';
import { bedrock } from './formats/bedrock.ts';
import { gemini } from './formats/gemini.ts';
import { TurnBuilder, type WindowElement } from './turns.ts';
import { Sent } from './conversation.ts';
import type { Origin, ProviderFormat, Rendering, Turn } from './conversation.ts';
import { inDialect } from './dialect-turns.ts';
import { NO_DIALECT, type Dialect } from '../messages/dialects.ts';
import { omissionsOf, type Omission } from './omissions.ts';
import { openai } from './formats/openai.ts';
import { openaiResponses } from './formats/openai-responses.ts';
import { withChangesPlaced } from './formats/system-changes.ts';
import { signaturesOf, type Prompts } from './signed-prompts.ts';
import { shownRow, withFileNotes } from './result-notes.ts';
import { sourceOf } from './spelling/passages.ts';
import { renderSpelt } from './spelling/render-spelt.ts';

const FORMATS = { openai, anthropic, 'ai-sdk': aiSdk, 'openai-responses': openaiResponses, gemini, bedrock } satisfies Record<string, ProviderFormat>;

export type Provider = keyof typeof FORMATS;
export const PROVIDERS = Object.keys(FORMATS) as Provider[];

type History = Pick<Prompts, 'unchanged'> & Partial<Pick<Prompts, 'read'>>;

/** History of a conversation that was only appended to. */
const APPENDED: History = { unchanged: (_, row) => new Set(signaturesOf(row).values()) };
const NONE: ReadonlySet<number> = new Set();

/** Renders the elements of a projection for a provider. Deterministic, and total for every row that was stored. */
export function renderFor(provider: Provider, elements: readonly WindowElement[], history = APPENDED, dialect = NO_DIALECT): Rendering {
  const builder = arranged(FORMATS[provider], dialect, elements, history);
  return render(builder, builder.turns, new Sent());
}

/** The parts of the elements that a format leaves out, in their order. */
export function omittedFor(provider: Provider, elements: readonly WindowElement[], history: History, dialect = NO_DIALECT): (Origin & { readonly reason: Omission })[] {
  const format = FORMATS[provider];
  const omissions = arranged(format, dialect, elements, history).turns.flatMap((turn) => (turn.role === 'assistant' ? [...omissionsOf(turn, format)].reverse() : []));
  return omissions.map(([{ origin }, reason]) => ({ ...origin, reason }));
}

function arranged(format: ProviderFormat, dialect: Dialect, elements: readonly WindowElement[], history: History): TurnBuilder {
  const builder = new TurnBuilder(format, dialect);
  for (const element of elements) addTo(builder, shownIn(builder, element), history);
  return builder;
}

function render(builder: TurnBuilder, turns: readonly Turn[], sent: Sent): Rendering {
  const { format, dialect } = builder;
  const shown = inDialect(turns, builder, sent);
  return dialect.keepsSpelling === true ? renderSpelt(shown, builder, sent) : format.render(withChangesPlaced(shown), sent, dialect);
}

/** An element with the row that the window shows, and the row as it is stored. */
type Shown = WindowElement & { readonly stored: WindowElement['row'] };

function shownIn({ format, dialect }: TurnBuilder, element: WindowElement): Shown {
  const speller = dialect.keepsSpelling === true ? format.speller : undefined;
  if (speller === undefined) return { ...element, row: shownRow(element, format), stored: element.row };
  const whole = { ...element, row: shownRow(element), stored: element.row };
  const spelt = sourceOf(whole, speller);
  return spelt === null ? { ...whole, row: withFileNotes(whole, format) } : { ...whole, spelt };
}

function addTo(builder: TurnBuilder, element: Shown, history: History): void {
  const unchanged = builder.thinkingLayout === undefined ? NONE : history.unchanged(element.seq, element.stored);
  const first = element.shrunk?.[0];
  // Thinking behind a result in its own message may have been written with all of that result.
  const valid = first === undefined ? unchanged : new Set([...unchanged].filter((index) => index < first.index));
  try {
    builder.add(element, valid, history.read);
  } catch (error) {
    // It reads files while it adds their message, so it may have a part of that.
    builder.isStale = true;
    throw error;
  }
}

/** A question and all messages up to the next one. */
export interface Exchange {
  /** Of the question in the log. */
  readonly seq: number;
  /** Of the question among the rendered messages. */
  readonly index: number;
  readonly callIds: string[];
}

/** A window in one provider's format. Elements are added as the log grows; messages that cannot change are rendered once. */
export class ProviderWindow {
  private readonly builder: TurnBuilder;
  /** System text of settled turns. */
  private system: string | null = null;
  private readonly sent = new Sent();
  /** Messages at the window's end that hold only for the request that they end. */
  private transient: string[] = [];
  private settledCount = 0;
  /** Indexes of the settled messages that are not as they were spelt. */
  private readonly changed: number[] = [];
  /** Messages that are final and not yet taken. */
  private final: (string | Buffer)[] = [];
  private readonly exchanges: Exchange[] = [];

  constructor(provider: Provider, dialect = NO_DIALECT) {
    this.builder = new TurnBuilder(FORMATS[provider], dialect);
  }

  get members(): ProviderFormat['members'] {
    return this.builder.format.members;
  }

  /** Whether exchanges can be copied from and to this window. See TurnBuilder.isPlain. */
  get isPlain(): boolean {
    return this.builder.isPlain && !this.builder.isStale;
  }

  /** The exchanges of a plain window whose questions are settled. The last one is incomplete. */
  get settledExchanges(): readonly Exchange[] {
    return this.exchanges;
  }

  /** Adds consecutive exchanges of another plain window as the `messages` that it rendered. Their next question must be added next. */
  copy(exchanges: readonly Exchange[], messages: readonly Buffer[]): void {
    this.renderPlain(this.builder.skipExchanges(exchanges.flatMap(({ callIds }) => callIds)));
    const shift = this.settledCount + this.final.length - (exchanges[0]?.index ?? 0);
    for (const { seq, index, callIds } of exchanges) this.exchanges.push({ seq, index: index + shift, callIds });
    this.final = this.final.concat(messages);
  }

  /** Renders settled turns one by one, to learn where their exchanges begin. */
  private renderPlain(turns: readonly Turn[]): void {
    for (const turn of turns) {
      const seq = this.builder.questions.get(turn);
      if (seq !== undefined) this.exchanges.push({ seq, index: this.settledCount + this.final.length, callIds: [] });
      for (const item of turn.role === 'assistant' ? turn.items : []) if (item.type === 'call') this.exchanges.at(-1)?.callIds.push(item.id);
      for (const message of render(this.builder, [turn], this.sent).messages) this.final.push(message);
    }
  }

  /** Throws what reading rows throws. The element can then be added again. */
  add(element: WindowElement, history = APPENDED): void {
    const shown = shownIn(this.builder, element);
    const message = shown.spelt?.message;
    if (message !== undefined && this.builder.format.speller?.isTransient?.(message) === true) {
      this.transient = [JSON.stringify(message)];
      return;
    }
    addTo(this.builder, shown, history);
    this.transient = [];
  }

  /**
   * The window's system text, messages that are final since the last call, and the messages behind them, which may still
   * change. Null if a new element changes a message that was final: the window must be rendered from its first element.
   */
  take(): { readonly system: string | null; readonly settled: readonly (string | Buffer)[]; readonly open: readonly string[]; readonly changed?: readonly number[] } | null {
    const turns = this.builder.settle();
    if (this.builder.isStale) return null;
    if (this.isPlain) this.renderPlain(turns);
    else this.renderSettled(turns);
    const settled = this.final;
    this.final = [];
    this.settledCount += settled.length;
    const open = render(this.builder, this.builder.turns, new Sent(this.sent));
    const taken = { system: this.joined(this.system, open.system), settled, open: [...open.messages, ...this.transient] };
    if (open.changed === undefined) return taken;
    return { ...taken, changed: [...this.changed, ...open.changed.map((index) => this.settledCount + index)] };
  }

  private renderSettled(turns: readonly Turn[]): void {
    const { system, messages, changed = [] } = render(this.builder, turns, this.sent);
    this.system = this.joined(this.system, system);
    for (const index of changed) this.changed.push(this.settledCount + index);
    this.final = this.final.concat(messages);
  }

  private joined(system: string | null, more: string | null): string | null {
    const { systemSeparator, systemEnds: [start, end] = ['[', ']'] } = this.builder.format;
    return system === null || more === null ? (system ?? more) : system.slice(0, -end.length) + systemSeparator + more.slice(start.length);
  }

  /** Tokens that the format adds to those of the texts, as far as the provider publishes them. */
  overheadTokens(messages: number): number {
    return this.builder.format.overheadTokens?.(messages) ?? 0;
  }
}
