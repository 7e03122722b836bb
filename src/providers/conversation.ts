/**
 * Conversation without a provider's format: turns of the system, the user and the assistant, in which every call has its
 * results. turns.ts builds it from stored messages, and each provider's file renders it. Each item keeps its stored part, which
 * a format returns instead of a translation if it has the provider's own layout.
 */

import { NOTES } from '../messages/notes.ts';
import type { MessageRow } from '../contexts/index.ts';
import type { Dialect } from '../messages/dialects.ts';
import type { FileLimits } from './file-limits.ts';
import type { JsonObject, StoredPart } from './json.ts';
import type { SpeltMessage } from './spelling/outline.ts';
import type { MessagePart } from './stored-parts.ts';

/** Never blank. */
interface TextContent {
  readonly type: 'text';
  readonly text: string;
  /** `providerOptions` of the AI SDK as JSON text; '' for none. */
  readonly options: string;
  /** Null for text of the server's own. */
  readonly part: StoredPart | null;
  /** It stands for a file that is above the limits of a request. */
  readonly isChanged?: true;
  /** It is the JSON of an unknown part of this format, and goes as that part. */
  readonly isPart?: true;
  /** It stands for a later result of a background call. A format that has such results sends the result. */
  readonly later?: LaterResult;
}

/** `call` has only this result. `after`: the call was asynchronous, or its first result said that it is running (Claude) or continues (Gemini). */
export interface LaterResult {
  readonly call: Call;
  readonly after: 'async' | 'running' | 'continued';
}

/** An image, a document or a recording. One of `data`, `url` and `fileIds` is not empty. */
export interface MediaContent {
  readonly type: 'media';
  readonly kind: 'image' | 'file' | 'audio';
  /** Base64 without a `data:` prefix. */
  readonly data: string;
  /** http or https. */
  readonly url: string;
  /** Ids of an uploaded file, by the provider that stores it. */
  readonly fileIds: Readonly<Record<string, string>>;
  /** '' if unknown. */
  readonly mediaType: string;
  readonly name: string;
  /** OpenAI's `detail` of an image: `low`, `high`, `original`, or ''. */
  readonly detail: string;
  /** As in TextContent. */
  readonly options: string;
  readonly part: StoredPart;
  /** Its stored type was wrong. */
  readonly isChanged?: true;
}

export interface ReasoningContent {
  readonly type: 'reasoning';
  readonly text: string;
  /** Anthropic's signature over `text`; '' for none. */
  readonly signature: string;
  /** Anthropic's redacted thinking, in place of text; '' for none. */
  readonly redacted: string;
  /** OpenAI's encrypted reasoning; '' for none. */
  readonly encrypted: string;
  /** As in TextContent. */
  readonly options: string;
  readonly part: StoredPart;
  /** It is signed, and something before it has changed since. */
  isOutdated: boolean;
  /** The decision of a dialect, in place of the format's. */
  readonly isAccepted?: boolean;
}

/** A part that only its own provider understands. */
export interface VerbatimContent {
  readonly type: 'verbatim';
  readonly part: MessagePart;
}

/** The stored part that an item of an answer comes from. */
export interface Origin {
  /** 0 in a replacement. */
  readonly seq: number;
  readonly index: number;
  readonly kind: string;
  /** Counts the parts of the window. */
  readonly number: number;
  /** Parts of one run follow each other as they were stored. */
  readonly run: number;
  /** Reasoning of OpenAI that the part followed may be missing. */
  readonly isDetached: boolean;
}

export type Answered<Item> = Item & { readonly origin: Origin };

export type Content = TextContent | MediaContent;

/** Result of a call. */
export type Output =
  | { readonly form: 'text'; readonly text: string; readonly failed: boolean }
  /** `text` is JSON text. */
  | { readonly form: 'json'; readonly text: string; readonly failed: boolean }
  | { readonly form: 'content'; readonly content: Content[]; readonly failed: boolean }
  | { readonly form: 'denied'; readonly reason: string };

/** The user's answer to the question whether a call may run. */
export interface Decision {
  readonly approved: boolean;
  /** '' for none given. */
  readonly reason: string;
  readonly approvalId: string;
  /** The question as the AI SDK stored it. */
  readonly request: JsonObject;
}

export interface Call {
  readonly type: 'call';
  /** Unique in the window, and valid for every provider. */
  readonly id: string;
  readonly storedId: string;
  readonly turn: AssistantTurn;
  /** As stored; never empty. */
  readonly name: string;
  /** JSON text of an object. */
  readonly input: string;
  /** The input of a free-form (custom) tool as it was written; null for a call with JSON. */
  readonly freeform: string | null;
  /** With the dialect `gemini`: its signature, or the stand-in for one. */
  readonly thoughtSignature?: string;
  readonly options: string;
  readonly part: StoredPart;
  /** The provider runs the call itself: its result is an item of an answer, and may be missing while a turn is paused. */
  isServed: boolean;
  /** Results in the order they were stored. */
  readonly results: StoredPart[];
  /** The output of each result, as it is sent. */
  readonly outputs: Output[];
  /** Null: there is none, or none was asked for. */
  decision: Decision | null;
}

