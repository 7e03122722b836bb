/** The input cost of a subject's prompts, and the least cost that keeps the same guarantee. */
import { tokensOf, type Conversation, type Limits, type Shown } from './conversation.ts';

/** Multiples of the input price. */
export interface Prices {
  readonly write: number;
  readonly read: number;
}

export interface Setting extends Limits {
  readonly conversation: Conversation;
  readonly prices: Prices;
  /** The cache expires between two visits. */
  readonly isCold: boolean;
}

export interface Call {
  readonly prompt: readonly Shown[];
  /** Cost of further calls that the subject made for it, such as a summary, in input tokens. */
  readonly extra?: number;
}

export interface Subject {
  readonly name: string;
  /** Its prompts depend on `isCold`. */
  readonly seesPauses?: boolean;
  /** One for each call of the conversation. */
  calls(setting: Setting): Iterable<Call> | AsyncIterable<Call>;
}

export interface Bill {
  /** In tokens at the input price. */
  readonly cost: number;
  /** Shares: of the ids that tool calls need (NaN without any), of the budget, and of the calls. */
  readonly idsShown: number;
  readonly filled: number;
  readonly guaranteeKept: number;
}

export async function billOf(subject: Subject, setting: Setting): Promise<Bill> {
  const { conversation, budget } = setting;
  const sums = { calls: 0, cost: 0, ids: 0, idsShown: 0, tokens: 0, kept: 0 };
  let previous: readonly Shown[] = [];
  for await (const { prompt, extra = 0 } of subject.calls(setting)) {
    const at = conversation.calls[sums.calls] ?? 0;
    const tokens = tokensOf(prompt);
    sums.cost += extra + costOf(setting, sums.calls, tokens, sharedTokens(previous, prompt));
    const ids = conversation.idsNeeded(at);
    sums.ids += ids.length;
    sums.idsShown += ids.filter((id) => prompt.some(({ text }) => text.includes(id))).length;
    const keys = new Set(prompt.map(({ key }) => key));
    const least = conversation.guaranteed(at, setting);
    const fits = tokens <= Math.max(budget, tokensOf(least));
    if (fits && least.every(({ key }) => keys.has(key))) sums.kept++;
    sums.tokens += tokens;
    sums.calls++;
    previous = prompt;
  }
  if (sums.calls !== conversation.calls.length) throw new Error(`${subject.name} skipped calls`);
  return {
    cost: sums.cost,
    idsShown: sums.idsShown / sums.ids,
    filled: sums.tokens / sums.calls / budget,
    guaranteeKept: sums.kept / sums.calls,
  };
}

/**
 * The cost of the best moments to cut, by dynamic programming over all of them. A cut leaves the
 * guaranteed window, because a longer one costs more in every later call.
 */
export function minimumOf(setting: Setting): number {
  const { conversation, budget } = setting;
  /** The cheapest way to each window: as its last cut left it, and its tokens now. */
  let ways = [{ cost: 0, cutTo: [] as readonly Shown[], tokens: 0 }];
  for (const [number, end] of conversation.calls.entries()) {
    const added = tokensOf(conversation.log.slice(conversation.calls[number - 1] ?? 0, end));
    const least = conversation.guaranteed(end, setting);
    const leastTokens = tokensOf(least);
    const cuts = ways.map(({ cost, cutTo }) => {
      return cost + costOf(setting, number, leastTokens, sharedTokens(cutTo, least));
    });
    ways = ways
      .filter(({ tokens }) => tokens + added <= budget)
      .map(({ cost, cutTo, tokens }) => {
        const grown = tokens + added;
        return { cost: cost + costOf(setting, number, grown, tokens), cutTo, tokens: grown };
      });
    ways.push({ cost: Math.min(...cuts), cutTo: least, tokens: leastTokens });
  }
  return Math.min(...ways.map(({ cost }) => cost));
}

function costOf(setting: Setting, number: number, tokens: number, shared: number): number {
  const { conversation, prices, isCold } = setting;
  const cached = isCold && conversation.beginsVisit(number) ? 0 : shared;
  return cached * prices.read + (tokens - cached) * prices.write;
}

function sharedTokens(previous: readonly Shown[], prompt: readonly Shown[]): number {
  const end = prompt.findIndex(({ key }, i) => previous[i]?.key !== key);
  return tokensOf(end === -1 ? prompt : prompt.slice(0, end));
}
