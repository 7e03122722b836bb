/** An answer of the scripted model, before and after its encoding for an API. */
export type Api = 'chat' | 'responses' | 'messages';
export type Fields = Readonly<Record<string, unknown>>;

export interface Tokens {
  /** With the tokens that were read from the cache or written to it. */
  readonly input_tokens: number;
  readonly cached_tokens?: number | undefined;
  readonly cache_write_tokens?: number | undefined;
  readonly output_tokens?: number | undefined;
  readonly reasoning_tokens?: number;
}

export interface ToolCall {
  readonly name: string;
  readonly namespace?: string;
  readonly arguments: object;
}

/** A text, or the call of a tool. */
export type Answer = string | ToolCall;

/** Everything around the content of an answer. */
export interface Envelope {
  /** Gets a prefix for the answer, and another for each of its parts. */
  readonly id: string;
  readonly model?: string | undefined;
  /** Without them, the answer has no usage. */
  readonly tokens?: Tokens | undefined;
  /** Further fields of the usage, such as a provider's charge. */
  readonly usage?: object;
  /** Further fields of the answer, such as `service_tier`. */
  readonly fields?: object;
  /** A stream sends each text in two deltas, cut at this index. */
  readonly splitAt?: number;
}

/** A string is sent as it is. */
export type StreamEvent = object | string;

/** An answer as one body, and as a stream. */
export interface Wire<Event = StreamEvent> {
  readonly body: Fields;
  readonly events: readonly Event[];
}

export const CREATED = 1_767_225_600;

export function piecesOf(text: string, splitAt: number | undefined): string[] {
  return splitAt === undefined ? [text] : [text.slice(0, splitAt), text.slice(splitAt)];
}
