/** The stand-in's reply to a prompt, whichever API has carried it. */
import { counted } from '../../base/amounts.ts';
import { isObject, type JsonObject } from '../../base/json.ts';
import { speakerNamed } from '../../messages/roles.ts';
import { partText } from '../../messages/part-text.ts';
import { headOf } from '../../reads/index.ts';
import { leastTokensIn } from '../truncation.ts';

/** Answers name this model, so that no price of the requested one applies. */
export const MODEL = 'echo';
/** Small, so that a short trial reaches a window. */
export const CONTEXT_TOKENS = 4096;
const BYTES_PER_TOKEN = 4;
/** Added to each message, for its role. */
const MESSAGE_TOKENS = 4;
/** Bounds a quotation, so that an answer that quotes answers does not grow. */
const QUOTE_CHARS = 60;

export interface Message {
  readonly role: string;
  readonly text: string;
}

export interface Prompt {
  readonly messages: readonly Message[];
  /** Only counted. */
  readonly tools: unknown;
  readonly outputTokensMax: number | null;
}

export interface Reply {
  readonly text: string;
  readonly isCutOff: boolean;
  readonly inputTokens: number;
  readonly outputTokens: number;
}

/** An API in which the stand-in converses. */
export interface EchoApi {
  readonly path: string;
  /** JSON Schema of the members that it reads. */
  readonly schema: JsonObject;
  promptOf(request: JsonObject): Prompt;
  whole(reply: Reply, request: JsonObject): JsonObject;
  /** Each is the text of one server-sent event. */
  events(reply: Reply, request: JsonObject): string[];
}

/** The prompt exceeds the context. The words are OpenAI's. */
export class TooLongError extends Error {
  readonly statusCode = 400;

  constructor(tokens: number) {
    super(
      `This model's maximum context length is ${CONTEXT_TOKENS} tokens. However, your messages resulted in ${tokens} tokens. Please reduce the length of the messages.`,
    );
  }
}

/** Throws TooLongError. */
export function replyTo(prompt: Prompt): Reply {
  const { messages, outputTokensMax } = prompt;
  const inputTokens = inputTokensOf(prompt);
  if (inputTokens > CONTEXT_TOKENS) throw new TooLongError(inputTokens);

  const text = describe(messages);
  const outputTokens = tokensOf(text);
  if (outputTokensMax === null || outputTokens <= outputTokensMax) {
    return { text, isCutOff: false, inputTokens, outputTokens };
  }
  const head = text.slice(0, outputTokensMax * BYTES_PER_TOKEN).toWellFormed();
  return { text: head, isCutOff: true, inputTokens, outputTokens: outputTokensMax };
}

export function inputTokensOf({ messages, tools }: Prompt): number {
  let tokens = tools == null ? 0 : tokensOf(JSON.stringify(tools));
  for (const { text } of messages) tokens += MESSAGE_TOKENS + tokensOf(text);
  // Bytes undercount short words. The gateway would take such a count for a truncated prompt.
  return Math.max(tokens, leastTokensIn(messages.map(({ text }) => text).join('\n')));
}

export function tokensOf(text: string): number {
  return Math.ceil(Buffer.byteLength(text) / BYTES_PER_TOKEN);
}

/** The text of a string or of a list of parts, with a note for each file. */
export function textOf(content: unknown): string {
  if (typeof content === 'string') return content;
  return Array.isArray(content) ? content.filter(isObject).map(partText).join(' ') : '';
}

/** The pieces in which a text is streamed. */
export function wordsOf(text: string): string[] {
  return text.split(/(?<=\s)/);
}

function describe(all: readonly Message[]): string {
  const start = all.findIndex(({ role }) => speakerNamed(role) !== 'system');
  const messages = start === -1 ? [] : all.slice(start);
  const prompt = messages.length < all.length ? 'a system prompt and ' : '';
  const lines = [
    `This is ${MODEL}, not a model. It was sent ${prompt}${counted(messages.length, 'message')}.`,
  ];
  const [first, ...later] = messages;
  const last = later.at(-1);
  if (first !== undefined) lines.push(`First ${quote(first)}`);
  if (last !== undefined) lines.push(`Last ${quote(last)}`);
  return lines.join('\n');
}

function quote({ role, text }: Message): string {
  const line = text.replaceAll(/\s+/g, ' ').trim();
  const head = headOf(line, QUOTE_CHARS);
  return `(${speakerNamed(role)}): "${head === line ? line : `${head.trimEnd()}…`}"`;
}
