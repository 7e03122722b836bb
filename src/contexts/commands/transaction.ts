/**
 * The transaction of one log entry, and the only overlay over the stored rows. Handlers write
 * through it, and tell it what they did. Nothing is stored unless the command is accepted.
 *
 * `rows` is a snapshot: it keeps showing the state at the moment it was taken. So a handler compares
 * the rows before and after a write, and a refused step is rolled back to the snapshot before it.
 */
import { MessageHeads } from '../records/apply-caches.ts';
import type { ModelCall } from '../records/calls/model-calls.ts';
import type { Command } from '../records/commands.ts';
import { isVisible, writtenAt } from '../records/context-record.ts';
import type { ContextConfig, ContextHeader } from '../records/context-record.ts';
import type { Draft } from '../records/draft-rows.ts';
import { PendingErasures } from '../records/erasures.ts';
import { hasRule, stepFormat, type Rule } from '../records/format-rules.ts';
import { MessageIds } from '../records/message-ids.ts';
import type { ContextEvent, Outcome, Refusal, Reply, Target } from '../records/outcome.ts';
import { decodeRemovals } from '../records/past-messages.ts';
import { ContributionTracker } from '../records/people/contributions.ts';
import { headerWrite } from '../records/tables.ts';
import type { IdIndex, Removed, RowKey, Rows, Table, Write } from '../records/tables.ts';
import type { CutHead, WindowView } from '../records/window-history.ts';
import { Recount } from '../window/recount.ts';
import { WriteLog } from './write-log.ts';

export interface Entry {
  readonly command: Command;
  /** The cluster's time when the command was proposed, in milliseconds since the epoch. */
  readonly stampMs: number;
  /** The format in which the command was encoded (records/format-rules.ts). */
  readonly format: number;
  /** The entry's index in the Raft log of its group. Absent for a command that is in no log. */
  readonly index?: number | undefined;
}

/** What a handler did. Subscribers get the ContextEvents. The other two are for consequences. */
export type Event =
  | ContextEvent
  /** An open draft has ended. `draft` has its final state. */
  | { readonly type: 'draft_closed'; readonly id: string; readonly draft: Draft }
  /** These rows of the table `cost` are deleted, or no longer belong to the context. */
  | { readonly type: 'costs_dropped'; readonly keys: readonly RowKey[] };

/** A usage report run as a step. If `view` has the report's version, the window is not read. */
export type ReportStep = Extract<Command, { type: 'usage' | 'model_call' }> & {
  readonly view?: WindowView | null;
  readonly answer?: ModelCall['answer'];
};

/** An accepted command or step, with the rows before it. */
export interface Applied {
  readonly command: Command;
  readonly before: Snapshot;
}

/** Follows a command in the same transaction (consequences/order.ts), and may still refuse it. */
export type Consequence = (tx: Transaction, applied: Applied) => Refusal | void;

/** Runs commands by their rows in table.ts, which the handlers cannot import. */
export interface Runner {
  readonly step: (tx: Transaction, command: Command) => Reply;
  readonly command: (tx: Transaction, command: Command) => Reply;
}

/** Everything that a rollback restores. */
interface State {
  writeCount: number;
  /** Writes to the table `message`, which outdate the stored index of ids. */
  messageCount: number;
  eventCount: number;
  missCount: number;
  /** Calls of `setHeader`. A handler may set the header unchanged, to have it stored. */
  headerCount: number;
  /** The header that the entry has set; null while the stored one is unchanged. */
  header: ContextHeader | null;
  config: ContextConfig | null;
  call: ModelCall | undefined;
}

/** The rows of a transaction at one moment. */
export class Snapshot implements Rows {
  readonly state: Readonly<State>;
  readonly #tx: Transaction;

  constructor(tx: Transaction, state: State) {
    this.#tx = tx;
    this.state = state;
  }

  header(id: string): ContextHeader | undefined {
    const { context, stored } = this.#tx;
    return (id === context ? this.state.header : null) ?? stored.header(id);
  }

  config(id: string): ContextConfig | undefined {
    const { context, stored } = this.#tx;
    if (id !== context) return stored.config(id);
    return isVisible(this.header(id)) ? (this.state.config ?? stored.config(id)) : undefined;
  }

  get(table: Table, context: string, key: RowKey): Uint8Array | undefined {
    return this.#tx.readAt(this, { table, context, key });
  }

  /**
   * The cache of message heads, or an empty one if that cannot be used: once a step has raised the
   * version, and in a step that may run twice (skip-versions.ts). With an empty cache the step
   * still keeps no texts in memory.
   */
  heads(id: string): MessageHeads {
    const { stored } = this.#tx;
    const { version, skipTo = 0 } = this.header(id) ?? { version: -1 };
    const isCurrent = version === stored.header(id)?.version && skipTo <= version;
    return (isCurrent ? stored.heads?.(id) : undefined) ?? new MessageHeads();
  }

  removalBlock(context: string, key: number): readonly Removed[] | null {
    return this.#tx.removalsAt(this, { table: 'removal', context, key });
  }

