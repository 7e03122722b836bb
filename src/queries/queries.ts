/** Queries of the API and their answers. Bodies are JSON with stored bytes copied into it, and end with a line break. */
import type { SeqRanges } from '../base/seq-ranges.ts';
import type { ContextStatus, CostsQuery, ForkQuery, ProjectionQuery, ExplainQuery as ExplainedPage, RecallTurn, AuthoredCursor, Contributed, AuthoredQuery, Share } from '../contexts/index.ts';
import type { IdScope } from './id-scope.ts';
import type { MeaningFields, TurnMeaning } from './meaning.ts';
import type { CacheTtl, Provider } from '../providers/index.ts';
import type { ChangeTimes, ContextInfo, OpenDraft, WindowFields } from './values.ts';

export type Consistency = 'linearizable' | 'stale';
/** With `afterVersion`, any state of the context that has at least this version. */
export type Freshness = Consistency | { readonly afterVersion: number };

/** A read's answer. `appliedIndex` is set for stale reads (header X-Applied-Index). */
export interface ReadAnswer extends Pick<ReadResult, 'mayHaveAttachments'> {
  readonly body: Buffer;
  readonly appliedIndex: number | null;
}

export interface WindowSelection extends ProjectionQuery {
  /** Refuse with `conflict` unless the context is at this version. */
  readonly ifVersion: number | null;
  /** Null: the present version. */
  readonly atVersion: number | null;
  /** With atVersion: a later revision of the settings; absent: the one under which the version was made. */
  readonly revision?: number;
  /** Replaces the context's dialect. */
  readonly dialect?: string | undefined;
  readonly uiSteps?: boolean | undefined;
  /** Messages that were spelt for the format keep their spelling. */
  readonly asSpelt?: boolean;
  /** Set by the replica that reads, after an answer with `needs`. */
  readonly recalled?: Recalled;
  /** Absent: recall goes by words. Unless it is that of the window's turn, the caller gets an answer with `needs`. */
  readonly meaning?: TurnMeaning | 'wanted';
}

/** Asks for values in place of JSON. */
interface AsValue {
  readonly asValue?: boolean;
}

export interface WindowQuery extends WindowSelection, AsValue {
  /** Format of the messages; null: as stored. */
  readonly provider: Provider | null;
  /** Lifetime of the marks for the provider's prompt cache; absent: no marks. */
  readonly cacheTtl?: CacheTtl | undefined;
  /** Says whether one mark is due, and adds it to Anthropic's format unless `asSpelt`. */
  readonly autoCache?: boolean | undefined;
  /** Adds the seqs of the questions. */
  readonly turns?: boolean;
  /** As in MessagesQuery. */
  readonly asItems?: boolean;
  /** If-None-Match values as sent, or null. */
  readonly ifNoneMatch: string | null;
}

export interface ExplainQuery extends WindowSelection, ExplainedPage {
  /** Also lists the parts that this format leaves out. */
  readonly provider?: Provider | null;
}

export interface CompactionsQuery {
  readonly fromVersion: number;
  readonly limit: number;
}

export type WindowAnswer = ReadAnswer & ReadResult;

export interface TailQuery {
  /** Large texts keep their stand-ins, for Attachments.renderTail. They then do not count towards the size of the page. */
  readonly withStandIns?: boolean;
  /** Newest messages to skip. */
  readonly offset: number;
  readonly limit: number;
  /** Ignores later messages. */
  readonly toSeq?: number | null;
  /** Leaves out the older messages that exceed it, and then says `is_short`. The log's newest always fits. Nodes of 0.6.0 ignore it. */
  readonly bytesMax?: number;
}

export interface MessagesQuery {
  readonly fromSeq: number;
  /** null: to the end. */
  readonly toSeq: number | null;
  /** Only messages with a higher version; null: all. */
  readonly afterVersion: number | null;
  /** Removed messages too. */
  readonly all?: boolean;
  /** The messages of branches too. */
  readonly withBranches?: boolean | undefined;
  /** With `all`: of former contents only those that were replaced before this version. */
  readonly replacedBefore?: number;
  /** Parts as OpenAI items, whatever client wrote them. */
  readonly asItems?: boolean;
  readonly limit: number;
  /** Ends the page early. Nodes of 0.6.0 ignore it, and `only` too. */
  readonly bytesMax?: number;
  /** `system`: the page ends before another role. `removed`, with `all`: the newest removed messages that fit `bytesMax`. */
  readonly only?: 'system' | 'removed';
}

