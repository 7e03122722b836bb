/** Reads over the rows of one replica: settings and pages of messages. Windows are in windows.ts. */
import { TieredRows, type ArchiveSource } from '../../archiver/index.ts';
import { countOf, firstOf, holds, lastOf, minus, union, within, type SeqRanges } from '../base/seq-ranges.ts';
import { authoredAnswer } from './share-of-person.ts';
import { currentMessage, decodeConfig, editAt, encodeConfig, formerMessages, hadVersion, hasWritten, readAuthor, incarnationOf, isCold, lastMessageAt, membershipOf, versionOfSeq, isTrimmed, LargeTexts, needsCompaction, Removals, seqOfId, SERVED_FORMAT_MIN, copyCommand, encodeCommand, encodePiece, encodeStoredAttachments, isReadable, pieceKey, readAttachment, storedAttachments, type ContextConfig, type ContextHeader, type MessageRow, type Rows, type ForkSource } from '../contexts/index.ts';
import { firstWhere } from '../base/binary-search.ts';
import { idTextOf, type MessageName } from '../ingest/index.ts';
import { ApiError } from '../base/errors.ts';
import { prefilterOf, signOf } from '../messages/phrases.ts';
import { forkTagger } from '../providers/index.ts';
import { BOUNDED_PAGE_BYTES, newestWithin, systemCount } from './bounded-pages.ts';
import { answerSeq, callAnswer, callsAnswer } from './call-records.ts';
import { sourcesAnswer } from './record-sources.ts';
import { costsAnswer } from './costs.ts';
import { openDrafts, renderDrafts } from './open-drafts.ts';
import { contextInfo, joined, messageRow, renderContext, renderedBytes, renderMessage, storedRow, withItems, withField, type ChangeTimes, type CopyQuery, type MessagesQuery, type ReadResult, type ReadVerb, type SliceQuery, type TailQuery, contextAbsent, messageNotFound, replyError } from '../queries/index.ts';
import type { RenderCache } from './render-cache.ts';
import { withPendingErasures } from './pending-erasures.ts';
import { linesAnswer } from './recall-need.ts';
import { summariesAnswer } from './stored-summaries.ts';
import { pieceAnswer } from './summary-piece.ts';
import { compactionsAnswer, explainAnswer, hasNewMarks, NO_ANSWER, windowAnswer } from './windows.ts';

/** A page ends before its messages exceed this. */
const PAGE_BYTES_MAX = 32 * 1024 * 1024;
/** Bounds of a slice, which is read in one turn of the event loop. */
const SLICE_BYTES_MAX = 256 * 1024;
export const SLICE_MESSAGES_MAX = 256;
/** Text of a slice that is folded here. That costs less than a task for the search thread, which gets the rest. */
const FOLDED_BYTES_MAX = 16 * 1024;

interface ReadSources {
  /** Messages fetched from the archive for this read. */
  readonly fetched: ArchiveSource;
  readonly cache: RenderCache;
}

/** Throws ApiError, and ArchiveMiss if `fetched` lacks a message. */
export function read(rows: Rows, id: string, verb: ReadVerb, sources: ReadSources): ReadResult {
  const config = rows.config(id);
  const header = rows.header(id);
  if (header === undefined || config === undefined) throw contextAbsent(id, header);
  const result = readVerb(withPendingErasures(rows, id), id, verb, { config, header, ...sources });
  return header.mayHaveAttachments ? { ...result, mayHaveAttachments: true } : result;
}

