/** Reads the stored texts that a new request's record can refer to instead of repeating them. */
import {
  BOOL,
  BYTES,
  list,
  nullable,
  record,
  row,
  STRING,
  UINT,
  type ValueOf,
} from '../base/codec.ts';
import { seqsOf } from '../base/seq-ranges.ts';
import { CostRows, OUTLINE_KEY, partsAt, RecordedRequests, Removals } from '../contexts/index.ts';
import { REQUEST_KEYS, requestKeysOf, Source, versionOfSeq } from '../contexts/index.ts';
import type { SourcesQuery } from '../queries/index.ts';
import { previousRecorded, type CallLog } from './call-records.ts';

/** Limit on the total size of the sources. A request to the gateway is smaller. */
const BYTES_MAX = 40 * 1024 * 1024;

const SOURCES = list(record({ source: UINT, bytes: BYTES }));
const ANSWER = record({
  version: UINT,
  keys: REQUEST_KEYS,
  /** The row of OUTLINE_KEY; empty if there is none. */
  outline: BYTES,
  first: SOURCES,
  last: SOURCES,
  texts: SOURCES,
  /** Only for a query with `importing`. */
  place: nullable(
    record({
      isKnown: BOOL,
      /** The id of the call with the newest request; '' if there is none. */
      base: STRING,
      /** The version before the answer. */
      version: UINT,
      lastSeq: UINT,
    }),
  ),
});
export interface RecordSources extends ValueOf<typeof ANSWER> {}
export const RECORD_SOURCES = row(ANSWER);

/** Throws ArchiveMiss. */
export function sourcesAnswer(log: CallLog, query: SourcesQuery): Buffer {
  const { rows, id, header } = log;
  const { version, lastSeq } = header;
  const keys = requestKeysOf(header);
  const removals = new Removals(rows, id);
  const requests = new RecordedRequests(rows, id);
  let bytesLeft = Math.min(BYTES_MAX, query.bytesMax ?? BYTES_MAX);
  const read = (source: number, get: () => Uint8Array | null | undefined) => {
    const bytes = bytesLeft > 0 ? get() : null;
    bytesLeft -= bytes?.length ?? 0;
    return bytes && bytesLeft >= 0 ? [{ source, bytes }] : [];
  };
  const message = (seq: number) =>
    read(Source.message(seq), () => partsAt(rows, id, { seq, version }));
  const end = Math.min(query.toSeq, lastSeq) + 1;
  const newestFirst = seqsOf(removals.lastCurrent(end, query.last)).toReversed();
  const recalled = (query.seqs ?? []).filter((seq) => seq < (newestFirst.at(-1) ?? end));
  const outline = keys.from < keys.end ? rows.get('request', id, OUTLINE_KEY) : undefined;
  const encoded = RECORD_SOURCES.encode({
    version,
    keys,
    outline: outline ?? new Uint8Array(),
    first: seqsOf(removals.firstCurrent(1, end, query.first ?? 0)).flatMap(message),
    texts: (query.textKeys ?? []).flatMap((key) =>
      read(Source.textOf(key), () => requests.row(key)?.text),
    ),
    last: [...newestFirst, ...recalled].flatMap(message),
    place: query.importing === undefined ? null : placeOf(log, query.importing, end),
  });
  return Buffer.from(encoded.buffer, encoded.byteOffset, encoded.length);
}

/** Where an imported call fits. `answerSeq`: its answer's first message, or the end of the log. */
function placeOf({ rows, id, header }: CallLog, callId: string, answerSeq: number) {
  const costs = new CostRows(rows, id);
  const { from, end } = requestKeysOf(header);
  return {
    isKnown: costs.tokensOf(callId) !== undefined,
    base: (from < end ? previousRecorded(costs, costs.end) : null) ?? '',
    version: answerSeq > header.lastSeq ? 0 : versionOfSeq(rows, id, answerSeq) - 1,
    lastSeq: header.lastSeq,
  };
}
