/**
 * The table `ledger`: sums of the model calls that have no context, because the gateway only
 * proxied them or their context was purged. Each group has one row per tenant and day. The rows
 * hold no context ids.
 * The calls of an application are also in a ledger of its own, so that they never compete with
 * other applications for the entries of a row.
 *
 * Prices are applied when the sums are read. So an entry sums only calls that have the same rates,
 * and costs as much as that many calls of its average size. Calls whose upstream said what it
 * charged have entries of their own, with the sum of those charges.
 *
 * A further row of a ledger is the index: it counts the calls in each span of 32 days. Calls are
 * only added, so a reader's cached sums of a span are current while the span's count is the same.
 */
import {
  BOOL,
  decoded,
  list,
  record,
  row,
  STRING,
  UINT,
  withOptional,
} from '../../../base/codec.ts';
import type { ValueOf } from '../../../base/codec.ts';
import { dayOf, HOUR_SECONDS } from '../../../base/time.ts';
import { PASS, type Pass, type Usage } from '../budget.ts';
import type { CommandOf } from '../commands.ts';
import { labelledFields } from '../metadata-index.ts';
import { asCounted, chargeOf, isMeasured, isRefused } from './model-calls.ts';
import type { Rows, Write } from '../tables.ts';
import { storedId, tenantOf } from '../tenants.ts';
import { hasRule } from '../format-rules.ts';

/** Providers change their rates at multiples of this size of the input, such as 200,000. */
const SIZE_STEP_TOKENS = 8000;
/** Limit of entries per row. Further calls are summed without provider and model, so unpriced. */
const ENTRIES_MAX = 256;
/** A row remembers the tags of this many `ledger_add` commands, so that a retry is counted once. */
const TAGS_MAX = 64;
const SPAN_DAYS = 32;
/** Key of the index row. The other rows are keyed by day number, which never gets this high. */
const INDEX_KEY = 2 ** 32;

const BASE_ENTRY = record({
  provider: STRING,
  model: STRING,
  tier: STRING,
  /**
   * Input size of each call, in steps of SIZE_STEP_TOKENS. 0: the upstream reported no size, and
   * any tokens in the entry were counted by the store.
   */
  sizeClass: UINT,
  /** The calls' cache writes are priced at the one-hour rate, unless `passes` has exact counts. */
  hasHourCache: BOOL,
  calls: UINT,
  inputTokens: UINT,
  outputTokens: UINT,
  cachedTokens: UINT,
  cacheWriteTokens: UINT,
  passes: list(PASS),
});
const ENTRY = withOptional(BASE_ENTRY, 'chargedNanos', UINT);
export interface LedgerEntry extends ValueOf<typeof ENTRY> {}
export const LEDGER_ROW = row(record({ entries: list(ENTRY), tags: list(UINT) }));

const SPAN = record({ firstDay: UINT, calls: UINT });
const INDEX_ROW = row(list(SPAN));

export interface LedgerSpan extends ValueOf<typeof SPAN> {
  /** The first day after the span. */
  readonly endDay: number;
}

/** The fields of a ModelCall that the ledger reads. */
interface LedgerCall {
  readonly usage: Usage;
  readonly stampMs: number;
  readonly contextModel?: string;
  readonly ttlSeconds?: number;
}

/** Name of a tenant's or an application's ledger. Row keys have it in place of a context id. */
export function ledgerName(tenant: string, app?: string): string {
  // JSON.stringify escapes control characters, which storage keys cannot hold.
  return storedId(tenant, app === undefined ? '*' : `*${JSON.stringify(app)}`);
}

/** The name of the ledger of the context's application, if it has one. */
export function appLedgerOf(rows: Rows, context: string, format: number): string | undefined {
  const header = rows.header(context);
  if (header?.status === 'purged') return header.appLedger;
  if (!hasRule(format, 'appLedgers')) return undefined;
  const app = labelledFields(rows.config(context)).get('app');
  return app === undefined ? undefined : ledgerName(tenantOf(context), app);
}

/** The spans of days in which the ledger with this name has calls. */
export function ledgerSpans(rows: Pick<Rows, 'get'>, name: string): LedgerSpan[] {
  const index = rows.get('ledger', name, INDEX_KEY);
  const spans = index === undefined ? [] : decoded(INDEX_ROW.decode(index));
  return spans.map((span) => ({ ...span, endDay: span.firstDay + SPAN_DAYS }));
}

export function loneCallWrites(rows: Rows, command: CommandOf<'ledger_add'>): Write[] {
  const { context, report, atMs, tag, app } = command;
  const name = ledgerName(tenantOf(context));
  const day = dayOf(atMs);
  const { entries, tags } = readDay(rows, name, day);
  if (tags.includes(tag) || isRefused(report)) return [];
  const call = { usage: report, stampMs: atMs };
  const value = LEDGER_ROW.encode({
    entries: withCall(entries, call),
    tags: [...tags.slice(1 - TAGS_MAX), tag],
  });
  const write: Write = { table: 'ledger', context: name, key: day, value };
  const ofApp =
    app === undefined ? [] : writesOfCalls(rows, ledgerName(tenantOf(context), app), [call]);
  return [write, indexWrite(rows, name, [day]), ...ofApp];
}

/**
 * Adds calls whose rows are deleted from a context to the tenant's ledger, so that they stay on the
 * bill. `appLedger`: the application's ledger, which gets them too (see `appLedgerOf`).
 */