export type AssistantItem = Answered<Content | ReasoningContent | VerbatimContent | Call>;

interface AnyTurn {
  /** In a window that keeps spellings: the messages that it is made of. */
  passage?: MessageRun | undefined;
}

/** A system message in the layout of the window's format (formats/system-changes.ts). */
export interface SystemChange {
  readonly json: string;
  /** It has settings, but no content. */
  readonly isEmpty: boolean;
}

export interface SystemTurn extends AnyTurn {
  readonly role: 'system';
  readonly texts: string[];
  /** It was stored with OpenAI's role `developer`. */
  readonly isDeveloper: boolean;
  /** It is not part of the system prompt, even if it opens the window. */
  readonly isNote: boolean;
  /** In place of `texts`. */
  readonly change?: SystemChange;
}

export interface UserTurn extends AnyTurn {
  readonly role: 'user';
  readonly content: Content[];
}

/** The parts that one model call added to a UI message of the AI SDK. */
export interface UiStep {
  readonly parts: readonly MessagePart[];
  /** Time of its message. */
  readonly stampMs: number;
}

/** Text and calls of the assistant. Each call has its results. */
export interface AssistantTurn extends AnyTurn {
  readonly role: 'assistant';
  readonly items: AssistantItem[];
  /**
   * `open`: anything may be added. `answered`: a call was stored with its result, so text that follows begins a turn, while
   * calls of the same message are parallel. `closed`: a result was added, or a step has ended.
   */
  state: 'open' | 'answered' | 'closed';
  /** Counts the assistant's turns of the window. */
  readonly number: number;
  /** Claude wrote it, with blocks that must return unchanged. */
  isOfClaude: boolean;
  /** Role of the turn after it; null at the end of the window. */
  next: Turn['role'] | null;
  /** With `ui_steps`: the step that all its items come from. */
  step?: UiStep | undefined;
}

export type Turn = SystemTurn | UserTurn | AssistantTurn;

/** Facts about the beginning of a request that later messages refer to, such as ids and cited sources. */
export class Sent {
  readonly #facts = new Map<string, string>();
  readonly #before: Sent | null;

  /** Continues `before` without changing it. */
  constructor(before: Sent | null = null) {
    this.#before = before;
  }

  get(name: string): string | undefined {
    return this.#facts.get(name) ?? this.#before?.get(name);
  }

  has(name: string): boolean {
    return this.get(name) !== undefined;
  }

  /** Returns false if the name was set before. */
  set(name: string, value = ''): boolean {
    const isNew = !this.has(name);
    this.#facts.set(name, value);
    return isNew;
  }
}

export interface Source extends SpeltMessage {
  readonly seq: number;
}

/** A run of turns with the stored messages that it is made of (spelling/passages.ts). */
export interface MessageRun {
  readonly turns: Turn[];
  readonly sources: Source[];
  /** The sources are all its messages, with all their parts. */
  isWhole: boolean;
  /** A policy has masked or shortened a result. */
  isShortened: boolean;
}

/** The rules of one API for messages that were spelt for it. */
export interface Speller {
  /** The `for` of its spellings. */
  readonly name: string;
  /** The type of the part that a string in `content` is stored as. Null: this role needs a spelling. */
  readonly textType: (role: string) => string | null;
  /** It leaves out outdated thinking itself, so such a passage needs no translation. */
  readonly omitsOutdated?: true;
  /** Whether a message holds only for the request that it ends. */
  readonly isTransient?: (message: JsonObject) => boolean;
  /** The messages of a whole passage. Null if the API would refuse them in this place. */
  readonly messagesOf: (passage: MessageRun, sent: Sent, dialect: Dialect) => string[] | null;
}