function readVerb(rows: Rows, id: string, verb: ReadVerb, { config, header, fetched, cache }: ReadSources & Pick<ForkSource, 'config' | 'header'>): ReadResult {
  const log: Log = { rows, id, header, fetched, cache, removals: new Removals(rows, id), texts: new LargeTexts(rows, id) };
  switch (verb.verb) {
    case 'message':
      return plain(one(log, verb));
    case 'get':
      if (verb.writer !== undefined) return { ...NO_ANSWER, hasWritten: hasWritten(readAuthor(rows, id, verb.writer)) };
      if (verb.asValue === true) return { ...NO_ANSWER, info: contextInfo(id, config, header), ...(verb.withTimes === true && { times: changeTimes(log) }) };
      return { ...plain(contextJson(log, config, verb)), ...(mayAwaitFamily(log, config) && { familyErasure: header.erasedVersion }) };
    case 'settings':
      return plain(encodeSettings(config, header.configRevision));
    case 'tail':
      return plain(tail(log, verb));
    case 'messages':
      return plain(messages(log, verb.query));
    case 'slice':
      return isCachedBlock(verb.query, header) ? cachedSlice(log, verb.query) : slice(log, verb.query);
    case 'lines':
      return plain(linesAnswer(new TieredRows(rows, fetched), id, verb.query));
    case 'window': {
      const answer = windowAnswer(new TieredRows(rows, fetched), id, header, verb.query, cache);
      return hasNewMarks(header, verb.query) ? { ...answer, hasNewMarks: true } : answer;
    }
    case 'explain':
      return explainAnswer(new TieredRows(rows, fetched), id, header, verb.query);
    case 'compactions':
      return plain(compactionsAnswer(rows, id, verb.query));
    case 'piece':
      return plain(pieceAnswer({ rows: new TieredRows(rows, fetched), context: id, header, config }, verb.query));
    case 'summaries':
      return plain(summariesAnswer({ rows: new TieredRows(rows, fetched), context: id, header, config }, verb.query));
    case 'costs':
      return plain(costsAnswer(rows, id, verb.query));
    case 'call':
      return plain(callAnswer({ rows: new TieredRows(rows, fetched), id, header }, verb.id));
    case 'calls':
      return plain(callsAnswer({ rows: new TieredRows(rows, fetched), id, header }, verb.query));
    case 'answer':
      return plain(Buffer.from(String(answerSeq({ rows: new TieredRows(rows, fetched), id, header }, verb.id))));
    case 'sources':
      return plain(sourcesAnswer({ rows: new TieredRows(rows, fetched), id, header }, verb.query));
    case 'authored':
      return plain(Buffer.from(JSON.stringify(authoredAnswer({ rows: new TieredRows(rows, fetched), id, header, config }, verb.query))));
    case 'copy':
      return plain(copyAnswer({ rows: new TieredRows(rows, fetched), id, header, config }, verb.query));
    case 'drafts':
      return verb.asValue === true ? { ...NO_ANSWER, drafts: openDrafts(rows, id) } : plain(renderDrafts(rows, id));
    case 'attachment':
      return plain(attachmentPiece(rows, id, verb));
    case 'stored_attachments':
      return plain(Buffer.from(encodeStoredAttachments(storedAttachments(rows, id, verb.shas))));
  }
}

function contextJson({ id, header }: Log, config: ContextConfig, { withIncarnation }: Extract<ReadVerb, { verb: 'get' }>): Buffer {
  const json = renderContext(id, config, header, needsCompaction(config, header.window.tokens, header));
  return Buffer.concat([withIncarnation === true ? withField(json, 'incarnation', `${incarnationOf(header)}`) : json, LINE_END]);
}

function mayAwaitFamily({ id, header }: Log, config: ContextConfig): boolean {
  return header.erasedVersion > 0 && !header.erasing && membershipOf(id, header, config)?.ownerHash !== undefined;
}

function changeTimes({ rows, id, header }: Log): ChangeTimes {
  const appendedAt = lastMessageAt(header);
  if (header.erasedVersion === 0 || isCold(header)) return { erasedAt: 0, appendedAt };
  // The erasure of a message that was removed before makes no version, and so has no time.
  return { erasedAt: editAt(rows, id, header.erasedVersion)?.stampMs ?? 0, appendedAt };
}

function encodeSettings(config: ContextConfig, revision: number): Buffer {
  const head = Buffer.alloc(8);
  head.writeDoubleBE(revision);
  return Buffer.concat([head, encodeConfig(config)]);
}

export function decodeSettings(body: Buffer): { config: ContextConfig; revision: number } {
  const config = decodeConfig(body.subarray(8));
  if (config === null) throw new Error('settings do not decode');
  return { config, revision: body.readDoubleBE(0) };
}

function plain(body: Buffer): ReadResult {
  return { body, etag: '', notModified: false };
}

interface Log extends ReadSources {
  readonly rows: Rows;
  readonly id: string;
  readonly header: ContextHeader;
  readonly removals: Removals;
  readonly texts: LargeTexts;
}

