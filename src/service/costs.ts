/** The answer of GET …/costs, and its cursor. */
import {
  CostRows,
  hourTokensOf,
  isMeasured,
  listCosts,
  MISS_CAUSES,
  SAVINGS_FORMAT,
  type CostPosition,
  type CostsQuery,
  type CostSum,
  type Rows,
} from '../contexts/index.ts';
import { invalid } from '../base/validation.ts';
import { ApiError } from '../base/errors.ts';
import { timestamp } from './render.ts';

/** Nodes of an earlier command format neither store calls nor know this read. */
export function assertCostsStored(format: number): void {
  if (format >= SAVINGS_FORMAT) return;
  throw new ApiError(
    'invalid_request',
    'Costs are not stored while a node runs an earlier version. Finish the upgrade of the cluster.',
  );
}

export function parseCostsCursor(cursor: string): CostPosition {
  const match = /^(\d{1,15})-(\d{1,15})$/.exec(cursor);
  if (!match) throw invalid('cursor', 'cursor must be the next_cursor of an earlier answer.');
  return { version: Number(match[1]), skip: Number(match[2]) };
}

export function costsAnswer(rows: Rows, id: string, query: CostsQuery): Buffer {
  const { calls, next, total, byCause, unmeasured } = listCosts(rows, id, query);
  const stored = new CostRows(rows, id);
  const answer = {
    calls: calls.map(({ call, call: { usage, stampMs }, miss }) => ({
      version: usage.version,
      at: timestamp(stampMs),
      input_tokens: usage.inputTokens,
      cached_tokens: usage.cachedTokens,
      missed_tokens: usage.inputTokens - usage.cachedTokens,
      extra_tokens: miss.extraTokens,
      output_tokens: usage.outputTokens,
      cause: miss.cause,
      step: usage.details?.step || undefined,
      model: usage.details?.model || undefined,
      cache_write_tokens: usage.details?.cacheWriteTokens || undefined,
      cache_write_1h_tokens: hourTokensOf(usage) || undefined,
      id: usage.details?.billing?.id || undefined,
      provider: usage.details?.billing?.provider || undefined,
      service_tier: usage.details?.billing?.tier || undefined,
      unmeasured: !isMeasured(usage) || undefined,
      usd: query.isPriced ? { call, model: stored.modelOf(call) } : undefined,
    })),
    total: { ...renderSum(total), unmeasured_calls: unmeasured || undefined },
    by_cause: Object.fromEntries(byCause.map((sum, i) => [MISS_CAUSES[i], renderSum(sum)])),
    next_cursor: next === null ? null : `${next.version}-${next.skip}`,
  };
  return Buffer.from(`${JSON.stringify(answer)}\n`);
}

function renderSum({ calls, input, cached, extra, output }: CostSum): object {
  return {
    calls,
    input_tokens: input,
    cached_tokens: cached,
    missed_tokens: input - cached,
    extra_tokens: extra,
    output_tokens: output,
  };
}
