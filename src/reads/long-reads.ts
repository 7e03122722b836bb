/**
 * Runs reads that would block the event loop on a worker thread, one at a time, and serves it the rows. An answer reads
 * ahead up to a bound, so that a long read costs the main thread many short steps.
 */
import { TieredRows, type ArchiveSource } from '../../archiver/index.ts';
import { encodeConfig, encodeHeader, type ContextHeader, type Rows } from '../contexts/index.ts';
import { answeringCalls } from '../base/blocking-calls.ts';
import { FairQueue, type ClientName } from '../base/fair-queue.ts';
import { ServiceThread } from '../base/threads.ts';
import { stopping } from '../base/errors.ts';
import { batchOf, meteredRows } from '../replication/index.ts';
import type { Answer, LongAnswer, LongRead, Question } from './long-reads-worker.ts';
import type { ReadResult, ReadVerb } from '../queries/index.ts';

/** Long reads in the queue, and those of one client; beyond it the answer is `overloaded`. */
const WAITING_MAX = 1024;
const WAITING_PER_CLIENT_MAX = 256;
/** Cost of a read on the main thread, in bytes of rows: a few milliseconds. */
const COST_MAX = 4 * 1024 * 1024;
/** Provider formats and items parse the messages, which costs more. */
const PROVIDER_SHARE = 1 / 4;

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
    return meteredRows(rows, isParsed ? this.costMax * PROVIDER_SHARE : this.costMax);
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
    const answer = (question: Question): Answer => answerTo(question, { rows, id, header, fetched });
    const request = { id, verb, config: encodeConfig(config), header: encodeHeader(header) };
    const { body, ...rest } = await answeringCalls({ client, answer }, (channel) => this.thread.ask({ ...request, ...channel }, [channel.port]));
    return { ...rest, body: Buffer.from(body.buffer, body.byteOffset, body.byteLength) };
  }
}

interface ServedContext {
  readonly rows: Rows;
  readonly id: string;
  readonly header: ContextHeader;
  readonly fetched: ArchiveSource;
}

/** Rows are copied, since a clone of a view would copy the whole buffer behind it. */
function answerTo(question: Question, { rows, id, header, fetched }: ServedContext): Answer {
  switch (question.name) {
    case 'archived': {
      const message = new TieredRows(rows, fetched).archived(id, question.seq, question);
      return message === null ? null : { ...message, body: new Uint8Array(message.body), rowHead: new Uint8Array(message.rowHead) };
    }
    case 'seqAfter':
      return fetched.seqAfter(question.version, question.to);
    case 'rows': {
      const { table, key, step } = question;
      return batchOf(new TieredRows(rows, fetched).get(table, id, key), (distance) => {
        const seq = table === 'message' ? Number(key) + distance * step : 0;
        return seq > header.trimmedSeq && seq <= header.lastSeq ? rows.get('message', id, seq) : undefined;
      });
    }
  }
}