export function ledgerWrites(
  rows: Rows,
  { context, appLedger }: { readonly context: string; readonly appLedger: string | undefined },
  calls: readonly LedgerCall[],
): Write[] {
  const writes = writesOfCalls(rows, ledgerName(tenantOf(context)), calls);
  return appLedger === undefined ? writes : [...writes, ...writesOfCalls(rows, appLedger, calls)];
}

function writesOfCalls(rows: Rows, name: string, calls: readonly LedgerCall[]): Write[] {
  const paid = calls.filter(({ usage }) => !isRefused(usage));
  if (paid.length === 0) return [];
  const byDay = Map.groupBy(paid, ({ stampMs }) => dayOf(stampMs));
  const writes = [...byDay].map(([day, own]): Write => {
    const { entries, tags } = readDay(rows, name, day);
    const value = LEDGER_ROW.encode({ entries: own.reduce(withCall, entries), tags });
    return { table: 'ledger', context: name, key: day, value };
  });
  const days = paid.map(({ stampMs }) => dayOf(stampMs));
  return [...writes, indexWrite(rows, name, days)];
}

/** Counts new calls in the ledger's index. `days` has one element per call. */
function indexWrite(rows: Rows, name: string, days: readonly number[]): Write {
  const counts = new Map(ledgerSpans(rows, name).map(({ firstDay, calls }) => [firstDay, calls]));
  for (const day of days) {
    const firstDay = day - (day % SPAN_DAYS);
    counts.set(firstDay, (counts.get(firstDay) ?? 0) + 1);
  }
  const spans = [...counts].map(([firstDay, calls]) => ({ firstDay, calls }));
  return { table: 'ledger', context: name, key: INDEX_KEY, value: INDEX_ROW.encode(spans) };
}

function readDay(rows: Rows, name: string, day: number) {
  return LEDGER_ROW.decode(rows.get('ledger', name, day)) ?? { entries: [], tags: [] };
}

function withCall(entries: readonly LedgerEntry[], call: LedgerCall): readonly LedgerEntry[] {
  const named = entryOf(call);
  const hasRoom = entries.length < ENTRIES_MAX || entries.some((each) => hasSameRates(each, named));
  const entry = hasRoom ? named : unnamed(named);
  const known = entries.find((each) => hasSameRates(each, entry));
  if (known === undefined) return [...entries, entry];
  return entries.map((each) => (each === known ? sumOf(known, entry) : each));
}

function entryOf({ usage, contextModel = '', ttlSeconds = 0 }: LedgerCall): LedgerEntry {
  const { inputTokens, outputTokens, cachedTokens, details } = asCounted(usage) ?? usage;
  const chargedNanos = chargeOf(usage);
  return {
    provider: details?.billing?.provider ?? '',
    model: details?.model || contextModel,
    tier: details?.billing?.tier ?? '',
    sizeClass: isMeasured(usage) ? Math.max(1, Math.ceil(inputTokens / SIZE_STEP_TOKENS)) : 0,
    hasHourCache: ttlSeconds >= HOUR_SECONDS,
    calls: 1,
    inputTokens,
    outputTokens,
    cachedTokens,
    cacheWriteTokens: details?.cacheWriteTokens ?? 0,
    passes: details?.billing?.passes ?? [],
    // The upstream reported its charge, so no rate is needed and calls of all sizes share an entry.
    ...(chargedNanos !== undefined && { chargedNanos, sizeClass: 1, passes: [] }),
  };
}

function unnamed(entry: LedgerEntry): LedgerEntry {
  const sizeClass = Math.min(1, entry.sizeClass);
  return {
    ...entry,
    provider: '',
    model: '',
    tier: '',
    sizeClass,
    hasHourCache: false,
    passes: [],
  };
}

function hasSameRates(a: LedgerEntry, b: LedgerEntry): boolean {
  if (a.model !== b.model || a.provider !== b.provider || a.tier !== b.tier) return false;
  if (a.sizeClass !== b.sizeClass || a.hasHourCache !== b.hasHourCache) return false;
  if (hasCount(a) !== hasCount(b)) return false;
  if ((a.chargedNanos === undefined) !== (b.chargedNanos === undefined)) return false;
  return shapeOf(a.passes) === shapeOf(b.passes);
}

/** Whether the entry's tokens were counted by the store, because the upstream reported none. */
export function hasCount({ sizeClass, inputTokens, outputTokens }: LedgerEntry): boolean {
  return sizeClass === 0 && inputTokens + outputTokens > 0;
}

function shapeOf(passes: readonly Pass[]): string {
  return passes.map(({ model, units }) => [model, ...units.map(({ name }) => name)]).join(';');
}

function sumOf(a: LedgerEntry, b: LedgerEntry): LedgerEntry {
  const add = (x: number, y = 0): number => Math.min(x + y, Number.MAX_SAFE_INTEGER);
  const passes = a.passes.map(({ model, units }, i) => ({
    model,
    units: units.map(({ name, count }, j) => ({
      name,
      count: add(count, b.passes[i]?.units[j]?.count),
    })),
  }));
  return {
    ...a,
    calls: add(a.calls, b.calls),
    inputTokens: add(a.inputTokens, b.inputTokens),
    outputTokens: add(a.outputTokens, b.outputTokens),
    cachedTokens: add(a.cachedTokens, b.cachedTokens),
    cacheWriteTokens: add(a.cacheWriteTokens, b.cacheWriteTokens),
    passes,
    ...(a.chargedNanos !== undefined && { chargedNanos: add(a.chargedNanos, b.chargedNanos) }),
  };
}