interface Page {
  readonly page: Uint8Array[];
  /** Messages, without their former contents. */
  readonly count: number;
  /** Set if the page has one message and lacks those of its contents that were replaced before this version. */
  readonly nextReplacedBefore?: number;
  /** Bytes of the messages that are in `count`, but that `mayMatch` has left out. */
  readonly skippedBytes?: number;
}

interface PageOptions {
  readonly bytesMax?: number;
  /** With former contents. */
  readonly isAll?: boolean;
  readonly replacedBefore?: number;
  readonly withStandIns?: boolean;
  /** A message that fails this test need not be rendered. It still counts towards `bytesMax`. */
  readonly mayMatch?: ((row: MessageRow) => boolean) | undefined;
}

/** JSON of the messages in `ranges`, as many as `bytesMax` allows and at least one. Throws ArchiveMiss. */
function rendered(log: Log, ranges: SeqRanges, { bytesMax = PAGE_BYTES_MAX, isAll = false, replacedBefore = Infinity, withStandIns = false, mayMatch }: PageOptions = {}): Page {
  const { rows, id, header, fetched } = log;
  const tiered = new TieredRows(rows, fetched);
  const page: Uint8Array[] = [];
  let count = 0;
  let bytes = 0;
  let skippedBytes = 0;
  for (let i = 0; i < ranges.length; i += 2) {
    const end = ranges[i + 1] ?? 0;
    for (let seq = ranges[i] ?? 0; seq < end; seq++) {
      const archived = isTrimmed(header, seq) ? tiered.archived(id, seq, { to: Math.min(end - 1, header.trimmedSeq), bytesMax: bytesMax - bytes }) : undefined;
      if (archived === null) return { page, count, skippedBytes };
      const isBranch = header.branches !== undefined && holds(header.branches, seq);
      let stored = archived?.body;
      if (stored === undefined) {
        const row = messageRow(storedRow(rows, id, 'message', seq));
        if (!isBranch && mayMatch?.(row) === false) {
          const length = renderedBytes(seq, row);
          bytes += length;
          if (bytes > bytesMax && count > 0) return { page, count, skippedBytes };
          skippedBytes += length;
          count++;
          continue;
        }
        stored = renderMessage(seq, row);
      }
      const whole = withStandIns ? stored : log.texts.inline(stored);
      const message = isBranch ? withField(whole, 'branch', 'true') : whole;
      const shown: Page = isAll ? pastAndPresent({ ...log, rows: tiered }, seq, { message, replacedBefore, bytesMax: bytesMax - bytes }) : { page: [message], count: 1 };
      if (shown.nextReplacedBefore !== undefined) return count === 0 ? shown : { page, count };
      for (const { length } of shown.page) bytes += length;
      if (bytes > bytesMax && count > 0) return { page, count, skippedBytes };
      for (const content of shown.page) page.push(content);
      count++;
    }
  }
  return { page, count, skippedBytes };
}

interface PastInput {
  /** JSON of the newest content. */
  readonly message: Uint8Array;
  readonly replacedBefore: number;
  readonly bytesMax: number;
}

/** A message after its newest former contents, as many as fit and at least one; those that are not current say since when. Throws ArchiveMiss. */
function pastAndPresent({ rows, id, removals, texts }: Log, seq: number, { message, replacedBefore, bytesMax }: PastInput): Page {
  const removedAt = removals.versionOf(seq);
  const present = removedAt === 0 ? message : withField(message, 'replaced_at_version', `${removedAt}`);
  const contents = [present];
  let bytes = present.length;
  for (const { row, replacedAt } of formerMessages(rows, id, seq, replacedBefore)) {
    const content = withField(texts.inline(renderMessage(seq, row)), 'replaced_at_version', `${replacedAt}`);
    bytes += content.length;
    if (bytes > bytesMax && contents.length > 1) return { page: contents.reverse(), count: 1, nextReplacedBefore: replacedAt + 1 };
    contents.push(content);
  }
  return { page: contents.reverse(), count: 1 };
}

/** Throws ArchiveMiss. */
function one({ rows, id, header, fetched, texts }: Log, message: MessageName): Buffer {
  const tiered = new TieredRows(rows, fetched);
  const seq = message.seq === 0 ? seqOfId(tiered, id, idTextOf(message)) : message.seq;
  const found = currentMessage(tiered, id, seq);
  if (found === null) throw messageNotFound(header.lastSeq);
  return Buffer.concat([texts.inline(renderMessage(seq, found.row)), LINE_END]);
}

