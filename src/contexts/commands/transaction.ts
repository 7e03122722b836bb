/**
 * Several commands on one context as one: each step reads the rows of those before it. Nothing is
 * stored unless `outcome` is returned, so a refusal is all that a failed step leaves.
 */
import type { Command } from '../records/commands.ts';
import {
  CALL_FORMAT,
  encodeHeader,
  isVisible,
  writtenAt,
  type ContextHeader,
} from '../records/context-record.ts';
import type { ContextEvent, Outcome, Reply, Target } from '../records/outcome.ts';
import type { RowKey, Rows, Table, Write } from '../records/tables.ts';

/** A command that is not made of others. */
export type StepCommand = Exclude<Command, { type: 'call_begin' | 'call_end' | 'ledger_add' }>;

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
  readonly #writes = new Map<string, Write>();
  readonly #events: ContextEvent[] = [];
  #header: Outcome['header'] = null;
  #config: Outcome['config'] = null;
  #call: Outcome['call'];

  constructor(stored: Rows, { context, stampMs, apply }: Scope) {
    this.stored = stored;
    this.context = context;
    this.stampMs = stampMs;
    this.#apply = apply;
  }

  get header(): ContextHeader | undefined {
    return this.#header ?? this.stored.header(this.context);
  }

  /** The rows after the steps so far. */
  get rows(): Rows {
    const { stored, context } = this;
    const rows: Rows = {
      header: (id) => (id === context ? this.header : stored.header(id)),
      config: (id) =>
        id === context && !isVisible(this.header) ? undefined : (this.#config ?? stored.config(id)),
      get: (table, id, key) => {
        const write = this.#writes.get(nameOf(table, id, key));
        return write === undefined ? stored.get(table, id, key) : (write.value ?? undefined);
      },
    };
    // The caches of messages must not take in those of a step, which a later refusal would undo.
    if (this.header?.version !== stored.header(context)?.version) return rows;
    if (stored.heads !== undefined) rows.heads = stored.heads.bind(stored);
    if (stored.ids !== undefined) rows.ids = stored.ids.bind(stored);
    return rows;
  }

  /** The context after the steps so far. Readers must be able to find it. */
  target(): Target {
    const { context, header, rows } = this;
    const config = rows.config(context);
    if (header === undefined || config === undefined) throw new Error('the context is not visible');
    const stampMs = Math.max(this.stampMs, writtenAt(header));
    return { rows, context, header, config, stampMs, format: CALL_FORMAT };
  }

  /** A step that is refused changes nothing. */
  run(step: StepCommand): Reply {
    const outcome = this.#apply(this.rows, step);
    if (outcome.reply.ok) this.add(outcome);
    return outcome.reply;
  }

  add({ writes = [], events = [], header, config, call }: Change): void {
    for (const write of writes) {
      this.#writes.set(nameOf(write.table, write.context, write.key), write);
    }
    for (const event of events) this.#events.push(event);
    this.#header = header ?? this.#header;
    this.#config = config ?? this.#config;
    this.#call = call ?? this.#call;
  }

  /** Also writes the header's row, which `run` does by itself. */
  addWithHeader(change: Change & { readonly header: ContextHeader }): void {
    this.add(change);
    const value = encodeHeader(change.header);
    this.add({ writes: [{ table: 'header', context: this.context, key: '', value }] });
  }

  outcome(reply: Reply): Outcome {
    return {
      reply,
      events: this.#events,
      writes: [...this.#writes.values()],
      header: this.#header,
      config: this.#config,
      ...(this.#call !== undefined && { call: this.#call }),
    };
  }
}

/** No id has a zero byte. */
function nameOf(table: Table, context: string, key: RowKey): string {
  return `${table}\0${context}\0${key}`;
}
