/**
 * Runs reads that would block the event loop on a worker thread, one at a time, and serves it the rows. An answer reads
 * ahead up to a bound, so that a long read costs the main thread many short steps.
 */
import { MessageChannel } from 'node:worker_threads';
import { TieredRows, type ArchiveSource } from '../../archiver/index.ts';
import { encodeConfig, encodeHeader, type ContextHeader, type Rows } from '../contexts/index.ts';
import { FairQueue, type ClientName } from '../base/fair-queue.ts';
import { ServiceThread } from '../base/threads.ts';
import { stopping } from '../base/errors.ts';
import { slices } from '../base/time-slices.ts';
import type { Answer, LongAnswer, LongRead, Question } from './long-reads-worker.ts';
import type { ReadResult, ReadVerb } from '../queries/index.ts';

/** Long reads in the queue, and those of one client; beyond it the answer is `overloaded`. */
const WAITING_MAX = 1024;
const WAITING_PER_CLIENT_MAX = 256;
/** Cost of a read on the main thread, in bytes of rows: a few milliseconds. */
const COST_MAX = 4 * 1024 * 1024;
/** Provider formats and items parse the messages, which costs more. */
const PROVIDER_SHARE = 1 / 4;
/** Cost of a row in addition to its bytes. */
const ROW_COST = 2048;
/** Bounds of one answer to the worker: less than a millisecond of work. */
const ANSWER_BYTES_MAX = 256 * 1024;
const ANSWER_ROWS_MAX = 128;

interface LongReadRequest {
  readonly id: string;
  readonly verb: ReadVerb;
  readonly fetched: ArchiveSource;
  readonly client: ClientName;
  /** performance.now() at which a read that is still in the queue is refused. */
  readonly deadline: number;
}

export class LongReads {
  private readonly queue = new FairQueue({ what: 'long reads', running: 1, runningPerClient: 1, waiting: WAITING_MAX, waitingPerClient: WAITING_PER_CLIENT_MAX });
  private readonly thread = new ServiceThread<LongRead, LongAnswer>(new URL('./long-reads-worker.ts', import.meta.url), 'fastpaca-reads');
  private readonly costMax: number;

  constructor(costMax = COST_MAX) {
    this.costMax = costMax;
  }

  /** `rows` for a read on the main thread: `get` throws TooLong once the read has cost too much. */
  metered(rows: Rows, verb: ReadVerb): Rows {
    const isParsed = ((verb.verb === 'window' || verb.verb === 'explain') && (verb.query.provider ?? null) !== null) || (verb.verb === 'messages' && verb.query.asItems === true) || verb.verb === 'piece';
    let left = isParsed ? this.costMax * PROVIDER_SHARE : this.costMax;
    const get: Rows['get'] = (table, context, key) => {
      if (left < 0) throw new TooLong();
      const row = rows.get(table, context, key);
      left -= ROW_COST + (row?.length ?? 0);
      return row;
    };
    return { header: (context) => rows.header(context), config: (context) => rows.config(context), get };
  }

  /** Null if the context does not exist. Throws what `read` throws, what reading `rows` throws, and ApiError overloaded. */
  async read(rows: Rows, request: LongReadRequest): Promise<ReadResult | null> {
    const leave = await this.queue.enterWithin(request.deadline - performance.now(), request.client);
    try {
      // Throws if the client has disconnected.
      const client = request.client();
      return await this.readNow(rows, request, client);
    } finally {
      leave();
    }
  }

  /** Rejects pending reads. */
  close(): Promise<void> {
    return this.thread.close(stopping());
  }

  private async readNow(rows: Rows, { id, verb, fetched }: LongReadRequest, client: string): Promise<ReadResult | null> {
    const config = rows.config(id);
    const header = rows.header(id);
    if (config === undefined || header === undefined) return null;
    const { port1, port2 } = new MessageChannel();
    const signal = new Int32Array(new SharedArrayBuffer(4));
    let failure: unknown = null;
    const serve = async (question: Question): Promise<void> => {
      if (slices.isOver) await slices.next(client);
      let answer: Answer;
      try {
        answer = { value: answerTo(question, { rows, id, header, fetched }) };
      } catch (error) {
        failure ??= error;
        answer = { failed: true };
      }
      port1.postMessage(answer);
      Atomics.store(signal, 0, 1);
      Atomics.notify(signal, 0);
    };
    port1.on('message', (question: Question) => void serve(question));
    try {
      const { body, ...rest } = await this.thread.ask({ id, verb, config: encodeConfig(config), header: encodeHeader(header), port: port2, signal }, [port2]);
      return { ...rest, body: Buffer.from(body.buffer, body.byteOffset, body.byteLength) };
    } catch (error) {
      throw failure ?? error;
    } finally {
      port1.close();
    }
  }
}

interface ServedContext {
  readonly rows: Rows;
  readonly id: string;
  readonly header: ContextHeader;
  readonly fetched: ArchiveSource;
}

/** Rows are copied, since a clone of a view would copy the whole buffer behind it. */
function answerTo(question: Question, { rows, id, header, fetched }: ServedContext): Extract<Answer, { value: unknown }>['value'] {
  switch (question.name) {
    case 'archived': {
      const message = new TieredRows(rows, fetched).archived(id, question.seq, question);
      return message === null ? null : { ...message, body: new Uint8Array(message.body), rowHead: new Uint8Array(message.rowHead) };
    }
    case 'seqAfter':
      return fetched.seqAfter(question.version, question.to);
    case 'row': {
      const { table, key, step } = question;
      const found: Uint8Array[] = [];
      let bytes = 0;
      let row = new TieredRows(rows, fetched).get(table, id, key);
      for (let seq = table === 'message' ? Number(key) + step : 0; row !== undefined; seq += step) {
        found.push(new Uint8Array(row));
        bytes += row.length;
        if (bytes >= ANSWER_BYTES_MAX || found.length === ANSWER_ROWS_MAX) break;
        row = seq > header.trimmedSeq && seq <= header.lastSeq ? rows.get('message', id, seq) : undefined;
      }
      return found;
    }
  }
}

/** The read exceeds its cost on the main thread. */
export class TooLong extends Error {}
