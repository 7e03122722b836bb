/** The window for an adapter: its own messages as stored, all others as OpenAI items. */
import type { Context } from './context.ts';
import { ifExists, type Item } from './history.ts';
import type { Message, WindowMessage } from './types.ts';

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

/** The log still has the calls and results that `skip_parts` took from the window. */
function shownItems(shown: WindowMessage, logged: Message | undefined): readonly Item[] {
  const items = (logged?.parts ?? []) as unknown as readonly Item[];
  if (shown.token_count === logged?.token_count) return items;
  const parts = JSON.stringify(shown.parts);
  return items.filter(
    (item) => !('call_id' in item) || parts.includes(JSON.stringify(item.call_id)),
  );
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
