/** The history that an application keeps for a framework, and limits that meet the guarantee. */
import type { Call, Setting } from './bill.ts';
import { tokensOf, type Entry, type Shown } from './conversation.ts';

export interface Framework<Message> {
  messageOf(entry: Entry): Message;
  shown(message: Message): Shown;
  /** The history for the next call. `least`: its guaranteed messages. */
  shorten(
    history: Message[],
    least: readonly Entry[],
  ): Promise<Shortened<Message>> | Shortened<Message>;
}

export interface Shortened<Message> {
  readonly history: Message[];
  readonly extra?: number;
}

/**
 * The system messages stay outside the history, as in the frameworks' agents. Some functions never
 * drop text. A history that they leave above the budget gets the cheapest cut: to the guarantee.
 */
export async function* play<Message>(
  setting: Setting,
  framework: Framework<Message>,
): AsyncIterable<Call> {
  const { conversation, budget } = setting;
  const { log, calls, opening } = conversation;
  let history: Message[] = [];
  const prompt = (): Shown[] => [...opening, ...history.map((one) => framework.shown(one))];
  for (const [number, end] of calls.entries()) {
    const added = log.slice(calls[number - 1] ?? opening.length, end);
    history.push(...added.map((entry) => framework.messageOf(entry)));
    const least = leastOf(setting, end);
    const shortened = await framework.shorten(history, least);
    history = shortened.history;
    if (tokensOf(prompt()) > budget) history = least.map((entry) => framework.messageOf(entry));
    yield { prompt: prompt(), extra: shortened.extra ?? 0 };
  }
}

/** The least fixed limit that has space for every guaranteed window. */
export function leastLimit(setting: Setting, sizeOf: (least: readonly Entry[]) => number): number {
  return setting.conversation.calls.reduce(
    (most, end) => Math.max(most, sizeOf(leastOf(setting, end))),
    1,
  );
}

function leastOf({ conversation, ...limits }: Setting, end: number): Entry[] {
  return conversation.guaranteed(end, limits).slice(conversation.opening.length);
}