function tail(log: Log, { offset, limit, toSeq = null, withStandIns = false, bytesMax }: TailQuery): Buffer {
  const newest = log.removals.lastCurrent(Math.min(toSeq ?? Infinity, log.header.lastSeq) + 1, offset + limit);
  const ranges = countOf(newest) <= offset ? [] : within(newest, 1, lastOf(newest, offset));
  const [from = 0, end = 0] = ranges;
  // Trimmed messages are read from the archive, even if they are cached.
  const cached = ranges.length === 2 && from > log.header.trimmedSeq ? log.cache.messages(log.rows, log.id, log.header, { from, to: end - 1, bytesMax }) : null;
  const isUsable = cached !== null && cached.length <= (bytesMax ?? cached.length) && (withStandIns || log.texts.find(cached).length === 0);
  if (isUsable) return Buffer.concat([MESSAGES, cached, Buffer.from(']}\n')]);
  const hot = within(ranges, log.header.trimmedSeq + 1, log.header.lastSeq + 1);
  if (bytesMax !== undefined && hot.length > 0) {
    const fitting = newestWithin(log, hot, { bytesMax, needsOne: toSeq === null || toSeq >= log.header.lastSeq });
    return Buffer.concat([MESSAGES, ...joined(fitting.map(({ json }) => json)), Buffer.from(`],"is_short":${fitting.length < countOf(ranges)}}\n`)]);
  }
  const { page, count } = rendered(log, ranges, { withStandIns, bytesMax: pageBytes(bytesMax) });
  // Clients add the limit to the offset, so after a short page they would skip messages.
  if (count < countOf(ranges)) {
    throw new ApiError('payload_too_large', `${limit} messages from offset ${offset} are more than ${PAGE_BYTES_MAX} bytes. Ask for a smaller limit.`);
  }
  return Buffer.concat([MESSAGES, ...joined(page), Buffer.from(']}\n')]);
}

function pageBytes(bytesMax: number | undefined): number {
  return bytesMax === undefined ? PAGE_BYTES_MAX : Math.min(bytesMax, BOUNDED_PAGE_BYTES);
}

/** The newest removed messages of `range` that fit, without their former contents. Throws ArchiveMiss. */
function removedPage(log: Log, [first, end]: readonly [number, number], bytesMax: number): Buffer {
  const { header, removals } = log;
  const removed = minus(first < end ? [first, end] : [], removals.current(first, end));
  const hot = within(removed, header.trimmedSeq + 1, end);
  const newer = newestWithin(log, hot, { bytesMax }).map(({ seq, json }) => withField(json, 'replaced_at_version', `${removals.versionOf(seq)}`));
  const left = newer.reduce((bytes, { length }) => bytes - length, bytesMax);
  const older = newer.length < countOf(hot) ? [] : rendered(log, minus(removed, hot), { bytesMax: left, isAll: true, replacedBefore: 0 }).page;
  return Buffer.concat([MESSAGES, ...joined([...older, ...newer]), Buffer.from('],"next_seq":null}\n')]);
}

function messages(log: Log, query: MessagesQuery): Buffer {
  const { header } = log;
  const isAll = query.all === true;
  const first = Math.max(1, query.afterVersion === null ? query.fromSeq : Math.max(query.fromSeq, firstSeqAfter(log, query.afterVersion)));
  const end = Math.min(query.toSeq ?? header.lastSeq, header.lastSeq) + 1;
  const bytesMax = pageBytes(query.bytesMax);
  if (query.only === 'removed') return removedPage(log, [first, end], bytesMax);
  const more = isAll ? firstOf(first < end ? [first, end] : [], query.limit + 1) : firstShown(log, { ...query, first, end }, query.limit + 1);
  const limit = query.only === 'system' ? Math.min(query.limit, systemCount(log, more)) : query.limit;
  const { page, count, nextReplacedBefore } = rendered(log, firstOf(more, limit), { isAll, bytesMax, replacedBefore: query.replacedBefore ?? Infinity });
  const older = nextReplacedBefore === undefined ? '' : `,"next_replaced_before":${nextReplacedBefore}`;
  const next = firstOf(more, count + 1).at(-1) ?? 0;
  const body = Buffer.concat([MESSAGES, ...joined(page), Buffer.from(`],"version":${header.version},"next_seq":${count > 0 && count < countOf(more) ? next - 1 : 'null'}${older}}\n`)]);
  return query.asItems === true ? withItems(body) : body;
}

