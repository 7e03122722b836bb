/** Worker thread of long-commands.ts. It applies one command to rows of the main thread. */
import { callMainThread, remoteReader } from '../base/blocking-calls.ts';
import type { CallChannel, RowsQuestion } from '../base/blocking-calls.ts';
import { serveRequests } from '../base/threads.ts';
import { applyEntry, decodeCommand, decodeMessageRow, formatOf } from '../contexts/index.ts';
import { stampOf, type ContextConfig, type ContextHeader } from '../contexts/index.ts';
import type { Outcome, RowKey, Rows, Table, Write } from '../contexts/index.ts';

/** A handler reads a row several times in a row, and the rows of a batch one after another. */
const CACHE_BYTES_MAX = 32 * 1024 * 1024;
/** A command replaces at most 1,000 messages, so smaller former contents may stay in memory. */
const COPY_BYTES_MIN = 8 * 1024;

export interface LongCommand extends CallChannel {
  /** The encoded command, unpacked. */
  readonly data: Uint8Array;
  readonly index: number | undefined;
}

/** A write of a former content. Its value is the stored row of the message `seq`. */
export interface Copy extends Omit<Write, 'value'> {
  readonly seq: number;
}

export interface LongOutcome extends Omit<Outcome, 'writes'> {
  readonly writes: readonly (Write | Copy)[];
}

export type Question =
  | { readonly name: 'header' | 'config'; readonly context: string }
  | RowsQuestion<Table>;

/** A write that reads its value again when asked, so that the command need not hold it. */
class CopyWrite implements Write, Copy {
  readonly table = 'former';
  readonly context: string;
  readonly key: RowKey;
  readonly seq: number;
  readonly head: Uint8Array;
  readonly #rows: Rows;

  constructor(rows: Rows, { context, key, seq }: Copy, head: Uint8Array) {
    this.#rows = rows;
    this.context = context;
    this.key = key;
    this.seq = seq;
    this.head = head;
  }

  get value(): Uint8Array | null {
    return this.#rows.get('message', this.context, this.seq) ?? null;
  }
}

class RemoteRows implements Rows {
  readonly #channel: CallChannel;
  readonly #headers = new Map<string, unknown>();
  readonly #configs = new Map<string, unknown>();
  readonly #read: Rows['get'];
  /** The seqs of the large message rows that were handed out. */
  readonly #seqs = new WeakMap<Uint8Array, number>();

  constructor(channel: CallChannel) {
    this.#channel = channel;
    this.#read = remoteReader(channel, { bytesMax: CACHE_BYTES_MAX, firstStep: 1 });
  }

  header(context: string): ContextHeader | undefined {
    const ask = () => this.#ask({ name: 'header', context });
    return this.#headers.getOrInsertComputed(context, ask) as ContextHeader | undefined;
  }

  config(context: string): ContextConfig | undefined {
    const ask = () => this.#ask({ name: 'config', context });
    return this.#configs.getOrInsertComputed(context, ask) as ContextConfig | undefined;
  }

  get(table: Table, context: string, key: RowKey): Uint8Array | undefined {
    const row = this.#read(table, context, key);
    if (table === 'message' && row !== undefined && row.length >= COPY_BYTES_MIN)
      this.#seqs.set(row, Number(key));
    return row;
  }

  lighten(write: Write): Write {
    const value = write.table === 'former' ? write.value : null;
    const seq = value === null ? undefined : this.#seqs.get(value);
    if (value === null || seq === undefined) return write;
    const head = value.slice(0, decodeMessageRow(value)?.roleStart);
    return new CopyWrite(this, { ...write, seq }, head);
  }

  #ask(question: Question): unknown {
    return callMainThread(this.#channel, question);
  }
}

serveRequests(
  async ({ data, index, ...channel }: LongCommand) => {
    const command = decodeCommand(data);
    if (command === null) throw new Error('the command does not decode');
    const entry = { command, stampMs: stampOf(data), format: formatOf(data), index };
    const outcome = applyEntry(new RemoteRows(channel), entry);
    const transfer: ArrayBuffer[] = [];
    const writes = outcome.writes.map((write): Write | Copy => {
      const { table, context, key } = write;
      if (write instanceof CopyWrite) return { table, context, key, seq: write.seq };
      // A copy, because a view would take its whole buffer along.
      const value = write.value && new Uint8Array(write.value);
      if (value !== null) transfer.push(value.buffer);
      return { table, context, key, value };
    });
    return { value: { ...outcome, writes } satisfies LongOutcome, transfer };
  },
  // A whole group waits for the command.
  { isUrgent: true },
);
