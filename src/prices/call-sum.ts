/** The rule for what calls add to a bill and to a daily limit: priced, unpriced or unmeasured. */
import { asCounted, isMeasured, isRefused } from '../contexts/index.ts';
import type { Cost, PricedCall, Prices } from './prices.ts';
import { noCalls, type Sum } from './sums.ts';
import { isFinal } from './unfinished.ts';

export type Tokens = Pick<Sum, 'input' | 'cached' | 'written' | 'output'>;

/** One call, or the calls of a ledger's entry. Amounts are those of all together. */
interface SimilarCalls {
  readonly calls: number;
  /** The provider's counts. */
  readonly reported: Tokens;
  /** Their whole size, or their charge, is known. */
  readonly isFinal: boolean;
  /** The store's own count of the output if it has one, else the provider's. */
  readonly knownOutput: number;
  /** Of all known tokens. Null if nobody has counted any. */
  readonly cost: Cost | null;
}

export function sumOfCalls(similar: SimilarCalls): Sum {
  const { calls, reported, knownOutput, cost } = similar;
  const sum: Sum = { calls, ...reported, nanos: 0, unpriced: 0 };
  if (cost === null) return { ...sum, unmeasured: calls };
  const { nanos, isWhole } = cost;
  if (!similar.isFinal) {
    // A program that times out leaves only the prompt to count, and an adapter counts no answer.
    const wasSeen = knownOutput > reported.output;
    const estimate = { calls: wasSeen ? calls : 0, nanos, unpriced: isWhole ? 0 : calls };
    return { ...sum, unmeasured: calls, estimate };
  }
  if (isWhole) return { ...sum, nanos };
  return { ...sum, unpriced: calls, estimate: { calls: 0, nanos, unpriced: 0 } };
}

export function sumOfCall(call: PricedCall, model: string, prices: Prices): Sum {
  const { usage, stampMs, ttlSeconds } = call;
  if (isRefused(usage)) return noCalls();
  const known = asCounted(usage) ?? usage;
  return sumOfCalls({
    calls: 1,
    reported: {
      input: usage.inputTokens,
      cached: usage.cachedTokens,
      written: usage.details?.cacheWriteTokens ?? 0,
      output: usage.outputTokens,
    },
    isFinal: isFinal(usage),
    knownOutput: known.outputTokens,
    cost: isMeasured(known) ? prices.costOf(model, { usage: known, stampMs, ttlSeconds }) : null,
  });
}
