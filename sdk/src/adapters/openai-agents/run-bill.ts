/**
 * Reports the model calls of a run of the OpenAI Agents SDK. They are bills only, as a prompt has
 * the run's own items beside the window.
 */
import type { RequestUsage, Usage } from '@openai/agents';
import type { Context } from '../../client/context.ts';
import type { CallOptions, ContextInfo, Costs } from '../../client/types.ts';
import { ifExists } from '../history.ts';
import { firstFreeStep, ReportQueue } from '../reports.ts';
import { reportLimit, UsageReporter, type UsageOptions } from '../usage.ts';

/** Property of a run's `Usage`, which its sub-agents share: the bills of their sessions. */
const BILLS = Symbol.for('fastpaca.bills');
/** Longest wait for the first report of a run that may have paused. */
const WAIT_MS = 1000;

type Billed = Usage & { readonly [BILLS]?: Map<string, RunBill> };
type StoredCall = Costs['calls'][number];

export interface BillOptions extends UsageOptions {
  readonly compaction?: { readonly model?: string | undefined } | undefined;
}

/** Bills the calls that follow. An application may use one `RunContext` for many runs. */
export function beginBill(context: Context, usage: Billed, options: BillOptions): RunBill {
  const bill = new RunBill(context, options, usage.requestUsageEntries?.length ?? 0);
  bill.readVersion();
  return activate(usage, context, bill);
}

/** The bill of a run, also of one that another process paused. */
export function billOf(context: Context, usage: Billed, options: BillOptions): RunBill {
  const known = usage[BILLS]?.get(context.id);
  if (known !== undefined) return activate(usage, context, known);
  // The calls so far belong to the sessions that came first.
  if (usage[BILLS] !== undefined) return beginBill(context, usage, options);
  const bill = activate(usage, context, new RunBill(context, options, undefined));
  bill.report(usage.requestUsageEntries);
  return bill;
}

/** The last bill of the map is that of the session which was used last. */
function activate(usage: Billed, { id }: Context, bill: RunBill): RunBill {
  const bills = usage[BILLS] ?? watch(usage);
  bills.delete(id);
  bills.set(id, bill);
  return bill;
}

/**
 * Follows `usage.add`, because the runner tells a session nothing of a run that fails. Nor does it
 * tell whose call it adds: that is the innermost run which has not written its answer.
 */
function watch(usage: Billed): Map<string, RunBill> {
  const bills = new Map<string, RunBill>();
  const add = usage.add.bind(usage);
  const value = (more: Usage): void => {
    const start = usage.requestUsageEntries?.length ?? 0;
    add(more);
    const all = [...bills.values()];
    (all.findLast(({ isOpen }) => isOpen) ?? all.at(-1))?.report(usage.requestUsageEntries, start);
  };
  Object.defineProperty(usage, 'add', { value, configurable: true, writable: true });
  Object.defineProperty(usage, BILLS, { value: bills });
  return bills;
}

export class RunBill {
  /** Whether the run has yet to write its answer. */
  isOpen = true;
  readonly #queue = new ReportQueue();
  readonly #context: Context;
  readonly #options: BillOptions;
  /** Index of the first entry that is not reported. Undefined: the store's calls tell. */
  #next: number | undefined;
  #info: Promise<ContextInfo | null> | undefined;
  #reporter: UsageReporter | undefined;
  #first: Promise<unknown> | undefined;

  constructor(context: Context, options: BillOptions, next: number | undefined) {
    this.#context = context;
    this.#options = options;
    this.#next = next;
  }

  /** The calls belong to the version before the run's first write. */
  readVersion(): void {
    this.#info = this.#context.info(reportLimit()).catch(() => null);
  }

  /** Follows a write of the run. One before its first call has only the input. */
  endAfterCalls(): void {
    this.isOpen = this.#first === undefined;
  }

