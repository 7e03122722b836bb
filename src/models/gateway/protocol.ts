/** The differences between Chat Completions and the Responses API, as the gateway needs them. */
import type { JsonObject } from '../../base/json.ts';
import type { ItemMessage } from '../../providers/index.ts';

export interface ServerEvent {
  readonly event?: string | undefined;
  readonly data: string;
}

/** An answer as it is stored: its messages, and all else of the response. */
export interface Answer {
  readonly messages: readonly ItemMessage[];
  readonly head: JsonObject;
}

/** Follows the events of one stream. */
export interface Accumulator {
  /** Returns the chunk to show; null hides it. */
  add(chunk: JsonObject): JsonObject | null;
  /** The upstream has ended its answer. The program must not see that before the answer is stored. */
  readonly isComplete: boolean;
  /** Of an incomplete answer, only the texts: half a call would spoil every later request. */
  response(isComplete: boolean): JsonObject;
}

export interface Protocol {
  readonly path: string;
  readonly format: 'openai' | 'openai-responses';
  /** The member of a request, and of a window, that has the conversation. */
  readonly member: 'messages' | 'input';
  /** Throws ApiError invalid_request. */
  messagesOf(request: JsonObject): ItemMessage[];
  /** Members that the upstream gets otherwise; undefined removes one. */
  changesOf(request: JsonObject): JsonObject;
  /** `own`: members of the response that are the gateway's. */
  accumulator(request: JsonObject, own: JsonObject): Accumulator;
  /** The response as the program gets it, if that differs from the upstream's. */
  withOwn?(response: JsonObject, own: JsonObject): JsonObject;
  /** Null if it is no response of this API. */
  answerOf(response: JsonObject): Answer | null;
  responseOf(answer: Answer): JsonObject;
  /** A stream that has the response. */
  eventsOf(response: JsonObject, request: JsonObject): ServerEvent[];
  errorEvent(error: { readonly code: string; readonly message: string }): ServerEvent;
}
