/**
 * The table `packedCalls`: a compact copy of a cold context's model calls, about 20 bytes each,
 * with only the fields that billing reads. It stays on the nodes, so neither a bill nor a purge
 * waits for the archive, and a changed price still applies to old calls. Calls that differ only in
 * their numbers share a shape: one stored copy of all other fields.
 */
import {
  decoded,
  DOUBLE,
  list,
  record,
  row,
  STRING,
  UINT,
  UINT_OR_NONE,
  type ValueOf,
} from '../../../base/codec.ts';
import { USAGE, type Usage } from '../budget.ts';
import { hasLeft } from '../archive/cold.ts';
import { CostRows, resultOf, type ModelCall } from './model-calls.ts';
import type { Rows, Write } from '../tables.ts';

const COUNTS = record({
  inputTokens: UINT,
  outputTokens: UINT,
  cachedTokens: UINT,
  cacheWriteTokens: UINT,
  firstTokenMs: UINT_OR_NONE,
  durationMs: UINT_OR_NONE,
  chargedNanos: UINT,
  /** The unit counts of each billing pass. The shape has the names of the units. */
  units: list(list(DOUBLE)),
});
type Counts = ValueOf<typeof COUNTS>;
const SHAPE = record({ usage: USAGE, model: STRING, ttlSeconds: UINT });
const PACKED = row(
  record({
    shapes: list(SHAPE),
    oldestMs: UINT,
    calls: list(record({ shape: UINT, afterMs: UINT, counts: COUNTS })),
  }),
);

const NO_COUNTS = countsOf({
  version: 0,
  inputTokens: 0,
  outputTokens: 0,
  cachedTokens: 0,
  toolTokens: 0,
});
const NO_WINDOW = {
  lastSeq: 0,
  countedTokens: 0,
  stableSinceVersion: 0,
  isTruncated: false,
  calibration: 0,
};

/** Calls by their keys. Their ids, versions and windows may be missing. */
export interface BilledCalls extends Pick<CostRows, 'first' | 'end' | 'modelOf'> {
  at(key: number): { readonly call: ModelCall } | null;
}

/** The calls of a hot or cold context, from the rows of this node. */
export function billedCalls(rows: Rows, context: string): BilledCalls {
  const stored = new CostRows(rows, context);
  const { first, end } = stored;
  if (first === end || !hasLeft(rows.header(context), 'cost')) return stored;
  const { shapes, oldestMs, calls } = decoded(PACKED.decode(rows.get('packedCalls', context, '')));
  const at: BilledCalls['at'] = (key) => {
    const packed = calls[key - first];
    if (packed === undefined) return null;
    const { usage, model, ttlSeconds } = decoded(shapes[packed.shape] ?? null);
    const { afterMs, counts } = packed;
    return {
      call: {
        ...NO_WINDOW,
        usage: withCounts(usage, counts),
        stampMs: oldestMs + afterMs,
        ttlSeconds,
        contextModel: model,
      },
    };
  };
  return { first, end, at, modelOf: (call) => stored.modelOf(call) };
}

/** Packs a context's calls into one row. Must run while the node still has the `cost` rows. */
export function packedCallsWrites(rows: Rows, context: string): Write[] {
  const stored = new CostRows(rows, context);
  const numbers = new Map<string, number>();
  const shapes: ValueOf<typeof SHAPE>[] = [];
  const calls = [];
  for (let key = stored.first; key < stored.end; key++) {
    const call = stored.at(key)?.call;
    if (call === undefined) continue;
    const { usage, stampMs, ttlSeconds } = call;
    const model = usage.details?.model ? '' : stored.modelOf(call);
    const own = { usage: withCounts(usage, NO_COUNTS), model, ttlSeconds };
    const name = JSON.stringify(own);
    const shape = numbers.get(name) ?? shapes.push(own) - 1;
    numbers.set(name, shape);
    calls.push({ shape, stampMs, counts: countsOf(usage) });
  }
  if (stored.first === stored.end) return [];
  const oldestMs = Math.min(Number.MAX_SAFE_INTEGER, ...calls.map(({ stampMs }) => stampMs));
  const timed = calls.map((call) => ({ ...call, afterMs: call.stampMs - oldestMs }));
  const value = PACKED.encode({ shapes, oldestMs, calls: timed });
  return [{ table: 'packedCalls', context, key: '', value }];
}

function countsOf(usage: Usage): Counts {
  const { inputTokens, outputTokens, cachedTokens, details } = usage;
  const { cacheWriteTokens = 0, billing } = details ?? {};
  const { firstTokenMs = -1, durationMs = -1, chargedNanos = 0 } = resultOf(usage) ?? {};
  const units = (billing?.passes ?? []).map((pass) => pass.units.map(({ count }) => count));
  return {
    inputTokens,
    outputTokens,
    cachedTokens,
    cacheWriteTokens,
    firstTokenMs,
    durationMs,
    chargedNanos,
    units,
  };
}

/** The usage with its numbers replaced by `counts`, and without fields that billing ignores. */
function withCounts({ details }: Usage, counts: Counts): Usage {
  const { inputTokens, outputTokens, cachedTokens, cacheWriteTokens } = counts;
  const usage = { version: 0, toolTokens: 0, inputTokens, outputTokens, cachedTokens };
  if (details === undefined) return usage;
  const { model, billing } = details;
  const plain = { calibrate: false, step: 0, refused: false, model, cacheWriteTokens };
  if (billing === undefined) return { ...usage, details: plain };
  const passes = billing.passes.map((pass, i) => ({
    model: pass.model,
    units: pass.units.map(({ name }, j) => ({ name, count: counts.units[i]?.[j] ?? 0 })),
  }));
  const { firstTokenMs, durationMs, chargedNanos } = counts;
  const charge = billing.result?.chargedNanos !== undefined && { chargedNanos };
  const result = billing.result && {
    result: { ...billing.result, firstTokenMs, durationMs, ...charge },
  };
  return { ...usage, details: { ...plain, billing: { ...billing, id: '', passes, ...result } } };
}
