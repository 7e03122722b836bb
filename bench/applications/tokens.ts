/** Token counts for applications whose store counts none. */
import { getEncoding } from 'js-tiktoken';
import type { ChatMessage } from './workload.ts';

export type Count = (message: ChatMessage) => number;

/** `cached` is for filling, which repeats its messages. */
export function tokenCounters(): { count: Count; cached: Count } {
  const encoding = getEncoding('o200k_base');
  const known = new WeakMap<ChatMessage, number>();
  const count: Count = ({ content, tool_calls: calls }) =>
    encoding.encode(content ?? JSON.stringify(calls)).length || 1;
  const cached: Count = (message) => {
    const tokens = known.get(message) ?? count(message);
    known.set(message, tokens);
    return tokens;
  };
  return { count, cached };
}
