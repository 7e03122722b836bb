/** The window for an adapter: its own messages as stored, all others as OpenAI items. */
import type { Context } from '../client/context.ts';
import { ifExists, type Item } from './history.ts';
import type { Message, Part, WindowMessage } from '../client/types.ts';

/** `items` is present if the message is not in the adapter's own layout. */
export type WindowEntry = WindowMessage & { readonly items?: readonly Item[] };

/** Empty if the conversation does not exist yet. */
export async function readWindowHistory(
  context: Context,
  isOwn: (message: WindowMessage) => boolean,
): Promise<readonly WindowEntry[]> {
  const window = await ifExists(() => context.window(), null);
  if (window === null) return [];
  const seqs = window.messages.flatMap((message) => (isOwn(message) ? [] : (message.seq ?? [])));
  const logged = new Map<number, Message>();
  for (const range of rangesOf(seqs)) {
    for await (const message of context.messages({ ...range, parts: 'items' })) {
      logged.set(message.seq, message);
    }
  }
  return window.messages.map((message) => {
    if (isOwn(message)) return message;
    const { seq } = message;
    const items = seq === undefined ? [summaryItem(message)] : shownItems(message, logged.get(seq));
    return { ...message, items };
  });
}

/** Messages between two wanted ones that are read too, to save a request. */
const GAP_MAX = 50;

/** A pinned system prompt may lie far before the rest of the window. */
function rangesOf(seqs: readonly number[]): { from_seq: number; to_seq: number }[] {
  const ranges: { from_seq: number; to_seq: number }[] = [];
  for (const seq of seqs) {
    const last = ranges.at(-1);
    if (last !== undefined && seq - last.to_seq <= GAP_MAX) last.to_seq = seq;
    else ranges.push({ from_seq: seq, to_seq: seq });
  }
  return ranges;
}

/** The log still has the steps, calls and results that the window left out, masked or shortened. */
function shownItems(shown: WindowMessage, logged: Message | undefined): readonly Item[] {
  const items = (logged?.parts ?? []) as unknown as readonly Item[];
  if (shown.token_count === logged?.token_count) return items;
  const parts = JSON.stringify(shown.parts);
  return withoutLeftTexts(items, parts)
    .filter((item) => !('call_id' in item) || parts.includes(JSON.stringify(item.call_id)))
    .map((item) =>
      'output' in item ? { ...item, output: shrunkText(shown, item.call_id) ?? item.output } : item,
    );
}

/** The first steps of an answer leave first, and steps may repeat a text: so it matches from the end. */
function withoutLeftTexts(items: readonly Item[], shownJson: string): Item[] {
  let rest = shownJson;
  const isShown = (item: Item): boolean => {
    if (item.type !== 'message' || item.role !== 'assistant') return true;
    const places = item.content
      .map((part) => ('text' in part ? rest.lastIndexOf(JSON.stringify(part.text)) : -1))
      .filter((place) => place >= 0);
    if (places.length > 0) rest = rest.slice(0, Math.min(...places));
    return places.length > 0;
  };
  return [...items].reverse().filter(isShown).reverse();
}

const OUTPUT_FIELDS = 'output errorText result content response value error text'.split(' ');
/** Notes in shrunk results. The server never changes them, as signed thinking depends on them. */
const NOTE =
  /\[(This older tool result is no longer shown\.|… \d+ characters not shown …|file not shown)\]/;

/** Undefined if the window shows the call's result whole. A result may have several parts. */
function shrunkText({ parts }: WindowMessage, callId: string): string | undefined {
  // Without an id, the name of the tool pairs a result with its call.
  const isLink = ([name, value]: [string, unknown]) => value === callId && /id$|name$/i.test(name);
  const outputs = parts
    .map((part) => (part['functionResponse'] ?? part['toolResult'] ?? part) as Part)
    .filter((fields) => Object.entries(fields).some(isLink))
    .map((fields) => OUTPUT_FIELDS.map((name) => fields[name]).find((one) => one !== undefined))
    .filter((output) => output !== undefined);
  if (noteIn(outputs) === undefined) return undefined;
  return outputs
    .map((one) => noteIn(one) ?? (typeof one === 'string' ? one : JSON.stringify(one)))
    .join('\n');
}

/** The text of a shrunk result, in the wrapping of any layout. */
function noteIn(output: unknown): string | undefined {
  if (typeof output === 'string') return NOTE.test(output) ? output : undefined;
  return Object.values(output ?? {})
    .map(noteIn)
    .find((text) => text !== undefined);
}

/** A compaction's replacement is not in the log, so the server makes no items of it. */
function summaryItem({ role, parts }: WindowMessage): Item {
  const content = parts.map((part) => {
    const text = part['text'] ?? part['content'];
    return {
      type: 'input_text',
      text: typeof text === 'string' ? text : JSON.stringify(part),
    } as const;
  });
  if (/^(system|developer)$/.test(role)) return { type: 'message', role: 'system', content };
  return {
    type: 'message',
    role: /^(assistant|ai|model|bot)$/.test(role) ? 'assistant' : 'user',
    content,
  };
}