  ids(): IdIndex | undefined {
    return this.#tx.idsAt(this);
  }
}

/** The context as a handler found it. */
export interface StepTarget extends Target {
  readonly rows: Snapshot;
}

export class Transaction {
  /** The rows before the entry. */
  readonly stored: Rows;
  /** The entry's own command, also while one of its steps runs. */
  readonly command: Command;
  readonly context: string;
  readonly stampMs: number;
  readonly index: number | undefined;
  /** Shared by all edits of the entry. */
  readonly recount = new Recount();
  readonly contributions = new ContributionTracker();
  readonly erasures = new PendingErasures();
  /** Cache of the stored cuts that the entry's erasures search, by number. */
  storedCuts: Map<number, CutHead | null> | undefined;
  #format: number;
  readonly #runner: Runner;
  readonly #log: WriteLog;
  #events: Event[] = [];
  /** Seqs of the messages that were read and are not stored. */
  readonly #missed: number[] = [];
  #state: State = {
    writeCount: 0,
    messageCount: 0,
    eventCount: 0,
    missCount: 0,
    headerCount: 0,
    header: null,
    config: null,
    call: undefined,
  };
  #ids: MessageIds | undefined;
  /**
   * Cache of decoded blocks of removals, each with the write it came from (undefined: a stored
   * row).
   */
  #removals:
    | Map<string, { write: Write | undefined; block: readonly Removed[] | null }>
    | undefined;
  #isMergeDue = false;
  readonly #extras: { headers?: ReadonlyMap<string, ContextHeader>; isReported?: true } = {};

  constructor(stored: Rows, { command, stampMs, format, index }: Entry, runner: Runner) {
    this.stored = stored;
    this.command = command;
    this.context = command.context;
    this.stampMs = stampMs;
    this.index = index;
    this.#format = format;
    this.#runner = runner;
    this.#log = new WriteLog(command.context);
  }

  // Reading

  get format(): number {
    return this.#format;
  }

  has(rule: Rule): boolean {
    return hasRule(this.#format, rule);
  }

  /** The person who is stored as the writer of the entry's contributions; '' for nobody. */
  get contributor(): string {
    return this.has('contributions') ? (this.command.origin?.person ?? '') : '';
  }

  get rows(): Snapshot {
    const eventCount = this.#events.length;
    const missCount = this.#missed.length;
    return new Snapshot(this, { ...this.#state, eventCount, missCount });
  }

  get header(): ContextHeader | undefined {
    return this.#state.header ?? this.stored.header(this.context);
  }

  /** The time of a write to the context. It never runs backwards, even if the stamps do. */
  get writeMs(): number {
    const { header, stampMs } = this;
    return header === undefined ? stampMs : Math.max(stampMs, writtenAt(header));
  }

  /** Returns the context, in any state. The command's `needs` must rule out that it is absent. */
  existing(): Omit<StepTarget, 'config'> {
    const { rows, context, header, writeMs, format } = this;
    if (header === undefined) throw new Error('the context does not exist');
    return { rows, context, header, stampMs: writeMs, format };
  }

  /** The active or tombstoned context. The command's `needs` must rule out the other states. */
  target(): StepTarget {
    const { rows, context, header, writeMs, format } = this;
    const config = rows.config(context);
    if (header === undefined || config === undefined) throw new Error('the context is not visible');
    return { rows, context, header, config, stampMs: writeMs, format };
  }

  /** Reads a row as it was at the snapshot. Only Snapshot calls it. */
  readAt({ state }: Snapshot, row: Omit<Write, 'value'>): Uint8Array | undefined {
    const write = state.writeCount === 0 ? undefined : this.#log.find(row, state.writeCount);
    if (write !== undefined) return write.value ?? undefined;
    const value = this.stored.get(row.table, row.context, row.key);
    if (value === undefined && row.table === 'message') this.#missed.push(Number(row.key));
    return value;
  }

  /**
   * Reads a block of removals at the snapshot. It is cached, because each edit asks for its block
   * several times, and a block has up to 1,024 ranges.
   */
  removalsAt(snapshot: Snapshot, row: Omit<Write, 'value'>): readonly Removed[] | null {
    const name = `${row.context}\0${row.key}`;
    const write = this.#log.find(row, snapshot.state.writeCount);
    const known = this.#removals?.get(name);
    if (known !== undefined && known.write === write) return known.block;
    const block = decodeRemovals(this.readAt(snapshot, row));
    (this.#removals ??= new Map()).set(name, { write, block });
    return block;
  }

  /** The index of message ids at the snapshot: the stored one, until the entry writes a message. */
  idsAt({ state: { messageCount } }: Snapshot): IdIndex | undefined {
    const cached = messageCount === 0 ? this.stored.ids?.(this.context) : undefined;
    if (cached !== undefined || messageCount !== this.#state.messageCount) return cached;
    return (this.#ids ??= new MessageIds());
  }

  // Writing

  write(writes: readonly Write[]): void {
    for (const write of writes) {
      this.#log.add(this.stored.lighten?.(write) ?? write);
      if (write.table === 'message') this.#state.messageCount++;
    }
    this.#state.writeCount += writes.length;
    this.#ids?.applied(writes, 0);
  }

  /** Sets the header. Its row is written when the simple command ends (consequences/header.ts). */
  setHeader(header: ContextHeader): void {
    this.#state.header = header;
    this.#state.headerCount++;
  }

  /** Sets the header and writes its row. Handlers of simple commands use `setHeader` instead. */
  storeHeader(header: ContextHeader): void {
    this.setHeader(header);
    this.write([headerWrite(this.context, header)]);
  }

  /** Writes the headers of several contexts, for a command about a whole group. */
  storeHeaders(headers: ReadonlyMap<string, ContextHeader>): void {
    this.#extras.headers = headers;
    this.write([...headers].map(([context, header]) => headerWrite(context, header)));
  }

  /** Announces new settings. The caller writes their rows. */
  setConfig(config: ContextConfig): void {
    this.#state.config = config;
  }

  /** Announces a stored model call. The caller writes its rows. */
  setCall(call: ModelCall): void {
    this.#state.call = call;
  }

  emit(event: Event): void {
    this.#events.push(event);
  }

  /** Marks the entry as a change that the feed reports. */
  report(): void {
    this.#extras.isReported = true;
  }

  // Commands that consist of others. A refused one changes nothing.

  /**
   * Runs a simple command and stores its header. Unlike `run`, it leaves calls and drafts alone.
   */
  step(command: Command | ReportStep): Reply {
    const format = this.#format;
    this.#format = stepFormat(format);
    const reply = this.#runner.step(this, command);
    this.#format = format;
    return reply;
  }

  /** Runs a simple command with its consequences for calls and drafts too. */
  run(command: Command): Reply {
    return this.#runner.command(this, command);
  }

  // What has happened

  get writes(): readonly Write[] {
    return this.#log.all;
  }

  /** The header, if the entry has set one. */
  get newHeader(): ContextHeader | null {
    return this.#state.header;
  }

  /** The settings, if the entry has changed them. */
  get newConfig(): ContextConfig | null {
    return this.#state.config;
  }

  hasSetHeader(since: Snapshot): boolean {
    return this.#state.headerCount > since.state.headerCount;
  }

  writesSince({ state }: Snapshot): readonly Write[] {
    return this.#log.all.slice(state.writeCount);
  }

  eventsSince({ state }: Snapshot): readonly Event[] {
    return this.#events.slice(state.eventCount);
  }

  hasEvent(since: Snapshot, ...types: readonly Event['type'][]): boolean {
    return this.eventsSince(since).some(({ type }) => types.includes(type));
  }

  /** The seqs of the messages that were read since the snapshot, and that only the archive has. */
  missedSince({ state }: Snapshot): readonly number[] {
    return this.#missed.slice(state.missCount);
  }

  /** Runs `work` without noting the archived messages that it misses, because it needs none. */
  ignoringMisses<T>(work: () => T): T {
    const { length } = this.#missed;
    const result = work();
    this.#missed.length = length;
    return result;
  }

  // Taking back

  rollBack({ state }: Snapshot): void {
    if (state.writeCount < this.#state.writeCount) {
      this.#log.replace(this.#log.all.slice(0, state.writeCount));
      this.#ids = undefined;
    }
    this.#events.length = state.eventCount;
    this.#state = { ...state };
  }

  rollBackHeader({ state }: Snapshot): void {
    this.#state.header = state.header;
    this.#state.headerCount = state.headerCount;
  }

  dropEvents(type: Event['type'], since: Snapshot): void {
    const { eventCount } = since.state;
    this.#events = this.#events.filter((event, at) => at < eventCount || event.type !== type);
  }

  // The end of the entry. These methods move writes, so earlier snapshots must not be read again.

  /** Asks for `mergeWrites`, which otherwise does nothing. */
  requireMerge(): void {
    this.#isMergeDue = true;
  }

  /**
   * Keeps only the last write of each row, if steps may have written a row many times. Replicas
   * compare a hash of their writes in order, so which commands merge is part of the log's format.
   */
  mergeWrites(): void {
    if (this.#isMergeDue) this.#replaceWrites(this.#log.merged());
  }

  dropWrites(table: Table): void {
    this.#replaceWrites(this.#log.all.filter((write) => write.table !== table));
  }

  outcome(reply: Reply): Outcome {
    const { header, config, call } = this.#state;
    const events = this.#events.filter(
      (event) => event.type !== 'draft_closed' && event.type !== 'costs_dropped',
    );
    const outcome = { reply, events, writes: this.#log.all, header, config, ...this.#extras };
    return call === undefined ? outcome : { ...outcome, call };
  }

  #replaceWrites(writes: Write[]): void {
    this.#log.replace(writes);
    this.#state.writeCount = writes.length;
  }
}
