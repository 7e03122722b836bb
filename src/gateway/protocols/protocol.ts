/**
 * The interface through which the steps of a call read and write a model API: its requests,
 * responses, events and errors. It is not the only place that knows an API. Code that compares or
 * cuts messages reads their parts, such as `item_reference`, and pass-on.ts reads `usage`.
 */
import type { JsonObject } from '../../base/json.ts';
import type { MessageList, RequestParts } from '../../ingest/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { WindowFormat, WindowParts } from '../../service/index.ts';
import type { SentMessage } from './spelling.ts';

export interface ServerEvent {
  readonly event?: string | undefined;
  readonly data: string;
}

/** An answer as it is stored: its messages, and all else of the response. */
export interface Answer {
  readonly messages: readonly ItemMessage[];
  readonly head: JsonObject;
  /** Members that repeat the request, such as its tools. They take the place of those in `head`. */
  readonly echo?: JsonObject;
  /** All choices, if there are several. `messages` has the first that is not empty. */
  readonly choices?: readonly ItemMessage[];
}

/** Follows the events of one stream. */
export interface Accumulator {
  /** Returns the chunk to show; null hides it. */
  add(chunk: JsonObject): JsonObject | null;
  /** The model has written something. */
  readonly hasOutput: boolean;
  /** The upstream has ended every choice. The program must not see that before the answer is stored. */
  readonly isComplete: boolean;
  /** Of an incomplete answer, only the words: half a call would spoil every later request. */
  response(isComplete: boolean): JsonObject;
}

/** The members by which a request names a conversation that the server keeps. */
export interface RequestState {
  /** The id of a response. */
  readonly previous: string | null;
  /** The id of a context. */
  readonly conversation: string | null;
  /** The server is to keep its turn. If it names no conversation, it then begins one. */
  readonly isKept: boolean;
}

export interface Window extends Pick<WindowParts, 'fields'> {
  readonly messages: MessageList;
}

/** A request's messages, parted by a cut. */
export interface Choice {
  readonly kept: MessageList;
  readonly dropped: MessageList;
}

/** The headers and the errors of a family of APIs. */
export interface Vendor {
  /** Headers of an answer that reach the program. */
  readonly answerHeaders: RegExp;
  modelOf(request: JsonObject): string;
  /** The error in a response or a chunk that came with status 200; null if there is none. */
  errorOf(response: JsonObject): JsonObject | null;
  /** The error that a response's reason to stop stands for if it has no output; null if none. */
  stopErrorOf(response: JsonObject): JsonObject | null;
  /** Whether a whole response has anything that the model wrote. */
  hasOutput(response: JsonObject): boolean;
}

export interface Protocol extends Vendor {
  readonly path: string;
  readonly format: WindowFormat;
  /** The member of a request that has the conversation. */
  readonly member: string;

  /** Each message is parsed when it is read. That, too, throws ApiError. */
  messagesOf(request: RequestParts): readonly SentMessage[];
  /** Throws ApiError. */
  stateOf(request: JsonObject): RequestState;
  userOf(request: JsonObject): string | null;
  isStreamed(request: JsonObject): boolean;
  /** The tokens that a request reserves for its answer, if it says so, and the size of its other input. */
  roomOf(request: JsonObject): {
    readonly answerTokens: number | null;
    readonly fixedChars: number;
  };
  /** The choices beside the model's name that may change its size; '' if there are none. */
  routeOf(request: JsonObject, headers: Readonly<Record<string, string>>): string;
  /** Whether the request asks the provider to shorten its history. */
  isEditedByProvider(request: JsonObject): boolean;

  /** The fewest tokens that any model counts when it reads the messages and the system prompt. */
  leastTokensOf(messages: MessageList, request?: JsonObject): number;

  /** Members that the upstream gets otherwise in a conversation; undefined removes one. */
  changesOf(request: JsonObject): JsonObject;
  /** Members that ask for the usage. Some servers refuse them. */
  usageRequestOf(request: JsonObject): JsonObject;
  /** The messages and the members that a window replaces. */
  withWindow(request: RequestParts, window: Window): RequestParts;
  /** As `withWindow`, but the messages are not stored, and follow the window. Needs `previous`. */
  afterWindow?(request: RequestParts, window: Window): RequestParts;
  /** Mends the messages that a cut has left of a request. Absent: they are valid as they are. */
  validCut?(choice: Choice, request: RequestParts): MessageList;
  /** Leaves only the newest `count` answers their thinking. Absent if thinking is not bound to the messages before it. */
  withFreshThinking?(messages: MessageList, count: number): MessageList;
  /** Whether the provider has paused the turn, and wants this response back as it is. */
  isPaused?(response: JsonObject): boolean;
  /** The token, in a response or a request, that continues a turn only with unchanged messages. */
  resumeTokenIn?(members: JsonObject): string | undefined;

  /** A response names its context from its first event on. */
  readonly namesContext: boolean;
  /** Members of the response that are the gateway's. `seq`: at or before its first message. */
  ownOf(request: JsonObject, place: { readonly context: string; readonly seq: number }): JsonObject;
  /** The response as the program gets it; absent if that is the upstream's. */
  withOwn?(response: JsonObject, own: JsonObject): JsonObject;
  accumulator(request: JsonObject, own: JsonObject): Accumulator;
  /** Whether a chunk before the first output is one that opens any answer. */
  isOpening(chunk: JsonObject): boolean;
  /** Whether this event is the last of its stream. */
  isLast(event: ServerEvent): boolean;
  errorEvent(error: { readonly code: string; readonly message: string }): ServerEvent;

  /** Null if it is no answer of this API. Never throws. */
  answerOf(response: JsonObject): Answer | null;
  responseOf(answer: Answer): JsonObject;
  /** A stream that has the response. */
  eventsOf(response: JsonObject, request: JsonObject): ServerEvent[];
}