/** Milliseconds since the epoch; null: no bound. */
export interface TimeRange {
  readonly since: number | null;
  /** The first time outside the range. */
  readonly until: number | null;
}

export const LIST_ORDERS = ['id', 'created_at', 'updated_at', 'last_message_at'] as const;

/** Which contexts a listing has, and in which order. */
export interface ListSelection extends IdScope {
  readonly status: ContextStatus | null;
  /** Metadata terms (metadataTerm), all of which a context must have. */
  readonly terms: readonly string[];
  readonly order: (typeof LIST_ORDERS)[number];
  readonly descending: boolean;
}

export interface ListQuery extends ListSelection {
  readonly limit: number;
  /** A next_cursor as sent, or null for the first page. */
  readonly cursor: string | null;
  /** Show the newest message of each context. */
  readonly lastMessage: boolean;
  readonly preview?: boolean;
}

/** A range of messages, one JSON object a line. */
export interface MessageExport {
  readonly appliedIndex: number | null;
  /** Whole lines. Throws if the rest cannot be read: the HTTP answer must then not look complete. */
  readonly slices: AsyncIterable<Buffer>;
}

/** A read as it is sent to a node that hosts the context's group. */
export type ReadVerb =
  /** `withIncarnation`: adds that field to the JSON. `withTimes`: adds `times` to the value. `writer`: asks only for `hasWritten`. */
  | ({ readonly verb: 'get'; readonly withIncarnation?: boolean; readonly withTimes?: boolean; readonly writer?: string } & AsValue)
  /** Settings and their revision in the form of decodeSettings, for read-modify-write. */
  | { readonly verb: 'settings' }
  /** One current message, by seq or, if that is 0, by the client's id. */
  | { readonly verb: 'message'; readonly seq: number; readonly id: string }
  | ({ readonly verb: 'tail' } & TailQuery)
  | { readonly verb: 'messages'; readonly query: MessagesQuery }
  /** A slice of an export, in the form of decodeSlice. */
  | { readonly verb: 'slice'; readonly query: SliceQuery }
  /** Messages for the recall of a window, in the form of decodeLines. */
  | { readonly verb: 'lines'; readonly query: LinesQuery }
  | { readonly verb: 'window'; readonly query: WindowQuery }
  | { readonly verb: 'explain'; readonly query: ExplainQuery }
  | { readonly verb: 'compactions'; readonly query: CompactionsQuery }
  /** The next piece of a summary, as the JSON of a Piece. */
  | { readonly verb: 'piece'; readonly query: PieceQuery }
  /** The JSON of StoredSummaries. */
  | { readonly verb: 'summaries'; readonly query: SummariesQuery }
  | { readonly verb: 'costs'; readonly query: CostsQuery }
  /** A call with its request, by the id of its answer or its own. */
  | { readonly verb: 'call'; readonly id: string }
  | { readonly verb: 'calls'; readonly query: CallsQuery }
  /** The seq at which the answer with this id ends, in digits; 0 if there is none. */
  | { readonly verb: 'answer'; readonly id: string }
  /** What the record of a request may copy from, in the form of RECORD_SOURCES. */
  | { readonly verb: 'sources'; readonly query: SourcesQuery }
  /** A page of a person's messages, as the JSON of an AuthoredAnswer. */
  | { readonly verb: 'authored'; readonly query: AuthoredQuery }
  /** The next command of a fork. */
  | { readonly verb: 'copy'; readonly query: CopyQuery }
  | ({ readonly verb: 'drafts' } & AsValue)
  /** A piece of an attachment, in the form of decodePiece; empty if there is none. */
  | { readonly verb: 'attachment'; readonly sha: string; readonly piece: number }
  /** Which of these attachments the context has, in the form of decodeStoredAttachments. */
  | { readonly verb: 'stored_attachments'; readonly shas: readonly string[] };

export interface CallsQuery {
  /** Of the table `cost`. */
  readonly fromKey: number;
  readonly limit: number;
}