  /** `entries`: all of the run so far. Before `start`, those not yet reported are another bill's. */
  report(entries: readonly RequestUsage[] = [], start = 0): void {
    const own = { start, end: entries.length };
    if (own.end === start) return;
    const sending = this.#queue
      .send(this.#context, (limit) => this.#send(entries, own, limit))
      .catch(console.error);
    this.#first ??= sending;
    this.#options.waitUntil?.(sending);
  }

  /** The process that resumes a run finds its calls by the first report. */
  async waitForFirstReport(): Promise<void> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    await Promise.race([this.#first, new Promise((end) => (timer = setTimeout(end, WAIT_MS)))]);
    clearTimeout(timer);
  }

  async #send(
    entries: readonly RequestUsage[],
    { start, end }: { readonly start: number; readonly end: number },
    limit: CallOptions,
  ): Promise<void> {
    this.#reporter ??= await this.#open(entries, limit);
    // Each entry takes a step, so that `findRun` can match them.
    for (let index = this.#next ?? 0; index < start; index++) this.#reporter.add({});
    for (const entry of entries.slice(Math.max(start, this.#next ?? 0), end)) {
      const isCompaction = entry.endpoint === 'responses.compact';
      this.#reporter.add({
        inputTokens: entry.inputTokens,
        outputTokens: entry.outputTokens,
        cachedTokens: entry.inputTokensDetails['cached_tokens'],
        cacheWriteTokens: entry.inputTokensDetails['cache_write_tokens'],
        // The runner names no model, so the context's applies.
        model: isCompaction ? this.#options.compaction?.model : undefined,
        calibrate: false,
      });
    }
    this.#next = Math.max(end, this.#next ?? 0);
    await this.#reporter.settled();
  }

  async #open(entries: readonly RequestUsage[], limit: CallOptions): Promise<UsageReporter> {
    const context = this.#context;
    // Read again, as the reports of a failed run may have been on their way when this one began.
    const { last_usage, ...now } = await infoOrCreate(context, limit);
    const { version } = (await this.#info) ?? now;
    const isResumed = this.#next === undefined;
    const earlier = isResumed ? findRun(await callsOf(context, limit), entries) : undefined;
    this.#next ??= earlier?.next ?? 0;
    return new UsageReporter(
      context,
      earlier ?? { version, step: await firstFreeStep(context, { version, last_usage }) },
    );
  }
}

/** A first run that fails writes nothing, and its calls need a context too. */
async function infoOrCreate(context: Context, limit: CallOptions): Promise<ContextInfo> {
  return (
    (await ifExists(() => context.info(limit), null)) ??
    // A key that may only append is refused if the run's write came first.
    context.update(context.settings ?? {}, limit).catch(() => context.info(limit))
  );
}

async function callsOf(context: Context, limit: CallOptions): Promise<StoredCall[]> {
  const calls: StoredCall[] = [];
  for (let cursor: string | null | undefined; cursor !== null;) {
    const page: Costs = await context.costs({ ...limit, limit: 1000, ...(cursor && { cursor }) });
    calls.push(...page.calls);
    cursor = page.next_cursor;
  }
  return calls;
}

/** Finds the last report of a paused run. Those still on their way are repeated, and count once. */
function findRun(calls: readonly StoredCall[], entries: readonly RequestUsage[]) {
  const keys = entries.map((entry) => `${entry.inputTokens} ${entry.outputTokens}`);
  const keyOf = (call: StoredCall): string => `${call.input_tokens} ${call.output_tokens}`;
  const known = new Set(keys);
  const last = calls.findLast((call) => known.has(keyOf(call)));
  if (last === undefined) return undefined;
  const { version, step = 0 } = last;
  const run = calls.filter((call) => call.version === version);
  // Of entries with equal counts, it is the first with which the most other reports line up.
  const scores = keys.map((key, index) =>
    key === keyOf(last)
      ? run.filter((call) => keys[index + (call.step ?? 0) - step] === keyOf(call)).length
      : 0,
  );
  return { version, step: step + 1, next: scores.indexOf(Math.max(...scores)) + 1 };
}
