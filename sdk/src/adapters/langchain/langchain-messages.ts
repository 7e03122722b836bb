/** LangChain's stored messages, `{type, data}`, to messages of the store and back. Needs no package of LangChain. */
import { LAYOUT, layoutOf } from '../history.ts';
import type { Message, NewMessage, NewPart } from '../../client/types.ts';

export interface StoredMessage {
  readonly type: string;
  readonly data: object;
}

interface Data {
  readonly content: string | readonly NewPart[];
  readonly tool_calls?: readonly { readonly id?: string }[];
  readonly tool_call_id?: string;
  readonly status?: string;
}

/** Tool calls become parts, and results name their call, so that a window never separates them. */
export function fromStored({ type, data }: StoredMessage): NewMessage {
  const { content, tool_calls, ...rest } = data as Data;
  // A result needs a part to name its call.
  const isEmpty = rest.tool_call_id !== undefined && Array.isArray(content) && content.length === 0;
  const parts = typeof content === 'string' || isEmpty ? [{ type: 'text', text: String(content) }] : content;
  // Anthropic's content has the calls already.
  const isRepeated = tool_calls?.some(({ id }) => parts.some((part) => 'id' in part && part.id === id)) === true;
  const calls = isRepeated ? [] : (tool_calls ?? []);
  const link = rest.tool_call_id === undefined ? {} : { tool_call_id: rest.tool_call_id, status: rest.status };
  return {
    role: type,
    parts: [...parts.map((part) => ({ ...part, ...link })), ...calls.map((call) => ({ ...call, type: 'tool_call' }))],
    metadata: { [LAYOUT]: { langchain: { ...rest, calls: calls.length, text: typeof content === 'string', ...(isRepeated ? { tool_calls } : {}), ...(isEmpty ? { empty: true } : {}) } } },
  };
}

/** Of a message that isFromLangChain. */
export function toStored(message: Pick<Message, 'role' | 'parts' | 'metadata'>): StoredMessage {
  const { role: type, parts } = message;
  const { calls, text, empty, ...rest } = layoutOf(message)['langchain'] as { readonly calls: number; readonly text: boolean; readonly empty?: true; readonly tool_call_id?: string };
  // In a window, `skip_parts` may have taken calls.
  const shown = Math.min(calls, parts.length - 1 - parts.findLastIndex((part) => part.type !== 'tool_call'));
  const content = parts.slice(0, empty ? 0 : parts.length - shown).map((part) => {
    const { tool_call_id: _id, status: _status, ...own } = part;
    return rest.tool_call_id === undefined ? part : own;
  });
  return { type, data: { ...(type === 'ai' ? { tool_calls: parts.slice(content.length) } : {}), ...rest, ...shownCalls(rest, parts, shown < calls), content: text ? content[0]?.['text'] : content } };
}

/** Models also send the copies of calls in these fields, so the copies leave with the parts. */
function shownCalls(fields: object, parts: Message['parts'], isStripped: boolean): object {
  const { tool_calls, additional_kwargs } = fields as Pick<Data, 'tool_calls'> & { readonly additional_kwargs?: object };
  const isShown = ({ id }: { readonly id?: string }): boolean => parts.some((part) => part['id'] === id);
  if (tool_calls === undefined ? !isStripped : tool_calls.some(isShown)) return {};
  return { ...(tool_calls === undefined ? {} : { tool_calls: [] }), additional_kwargs: { ...additional_kwargs, tool_calls: undefined } };
}

export function isFromLangChain(message: Pick<Message, 'metadata'>): boolean {
  return layoutOf(message)['langchain'] !== undefined;
}
