/** Worker thread of long-reads.ts. It runs reads over rows of the main thread. */
import type { ArchivedMessage, ArchiveSource } from '../../archiver/index.ts';
import { ANSWER_BYTES_MAX, decodeConfig, decodeHeader, type ContextConfig, type ContextHeader, type Rows, type Table } from '../contexts/index.ts';
import { callMainThread, remoteReader, type CallChannel, type RowsQuestion } from '../base/blocking-calls.ts';
import { serveRequests } from '../base/threads.ts';
import type { ReadResult, ReadVerb } from '../queries/index.ts';
import { RenderCache } from './render-cache.ts';
import { read } from './replica-reads.ts';

export interface LongRead extends CallChannel {
  readonly id: string;
  readonly verb: ReadVerb;
  /** Settings and header at the start of the read, which shows the context as it was then. */
  readonly config: Uint8Array;
  readonly header: Uint8Array;
}

export type LongAnswer = Omit<ReadResult, 'body'> & { readonly body: Uint8Array };

/** Questions and the type of their answers. */
interface Questions {
  rows: { readonly ask: RowsQuestion<Table>; readonly answer: readonly Uint8Array[] };
  archived: { readonly ask: { readonly seq: number; readonly to: number; readonly bytesMax: number }; readonly answer: ArchivedMessage | null };
  seqAfter: { readonly ask: { readonly version: number; readonly to: number }; readonly answer: number };
}

export type Question = { [Name in keyof Questions]: { readonly name: Name } & Questions[Name]['ask'] }[keyof Questions];
export type Answer = Questions[keyof Questions]['answer'];

/** Twice the largest answer. A fork or a search for a person's messages may read far more. */
const KNOWN_BYTES_MAX = 2 * ANSWER_BYTES_MAX;

class RemoteRows implements Rows, ArchiveSource {
  private readonly request: LongRead;
  private readonly contextConfig: ContextConfig;
  private readonly contextHeader: ContextHeader;
  readonly get: Rows['get'];

  constructor(request: LongRead) {
    const config = decodeConfig(request.config);
    const header = decodeHeader(request.header);
    if (config === null || header === null) throw new Error('a header or config row does not decode');
    this.request = request;
    this.contextConfig = config;
    this.contextHeader = header;
    // Most reads begin at the newest message.
    this.get = remoteReader(request, { bytesMax: KNOWN_BYTES_MAX, firstStep: -1 });
  }

  config(): ContextConfig {
    return this.contextConfig;
  }

  header(): ContextHeader {
    return this.contextHeader;
  }

  message(seq: number, { to, bytesMax }: { readonly to: number; readonly bytesMax: number }): ArchivedMessage | null {
    return this.ask('archived', { seq, to, bytesMax });
  }

  /** `get` returns the rows of archived messages. */
  nearby(seq: number, to: number): never {
    throw new Error(`message ${seq} of ${to} archived ones was not served`);
  }

  seqAfter(version: number, to: number): number {
    return this.ask('seqAfter', { version, to });
  }

  private ask<Name extends keyof Questions>(name: Name, question: Questions[Name]['ask']): Questions[Name]['answer'] {
    return callMainThread(this.request, { name, ...question }) as Questions[Name]['answer'];
  }
}

serveRequests(async (request: LongRead): Promise<{ value: LongAnswer; transfer: ArrayBuffer[] }> => {
  const rows = new RemoteRows(request);
  const answer = read(rows, request.id, request.verb, { fetched: rows, cache: new RenderCache() });
  // A short answer is a view of a shared pool, which cannot be transferred.
  const body = answer.body.length === answer.body.buffer.byteLength ? answer.body : new Uint8Array(answer.body);
  return { value: { ...answer, body }, transfer: [body.buffer as ArrayBuffer] };
});
