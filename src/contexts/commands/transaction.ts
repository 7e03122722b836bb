/**
 * Runs several commands on one context atomically. Each step sees the writes of the earlier steps.
 * The writes are only buffered, and are stored only if the caller returns `outcome()`. To abort,
 * the caller returns a refusal instead.
 */
import type { Command } from '../records/commands.ts';
import { isVisible, writtenAt, type ContextHeader } from '../records/context-record.ts';
import { CALL_FORMAT } from '../records/format-rules.ts';
import type { ContextEvent, Outcome, Reply, Target } from '../records/outcome.ts';
import { headerWrite, type RowKey, type Rows, type Table, type Write } from '../records/tables.ts';
import type { ArchiveCommand } from './archiving.ts';
import type { CoolingCommand } from './cooling.ts';
import type { ReportStep } from './usage-reports.ts';

/** A command that can run as one step of a transaction, because it is not composed of others. */
export type StepCommand = Exclude<
  Command,
  | {
      type:
        | 'call_begin'
        | 'call_end'
        | 'ledger_add'
        | 'mark_lost'
        | 'salvage'
        | 'erase_author'
        | 'fence'
        | 'forget_departures';
    }
  | CoolingCommand
  | ArchiveCommand
>;

interface Scope {
  readonly context: string;
  readonly stampMs: number;
  readonly apply: (rows: Rows, step: StepCommand) => Outcome;
}

/** The part of an outcome that changes the state. */
export type Change = Partial<Omit<Outcome, 'reply' | 'headers'>>;

export class Transaction {
  readonly context: string;
  readonly stampMs: number;
  /** The rows before the first step. */
  readonly stored: Rows;
  readonly #apply: Scope['apply'];
  readonly #rows: Rows;
  readonly #uncachedRows: Rows;
  /** The last write of each row, by table and `#nameOf`. */
  readonly #tables = new Map<Table, Map<RowKey, Write>>();
  readonly #events: ContextEvent[] = [];
  #header: Outcome['header'] = null;
  #config: Outcome['config'] = null;
  #call: Outcome['call'];
  #writeCount = 0;

  constructor(stored: Rows, { context, stampMs, apply }: Scope) {
    this.stored = stored;
    this.context = context;
    this.stampMs = stampMs;
    this.#apply = apply;
    this.#uncachedRows = {
      header: (id) => (id === context ? this.header : stored.header(id)),
      config: (id) =>
        id === context && !isVisible(this.header) ? undefined : (this.#config ?? stored.config(id)),
      get: (table, id, key) => {
        const write = this.#tables.get(table)?.get(this.#nameOf(id, key));
        return write === undefined ? stored.get(table, id, key) : (write.value ?? undefined);
      },
    };
    this.#rows = { ...this.#uncachedRows, ids: (id) => stored.ids?.(id) };
    if (stored.heads !== undefined) this.#rows.heads = stored.heads.bind(stored);
  }

  get header(): ContextHeader | undefined {
    return this.#header ?? this.stored.header(this.context);
  }

  /** The number of writes so far. A row that is written twice counts twice. */
  get writeCount(): number {
    return this.#writeCount;
  }

  /** The rows after the steps so far. */
  get rows(): Rows {
    // The message caches reflect the stored state. Once a step has raised the version they are
    // outdated, so later steps bypass them.
    const hasChanged = this.header?.version !== this.stored.header(this.context)?.version;
    return hasChanged ? this.#uncachedRows : this.#rows;
  }

  /** The context after the steps so far. Throws if it is missing, purged or still being copied. */
  target(): Target {
    const { context, header, rows } = this;
    const config = rows.config(context);
    if (header === undefined || config === undefined) throw new Error('the context is not visible');
    const stampMs = Math.max(this.stampMs, writtenAt(header));
    return { rows, context, header, config, stampMs, format: CALL_FORMAT };
  }

  /** A step that is refused changes nothing. */
  run(step: StepCommand | ReportStep): Reply {
    const outcome = this.#apply(this.rows, step);
    if (outcome.reply.ok) this.add(outcome);
    return outcome.reply;
  }

  add({ writes = [], events = [], header, config, call }: Change): void {
    for (const write of writes) {
      const written = this.#tables.get(write.table) ?? new Map<RowKey, Write>();
      this.#tables.set(write.table, written.set(this.#nameOf(write.context, write.key), write));
    }
    this.#writeCount += writes.length;
    for (const event of events) this.#events.push(event);
    this.#header = header ?? this.#header;
    this.#config = config ?? this.#config;
    this.#call = call ?? this.#call;
  }

  /**
   * Like `add`, but also writes the header's row. Steps passed to `run` write that row themselves.
   */
  addWithHeader(change: Change & { readonly header: ContextHeader }): void {
    this.add(change);
    this.add({ writes: [headerWrite(this.context, change.header)] });
  }

  outcome(reply: Reply): Outcome {
    const writes: Write[] = [];
    for (const written of this.#tables.values())
      for (const write of written.values()) writes.push(write);
    return {
      reply,
      events: this.#events,
      writes,
      header: this.#header,
      config: this.#config,
      ...(this.#call !== undefined && { call: this.#call }),
    };
  }

  /** The map key of a row. A zero byte is a safe separator, because no context id contains one. */
  #nameOf(context: string, key: RowKey): RowKey {
    return context === this.context ? key : `${context}\0${key}`;
  }
}