/** One provider's request format. */
export interface ProviderFormat {
  /** Names of the system text and of the messages in a request. */
  readonly members: { readonly system: string; readonly messages: string };
  /** Renders turns. The result for two runs of turns in a row is the result for both, if TurnBuilder.settle parts them. */
  readonly render: (turns: readonly Turn[], sent: Sent, dialect: Dialect) => Rendering;
  /** Each turn is rendered without regard to the others, and into `messages` only. */
  readonly rendersTurnsAlone?: true;
  /** Absent: all messages are translated. */
  readonly speller?: Speller;
  /** Stands between system texts: in the JSON string or list that holds them. */
  readonly systemSeparator: string;
  /** Stand before and behind the system texts, if they are more than a quote or a bracket. */
  readonly systemEnds?: readonly [start: string, end: string];
  /** Every model of the format accepts system messages in mid-conversation. Otherwise notes become text of the user. */
  readonly hasSystemMessages: boolean;
  /** Tokens that the format adds to those of the texts in so many messages; absent where none are published. */
  readonly overheadTokens?: (messages: number) => number;
  readonly idUnitsMax: number;
  readonly fileLimits: FileLimits;
  /** The provider reads documents for an open model too. */
  readonly readsDocuments?: true;
  /** Whether a medium goes as a file, and not as text or a note. */
  readonly sendsFile: (media: MediaContent, place: { readonly isAnswer: boolean }) => boolean;
  readonly acceptsReasoning: (item: ReasoningContent) => boolean;
  /** Whether reasoning goes to an open model as its text; absent if it never does. */
  readonly acceptsPlain?: (item: ReasoningContent, dialect: Dialect) => boolean;
  /** Layout in which Claude's thinking is stored after a request of this format; absent if the format has none. */
  readonly thinkingLayout?: 'blocks' | 'parts' | 'chat' | 'converse';
  /** For a format with one item for each part of an answer: the parts of a message as such items. */
  readonly itemsOf?: (parts: readonly MessagePart[], row: MessageRow) => readonly MessagePart[];
  /** Whether a part of an answer, other than a call or a result, has no translation and returns as it is. */
  readonly isVerbatim?: (part: MessagePart) => boolean;
  /** Null unless this system message changes tools or settings in this format's layout. */
  readonly changeIn?: (parts: readonly StoredPart[], metadata: JsonObject) => SystemChange | null;
  /** Whether a block that no reader knows has this format's layout, wherever it stands (formats/own-blocks.ts). */
  readonly isOwnBlock?: (block: JsonObject) => boolean;
  /** Whether the parts of a message without a spelling have this format's layout. */
  readonly isOwnMessage?: (parts: readonly StoredPart[]) => boolean;
  /** The blocks of a result that no reader knows, if the result has this format's layout. */
  readonly ownBlocksOf?: (result: StoredPart) => readonly JsonObject[];
  readonly needsId?: (part: MessagePart) => boolean;
  /** Whether the provider runs a call itself, and accepts `result` (if there is one yet) as part of its answer. */
  readonly serves?: (call: Answered<Call>, result: StoredPart | null) => boolean;
}

/** Members of a request as JSON text. */
export interface Rendering {
  /** Value of `system`; null where the provider has none, or there is no system text. */
  readonly system: string | null;
  /** Elements of `messages`. Empty when the window holds nothing for the model but system text. */
  readonly messages: readonly string[];
  /** In a window that keeps spellings: indexes of the messages that are not as they were spelt. */
  readonly changed?: readonly number[];
}

/** White space in JavaScript or in Python. */
const BLANK = /^[\s\x1c-\x1f\x85]*$/;

/** Providers refuse text blocks that hold nothing but white space. */
export function isBlank(text: string): boolean {
  // Fast path: most texts begin with an ASCII letter.
  const first = text.charCodeAt(0);
  return first > 0x20 && first < 0x7f ? false : BLANK.test(text);
}

export function withoutTrailingSpace(text: string): string {
  let end = text.length;
  while (end > 0 && isBlank(text.charAt(end - 1))) end -= 1;
  return text.slice(0, end);
}

/** First message if the assistant's is first, for providers that require one of the user. */
export const OPENING = NOTES.opening;

export function textContent(text: string): TextContent {
  return { type: 'text', text, options: '', part: null };
}

/** A system note as text of the user. */
export function noteText(text: string): TextContent {
  return textContent(`<system-reminder>\n${text}\n</system-reminder>`);
}

export function isOwnPart(item: Content): boolean {
  return item.type === 'text' && item.isPart === true;
}

export function isSigned({ signature, redacted }: ReasoningContent): boolean {
  return signature !== '' || redacted !== '';
}

/** Whether the item is a call whose result the client sends. */
export function isClientCall(item: AssistantItem): item is Answered<Call> & { readonly isServed: false } {
  return item.type === 'call' && !item.isServed;
}

/** Text in place of a result's file that follows in a message of the user. */
export function movedNote({ kind }: MediaContent): string {
  return `[${kind} in the next message]`;
}

/** Precedes those files in that message. */
export function returnedBy(tool: string): TextContent {
  return textContent(`[returned by the tool ${tool}]`);
}

/** Text in place of content that a provider does not accept. */
export function mediaNote(media: MediaContent): string {
  const what = [media.name, media.mediaType, media.url].filter((word) => word !== '').join(', ');
  return what === '' ? `[${media.kind} not shown]` : `[${media.kind} not shown: ${what}]`;
}
