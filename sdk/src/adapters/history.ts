/** Conversations as adapters read them. Messages that another framework wrote come as OpenAI items, which the server makes of any layout. */
import type { Context } from '../client/context.ts';
import { FastpacaError } from '../client/errors.ts';
import { pause } from '../client/transport.ts';
import type { Message, WindowMessage } from '../client/types.ts';

/** Metadata field of a message in the layout of a framework: by the layout's name, what it has beside role and parts. */
export const LAYOUT = 'fastpaca';
const ATTEMPTS_MAX = 100;
const RETRY_MS = 5;

export type ItemPart =
  | { readonly type: 'input_text' | 'output_text'; readonly text: string }
  | { readonly type: 'input_image'; readonly image_url?: string; readonly file_id?: string; readonly detail: string }
  | { readonly type: 'input_file'; readonly file_data?: string; readonly file_url?: string; readonly file_id?: string; readonly filename?: string };

export type Item =
  | { readonly type: 'message'; readonly role: 'system' | 'user' | 'assistant'; readonly content: readonly ItemPart[] }
  | { readonly type: 'function_call'; readonly call_id: string; readonly name: string; readonly arguments: string }
  /** `incomplete`: the tool failed. */
  | { readonly type: 'function_call_output'; readonly call_id: string; readonly output: string | readonly ItemPart[]; readonly status: 'completed' | 'incomplete' };

/** `items` is present if the message is not in the adapter's own layout. */
export type HistoryMessage = Message & { readonly items?: readonly Item[] };

/** All messages, or the newest `limit`; none if the conversation does not exist yet. */
export async function readHistory(context: Context, isOwn: (message: Message) => boolean, limit?: number): Promise<readonly HistoryMessage[]> {
  return ifExists(async () => {
    const messages = await (limit === undefined ? Array.fromAsync(context.messages()) : context.getTail({ limit }));
    return withItems(context, messages, isOwn);
  }, []);
}

export type WindowEntry = WindowMessage & Pick<HistoryMessage, 'items'>;

/** As `readHistory`, for the messages of the window. */
export async function readWindowHistory(context: Context, isOwn: (message: WindowMessage) => boolean): Promise<readonly WindowEntry[]> {
  return ifExists<readonly WindowEntry[]>(async () => {
    const { messages, version, config_revision } = await context.window();
    if (messages.every(isOwn)) return messages;
    const converted = await context.window({ at_version: version, config_revision, parts: 'items' });
    return messages.map((message, i) => (isOwn(message) ? message : { ...message, items: converted.messages[i]?.parts as unknown as Item[] }));
  }, []);
}

/** Reads the items of the messages that are in another layout. */
export async function withItems(context: Context, messages: readonly Message[], isOwn: (message: Message) => boolean): Promise<readonly HistoryMessage[]> {
  const others = messages.filter((message) => !isOwn(message));
  const [first, last] = [others[0], others.at(-1)];
  if (first === undefined || last === undefined) return messages;
  const items = new Map<number, readonly Item[]>();
  for await (const { seq, parts } of context.messages({ from_seq: first.seq, to_seq: last.seq, parts: 'items' })) items.set(seq, parts as unknown as Item[]);
  return messages.map((message) => (isOwn(message) ? message : { ...message, items: items.get(message.seq) ?? [] }));
}

/** By the name of a layout, what it has beside role and parts. */
export function layoutOf({ metadata }: Pick<Message, 'metadata'>): { readonly [name: string]: object | undefined } {
  return (metadata[LAYOUT] ?? {}) as Record<string, object>;
}

/** Content as text, for frameworks that take nothing else in its place. */
export function textOf(content: string | readonly ItemPart[]): string {
  return typeof content === 'string' ? content : content.map((part) => ('text' in part ? part.text : `[${part.type.slice('input_'.length)} not shown]`)).join('\n\n');
}

/** `otherwise` if the context or the message does not exist. */
export async function ifExists<T>(call: () => Promise<T>, otherwise: T): Promise<T> {
  try {
    return await call();
  } catch (error) {
    if (error instanceof FastpacaError && ['context_not_found', 'message_not_found'].includes(error.code)) return otherwise;
    throw error;
  }
}

/** Repeats a read and its write while `if_version` fails. The last attempt's conflict is thrown. */
export async function retryRaces<T>(change: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await change();
    } catch (error) {
      const isRace = error instanceof FastpacaError && error.details['found'] !== undefined;
      if (!isRace || attempt === ATTEMPTS_MAX) throw error;
      await pause(Math.random() * attempt * RETRY_MS, undefined);
    }
  }
}

/** JSON that does not depend on the order of fields. */
export function sortedJson(whole: unknown): string {
  return JSON.stringify(whole, (_, value: unknown) => {
    if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
    return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
  });
}