export interface SourcesQuery {
  /** Ignores later messages. */
  readonly toSeq: number;
  /** The numbers of current messages to read, from the start and from the end. */
  readonly first?: number;
  readonly last: number;
  /** Further messages, such as recalled ones. */
  readonly seqs?: readonly number[] | undefined;
  /** Rows of the table `request` whose texts are wanted. */
  readonly textKeys?: readonly number[];
  /** Bounds the size of all sources. */
  readonly bytesMax?: number;
  /** The id of a call that is about to be imported. */
  readonly importing?: string;
}

export interface AuthoredAnswer {
  readonly share: Share;
  readonly version: number;
  /** As in AuthoredPage, if the share is `part` or may be. */
  readonly seqs: SeqRanges;
  readonly unsure?: SeqRanges;
  readonly erased?: SeqRanges;
  readonly contributed?: readonly Contributed[];
  /** Messages that stay may have her words. */
  readonly hasLeftovers?: boolean;
  /** She has only spoken first, and the share `whole` is wrong. */
  readonly hasPosts?: boolean;
  /** Others' messages in a context that is hers by a `user_id` from before authors. */
  readonly others?: SeqRanges;
  readonly next: AuthoredCursor | null;
}

/** As ForkQuery; the metadata are JSON text. */
export type CopyQuery = Omit<ForkQuery, 'metadata'> & { readonly metadata: string | null };

export interface SliceQuery extends Omit<MessagesQuery, 'limit'> {
  /** Last seq of the whole export, once known. */
  readonly lastSeq: number | null;
  /** The messages may be read again soon, unlike those of an export. */
  readonly isCached?: boolean;
  /** Messages that lack one of these phrases may be left out. */
  readonly phrases?: readonly string[] | undefined;
}

export interface ReadResult {
  readonly body: Buffer;
  /** Window reads: the strong ETag; otherwise ''. */
  readonly etag: string;
  /** Window reads: the client has this version; the body is empty. */
  readonly notModified: boolean;
  /** The body may refer to attachments. */
  readonly mayHaveAttachments?: boolean;
  /** Slices with `phrases`: bytes of the lines that were left out. */
  readonly skippedBytes?: number;
  /** Window reads: the context has not recorded the lifetime of these cache marks. */
  readonly hasNewMarks?: boolean;
  /** Reads of a window and its explanation: the body is empty, and the read must be repeated with these passages. */
  readonly needs?: RecallNeed;
  /** Reads of a context: the version of its last erasure, if that is complete here, but maybe not in its copies. */
  readonly familyErasure?: number;
  /** With asValue, in place of the body. */
  readonly info?: ContextInfo;
  readonly times?: ChangeTimes;
  readonly hasWritten?: boolean;
  readonly drafts?: readonly OpenDraft[];
  /** Window reads with asValue: the body then has only the messages and the system prompt. */
  readonly fields?: WindowFields | undefined;
}

export interface SummariesQuery {
  /** Looks up the source of a summary of the log, which may need archived messages. */
  readonly readsReceipts: boolean;
  /** Asks for the goal of this request's summary. Both are of the context with its question. */
  readonly request?: { readonly version: number; readonly lastSeq: number };
}

export interface PieceQuery {
  /** Counted tokens of the new messages; null: what the budget leaves beside the text so far. */
  readonly tokens: number | null;
  readonly keepRatio: number;
  /** Replaces files by notes. */
  readonly shorten: boolean;
}

export interface RecallNeed extends Pick<RecallTurn, 'seq' | 'shown' | 'tokens'> {
  /** Equal keys have equal passages. */
  readonly key: string;
  /** Changes whenever a message that is stored already does. */
  readonly state: string;
  readonly question: string;
  /** As an embedding model gets it. */
  readonly shortQuestion: string;
  /** Differs between the contexts that have had this id. */
  readonly life: string;
  /** Null unless messages have changed since the version of the read. */
  readonly atVersion: number | null;
}

export interface Passages {
  /** '' if nothing matches. */
  readonly text: string;
  readonly tokens: number;
  /** Of the messages that it quotes, ascending. */
  readonly seqs: readonly number[];
  /** All earlier messages were searched. */
  readonly isComplete: boolean;
  readonly meaning?: MeaningFields | undefined;
}

export interface Recalled extends Passages {
  readonly key: string;
}

export interface LinesQuery {
  readonly fromSeq: number;
  readonly toSeq: number;
  readonly atVersion: number | null;
}