interface Selection extends Pick<MessagesQuery, 'withBranches'> {
  readonly first: number;
  readonly end: number;
}

/** The first `count` messages from `first` up to, not including, `end`. */
function firstShown({ header, removals }: Log, { first, end, withBranches }: Selection, count: number): SeqRanges {
  const current = removals.firstCurrent(first, end, count);
  if (withBranches !== true || header.branches === undefined) return current;
  return firstOf(union(current, within(header.branches, first, end)), count);
}

const MESSAGES = Buffer.from('{"messages":[');
function attachmentPiece(rows: Rows, id: string, { sha, piece }: Extract<ReadVerb, { verb: 'attachment' }>): Buffer {
  const attachment = readAttachment(rows, id, sha);
  if (!isReadable(attachment)) return Buffer.alloc(0);
  const content = rows.get('attachmentPiece', id, pieceKey(sha, piece));
  return content === undefined ? Buffer.alloc(0) : Buffer.from(encodePiece({ bytes: attachment.bytes, content }));
}

/** The next command of a fork. Throws ArchiveMiss, and ApiError message_not_found. */
function copyAnswer(source: ForkSource, { metadata, ...query }: CopyQuery): Buffer {
  const command = copyCommand(source, { ...query, metadata: metadata === null ? null : Buffer.from(metadata) }, forkTagger(query.to));
  if ('ok' in command) throw replyError(source.id, command);
  // The asking node may be of the previous release.
  return Buffer.from(encodeCommand(command, SERVED_FORMAT_MIN));
}

/** Whether a slice goes through the cache of blocks. A block has fixed seqs, so appends do not change it. */
export function isCachedBlock({ isCached, fromSeq, toSeq, lastSeq, afterVersion, phrases }: SliceQuery, header: ContextHeader): boolean {
  if (isCached !== true || lastSeq !== null || afterVersion !== null || phrases !== undefined) return false;
  if ((fromSeq - 1) % SLICE_MESSAGES_MAX !== 0 || toSeq !== fromSeq + SLICE_MESSAGES_MAX - 1) return false;
  // Trimmed messages are read from the archive, and the cache has only current ones.
  return fromSeq > header.trimmedSeq && toSeq <= header.lastSeq && within(header.branches ?? [], fromSeq, toSeq + 1).length === 0;
}

function cachedSlice(log: Log, query: SliceQuery): ReadResult {
  const { id, cache, texts } = log;
  const cached = cache.block(id, query.fromSeq);
  if (cached !== undefined) return plain(cached);
  const result = slice(log, { ...query, isCached: false });
  // A scan discards a slice that ends early. Large texts are never cached.
  if (decodeSlice(result.body).nextSeq === null && texts.bytesRead === 0) cache.keepBlock(id, query.fromSeq, result.body);
  return result;
}

/** f64 last seq of the export, f64 next seq (0: none), then one message a line. */
function slice(log: Log, query: SliceQuery): ReadResult {
  const { header } = log;
  const last = query.lastSeq ?? Math.min(query.toSeq ?? header.lastSeq, header.lastSeq);
  if (last > header.lastSeq) throw new ApiError('raft_unavailable', `This replica has messages up to ${header.lastSeq}, not yet ${last}. Retry.`);
  const first = Math.max(query.fromSeq, query.afterVersion === null ? 1 : firstSeqAfter(log, query.afterVersion));
  const more = firstShown(log, { ...query, first, end: last + 1 }, SLICE_MESSAGES_MAX + 1);
  // The cache has only current messages.
  const isCached = query.isCached === true && within(header.branches ?? [], first, last + 1).length === 0;
  const ranges = firstOf(more, SLICE_MESSAGES_MAX);
  const { page, count, skippedBytes = 0 } = query.phrases === undefined ? slicePage(log, ranges, isCached) : rendered(log, ranges, { bytesMax: SLICE_BYTES_MAX, mayMatch: rowTestOf(query.phrases) });
  const head = Buffer.alloc(16);
  head.writeDoubleBE(last);
  head.writeDoubleBE(count > 0 && count < countOf(more) ? (firstOf(more, count + 1).at(-1) ?? 0) - 1 : 0, 8);
  const result = plain(asLines(head, page));
  // Each skipped message would have had a line break.
  return count === page.length ? result : { ...result, skippedBytes: skippedBytes + count - page.length };
}

