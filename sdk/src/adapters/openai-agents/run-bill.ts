/**
 * Reports the model calls of a run of the OpenAI Agents SDK. They are bills only, as a prompt has
 * the run's own items beside the window. A reported call is marked, and the mark travels in a
 * `RunState` to the process that resumes it.
 */
import type { RequestUsage, Usage } from '@openai/agents';
import type { Context } from '../../client/context.ts';
import type { CallOptions, ContextInfo } from '../../client/types.ts';
import { ifExists } from '../history.ts';
import { firstFreeStep, reportLimit, ReportQueue } from '../reports.ts';
import { reportCall, type UsageOptions } from '../usage.ts';

/** Property of a run's `Usage`, which its sub-agents share: the bills of their sessions. */
const BILLS = Symbol.for('fastpaca.bills');
/** Field of a call's `outputTokensDetails`. */
const MARK = 'fastpaca_reported';

type Billed = Usage & { readonly [BILLS]?: Map<string, RunBill> };

export interface BillOptions extends UsageOptions {
  readonly compaction?: { readonly model?: string | undefined } | undefined;
}

/** Bills the calls that follow. An application may use one `RunContext` for many runs. */
export function beginBill(context: Context, usage: Billed, options: BillOptions): RunBill {
  return activate(usage, context, new RunBill(context, options));
}

/** The bill of a run. A resumed one may have made calls before it first uses its session. */
export function billOf(context: Context, usage: Billed, options: BillOptions): RunBill {
  const known = usage[BILLS]?.get(context.id);
  if (known !== undefined) return activate(usage, context, known);
  const bill = beginBill(context, usage, options);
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
    (all.findLast(({ isOpen }) => isOpen) ?? all.at(-1))?.report(
      usage.requestUsageEntries?.slice(start),
    );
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
  /** The calls belong to the version before the run's first write. */
  readonly #info: Promise<{ readonly version: number } | null>;
  #next: { readonly version: number; step: number } | undefined;
  #hasCalls = false;

  constructor(context: Context, options: BillOptions) {
    this.#context = context;
    this.#options = options;
    this.#info = ifExists<{ version: number }>(() => context.info(reportLimit()), {
      version: 0,
    }).catch(() => null);
  }

  /** Follows a write of the run. One before its first call has only the input. */
  endAfterCalls(): void {
    this.isOpen = !this.#hasCalls;
  }

  /** Skips the calls that any bill has reported. */
  report(entries: readonly RequestUsage[] = []): void {
    for (const entry of entries) {
      if (MARK in entry.outputTokensDetails) continue;
      entry.outputTokensDetails = { ...entry.outputTokensDetails, [MARK]: 1 };
      this.#hasCalls = true;
      const sending = this.#queue
        .send(this.#context, (limit) => this.#send(entry, limit))
        .catch(console.error);
      this.#options.waitUntil?.(sending);
    }
  }

  async #send(entry: RequestUsage, limit: CallOptions): Promise<void> {
    const next = (this.#next ??= await this.#start(limit));
    const isCompaction = entry.endpoint === 'responses.compact';
    const call = {
      version: next.version,
      step: next.step++,
      inputTokens: entry.inputTokens,
      outputTokens: entry.outputTokens,
      cachedTokens: entry.inputTokensDetails['cached_tokens'],
      cacheWriteTokens: entry.inputTokensDetails['cache_write_tokens'],
      // The runner names no model, so the context's applies.
      model: isCompaction ? this.#options.compaction?.model : undefined,
      calibrate: false,
    };
    await reportCall(this.#context, call, limit);
  }

  async #start(limit: CallOptions): Promise<{ version: number; step: number }> {
    // Read again, as the reports of a failed run may have been on their way when this one began.
    const { last_usage, ...now } = await infoOrCreate(this.#context, limit);
    const { version } = (await this.#info) ?? now;
    return { version, step: await firstFreeStep(this.#context, { version, last_usage }) };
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
