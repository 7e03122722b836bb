/** Messages of Chat Completions as they were spelt. */
import { CHAT_MESSAGE_FIELDS, hasValue, isValidField } from '../../messages/chat-messages.ts';
import { isBlank, isClientCall, type Speller, type Turn } from '../conversation.ts';
import { isObject, wellFormed, type JsonObject } from '../json.ts';
import { UNANSWERED } from '../tools.ts';
import { speltId } from './passages.ts';

/** Fields of an answer that its own server refuses in a request. The id of `audio` expires. */
const OUTPUT_ONLY: readonly string[] = ['audio', 'executed_tools', 'tool_call_id'];
const TRANSLATED: readonly string[] = [
  'role',
  'content',
  ...CHAT_MESSAGE_FIELDS.filter((field) => field !== 'prefix'),
];

export const chatSpeller: Speller = {
  name: 'openai',
  textType: () => 'text',
  messagesOf({ sources, turns }, _sent, { hasTemplate }) {
    const messages: string[] = [];
    for (const { message: given, isAnswer } of sources) {
      const message = isAnswer ? sentBack(given) : given;
      if (message === null) return null;
      // Templates fail on null.
      const isNull = hasTemplate === true && message['content'] == null;
      const json = JSON.stringify(isNull ? { ...message, content: '' } : message);
      messages.push(isAnswer ? wellFormed(json) : json);
    }
    // A legacy function call needs no result.
    if (sources.some(({ message }) => hasValue(message['function_call']))) return messages;
    for (const call of turns.flatMap((turn) => (turn.role === 'assistant' ? turn.items : []))) {
      if (!isClientCall(call) || call.results.length > 0) continue;
      const id = speltId(call.part.value);
      if (id === '' || turns.length > 1) return null;
      messages.push(JSON.stringify({ role: 'tool', tool_call_id: id, content: UNANSWERED.text }));
    }
    return messages;
  },
};

/** An answer as a program sends it back. Null if it says nothing, or is of an odd form. */
function sentBack(answer: JsonObject): JsonObject | null {
  const fields = Object.entries(answer).filter(
    ([name, value]) => name === 'content' || (hasValue(value) && !OUTPUT_ONLY.includes(name)),
  );
  if (!fields.every(([name, value]) => isValidField(name, value))) return null;
  const message = Object.fromEntries(fields);
  const { content, refusal, tool_calls, function_call } = message;
  if (Array.isArray(content) && !content.every(isTyped)) return null;
  const isSaid = typeof content === 'string' ? !isBlank(content) : hasValue(content);
  return isSaid || refusal || tool_calls || function_call ? message : null;
}

function isTyped(part: unknown): boolean {
  return isObject(part) && typeof part['type'] === 'string';
}

/** JSON of the members that the translation of a turn would lose, each after a comma. */
export function unknownFields({ passage, role }: Turn): string {
  const own = passage?.sources.filter(
    ({ message, isAnswer }) => !isAnswer && message['role'] === role,
  );
  const fields = (own ?? []).flatMap(({ message }) => Object.entries(message));
  const unknown = Object.fromEntries(fields.filter(([name]) => !TRANSLATED.includes(name)));
  const members = JSON.stringify(unknown).slice(1, -1);
  return members === '' ? '' : `,${members}`;
}