/** False only for a row that lacks one of the phrases. A long row is left to the search thread. Any stand-in of a large text passes, by its `\u`. */
function rowTestOf(phrases: readonly string[]): (row: MessageRow) => boolean {
  const sign = signOf(phrases);
  const prefilter = prefilterOf(phrases);
  let foldedBytes = 0;
  return ({ bytes, partsStart, metadataEnd }) => {
    if (bytes.length > SLICE_BYTES_MAX) return true;
    const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    sign.lastIndex = 0;
    if (!sign.test(buffer.toString('latin1', partsStart, metadataEnd))) return false;
    foldedBytes += metadataEnd - partsStart;
    return foldedBytes > FOLDED_BYTES_MAX || prefilter(buffer.toString('utf8', partsStart, metadataEnd));
  };
}

/** `isCached`: a page that reaches the newest message goes through the cache of `tail`. Throws ArchiveMiss. */
function slicePage(log: Log, ranges: SeqRanges, isCached: boolean): Page {
  const { id, header, cache, texts } = log;
  const [from = 0, end = 0] = ranges;
  const isNewest = isCached && ranges.length === 2 && from > header.trimmedSeq && end > header.lastSeq;
  const cached = isNewest ? cache.cachedMessages(id, from, end - 1) : null;
  const bytes = (page: readonly Uint8Array[]): number => page.reduce((sum, { length }) => sum + length, 0);
  if (cached !== null && bytes(cached) <= SLICE_BYTES_MAX && cached.every((message) => texts.find(message).length === 0)) return { page: cached, count: cached.length };
  const read = rendered(log, ranges, { bytesMax: SLICE_BYTES_MAX });
  // The cache has the stand-ins of large texts.
  if (isNewest && read.count === end - from && texts.bytesRead === 0 && bytes(read.page) <= SLICE_BYTES_MAX) cache.keepMessages(id, from, read.page);
  return read;
}

const LINE_END = Buffer.from('\n');

/** Replaces the line breaks of the messages by spaces. JSON strings contain none, so they only stand between tokens. */
function asLines(head: Buffer, messages: readonly Uint8Array[]): Buffer {
  const body = Buffer.alloc(messages.reduce((sum, { length }) => sum + length + 1, head.length));
  const ends: number[] = [];
  body.set(head);
  let at = head.length;
  for (const message of messages) {
    body.set(message, at);
    at += message.length;
    ends.push(at++);
  }
  for (const byte of [0x0a, 0x0d]) {
    for (let i = body.indexOf(byte, head.length); i !== -1; i = body.indexOf(byte, i)) body[i] = 0x20;
  }
  for (const end of ends) body[end] = 0x0a;
  return body;
}

export function decodeSlice(body: Buffer): { lastSeq: number; nextSeq: number | null; lines: Buffer } {
  const next = body.readDoubleBE(8);
  return { lastSeq: body.readDoubleBE(0), nextSeq: next === 0 ? null : next, lines: body.subarray(16) };
}

/** Smallest seq of a message with a higher version, by binary search: versions ascend with seqs. Throws ArchiveMiss. */
function firstSeqAfter({ rows, id, header, fetched }: Log, version: number): number {
  if (version > header.version ? version < (header.skipTo ?? 0) : !hadVersion(rows, id, version)) {
    throw new ApiError('conflict', `after_version is ${version}, which this context lost when it was restored from a backup or salvaged. Read its messages from the beginning.`, { expected: version, found: header.version });
  }
  if (version >= header.version) return header.lastSeq + 1;
  // The archive cannot search a log with holes.
  if (header.lost !== undefined) return firstWhere(1, header.lastSeq + 1, (seq) => versionOfSeq(rows, id, seq) > version);
  const hot = header.trimmedSeq + 1;
  const hotVersion = hot > header.lastSeq ? header.version + 1 : messageRow(storedRow(rows, id, 'message', hot)).version;
  if (hot > 1 && version < hotVersion - 1) {
    const seq = fetched.seqAfter(version, header.trimmedSeq);
    if (seq < hot) return seq;
  }
  return firstWhere(hot, header.lastSeq + 1, (seq) => messageRow(storedRow(rows, id, 'message', seq)).version > version);
}
