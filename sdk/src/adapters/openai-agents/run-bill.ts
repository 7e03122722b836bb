/**
 * Reports the model calls of a run of the OpenAI Agents SDK. They are bills only, as a prompt has
 * the run's own items beside the window.
 */
import type { RequestUsage, Usage } from '@openai/agents';
import type { Context } from '../../client/context.ts';
import type { ContextInfo, Costs } from '../../client/types.ts';
import { ifExists } from '../history.ts';
import { UsageReporter, type UsageOptions } from '../usage.ts';

/** Property of a run's `Usage`, which its sub-agents share. */
const BILL = Symbol.for('fastpaca.bill');
/** Longest wait for the first report of a run that may have paused. */
const WAIT_MS = 1000;

type Billed = Usage & { readonly [BILL]?: RunBill };
type StoredCall = Costs['calls'][number];

export interface BillOptions extends UsageOptions {
  readonly compaction?: { readonly model?: string | undefined } | undefined;
}

/** Bills the calls that follow. An application may use one `RunContext` for many runs. */
export function beginBill(context: Context, usage: Billed, options: BillOptions): RunBill {
  const bill = new RunBill(context, options, usage.requestUsageEntries?.length ?? 0);
  bill.readVersion();
  return watch(usage, bill);
}

/** The bill of a run, also of one that another process paused. */
export function billOf(context: Context, usage: Billed, options: BillOptions): RunBill {
  if (usage[BILL] !== undefined) return usage[BILL];
  const bill = watch(usage, new RunBill(context, options, undefined));
  bill.report(usage.requestUsageEntries);
  return bill;
}

/** Follows `usage.add`, because the runner tells a session nothing of a run that fails. */
function watch(usage: Billed, bill: RunBill): RunBill {
  if (usage[BILL] === undefined) {
    const add = usage.add.bind(usage);
    const value = (more: Usage): void => {
      add(more);
      usage[BILL]?.report(usage.requestUsageEntries);
    };
    Object.defineProperty(usage, 'add', { value, configurable: true, writable: true });
  }
  Object.defineProperty(usage, BILL, { value: bill, configurable: true });
  return bill;
}

export class RunBill {
  readonly #context: Context;
  readonly #options: BillOptions;
  /** Index of the first entry that is not reported. Undefined: the store's calls tell. */
  #next: number | undefined;
  #info: Promise<ContextInfo | null> | undefined;
  #reporter: UsageReporter | undefined;
  #sending: Promise<unknown> = Promise.resolve();
  #first: Promise<unknown> | undefined;

  constructor(context: Context, options: BillOptions, next: number | undefined) {
    this.#context = context;
    this.#options = options;
    this.#next = next;
  }

  /** The calls belong to the version before the run's first write. */
  readVersion(): void {
    this.#info = this.#context.info().catch(() => null);
  }

  /** `entries`: all of the run so far. */
  report(entries: readonly RequestUsage[] = []): void {
    const end = entries.length;
    if (end === 0) return;
    this.#sending = this.#sending.then(() => this.#send(entries, end)).catch(console.error);
    this.#first ??= this.#sending;
    this.#options.waitUntil?.(this.#sending);
  }

  /** The process that resumes a run finds its calls by the first report. */
  async waitForFirstReport(): Promise<void> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    await Promise.race([this.#first, new Promise((end) => (timer = setTimeout(end, WAIT_MS)))]);
    clearTimeout(timer);
  }

  async #send(entries: readonly RequestUsage[], end: number): Promise<void> {
    this.#reporter ??= await this.#open(entries);
    for (const entry of entries.slice(this.#next, end)) {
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

  async #open(entries: readonly RequestUsage[]): Promise<UsageReporter> {
    const context = this.#context;
    const info = (await this.#info) ?? (await infoOrCreate(context));
    const earlier = this.#next === undefined ? findRun(await callsOf(context), entries) : undefined;
    this.#next ??= earlier?.next ?? 0;
    return new UsageReporter(context, earlier ?? { version: info.version });
  }
}

/** A first run that fails writes nothing, and its calls need a context too. */
async function infoOrCreate(context: Context): Promise<ContextInfo> {
  return (
    (await ifExists(() => context.info(), null)) ??
    // A key that may only append is refused if the run's write came first.
    context.update(context.settings ?? {}).catch(() => context.info())
  );
}

async function callsOf(context: Context): Promise<StoredCall[]> {
  const calls: StoredCall[] = [];
  for (let cursor: string | null | undefined; cursor !== null;) {
    const page: Costs = await context.costs({ limit: 1000, ...(cursor && { cursor }) });
    calls.push(...page.calls);
    cursor = page.next_cursor;
  }
  return calls;
}

/** Finds the last report of a paused run. Those still on their way are repeated, and count once. */
function findRun(calls: readonly StoredCall[], entries: readonly RequestUsage[]) {
  const keyOf = (input: number, output: number): string => `${input} ${output}`;
  const keys = entries.map((entry) => keyOf(entry.inputTokens, entry.outputTokens));
  const isEntry = (call: StoredCall, index: number): boolean =>
    keys[index] === keyOf(call.input_tokens, call.output_tokens);
  const known = new Set(keys);
  const first = calls.findLast(
    (call) => !call.step && known.has(keyOf(call.input_tokens, call.output_tokens)),
  );
  if (first === undefined) return undefined;
  const start = keys.findIndex((_, index) => isEntry(first, index));
  const { version } = first;
  const last = calls.findLast(
    (call) => call.version === version && isEntry(call, start + (call.step ?? 0)),
  );
  const step = (last?.step ?? 0) + 1;
  return { version, step, next: start + step };
}
