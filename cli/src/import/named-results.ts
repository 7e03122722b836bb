/**
 * The server pairs results without ids in order. In a file, such results may name their tools and
 * come in another order. So the calls of a message with different tools, and their results, get ids.
 */
import { CHAT_FIELDS } from '../../../src/messages/part-types.ts';
import { classifyPart, isChatResult, NO_ID, PartRole } from '../../../src/messages/tool-parts.ts';
import { speakerNamed } from '../../../src/messages/roles.ts';
import { objectIn, type ForeignMessage, type Json } from '../formats/index.ts';

/** Takes the messages of one conversation in order. */
export class NamedResults {
  #count = 0;
  #open: { readonly id: string; readonly name: unknown }[] = [];

  link(message: ForeignMessage): ForeignMessage {
    if (speakerNamed(message.role) !== 'assistant') {
      const parts = message.parts.map((part) => this.#result(part, message));
      if (parts[0] === message.parts[0] || !isChatResult(message)) return { ...message, parts };
      const tool_call_id = parts[0]?.['tool_call_id'];
      return { ...message, parts: parts.map((part) => ({ ...part, tool_call_id })) };
    }
    this.#open = [];
    const calls = message.parts.filter((part) => classifyPart(part).role === PartRole.call);
    if (new Set(calls.map(nameOf)).size < 2) return message;
    const parts = message.parts.map((part) => (calls.includes(part) ? this.#call(part) : part));
    return { ...message, parts };
  }

  #call(part: Json): Json {
    const { callId } = classifyPart(part);
    const named = callId === NO_ID ? { ...part, id: `call_import_${++this.#count}` } : part;
    this.#open.push({ id: classifyPart(named).callId, name: nameOf(part) });
    return named;
  }

  #result(part: Json, message: ForeignMessage): Json {
    const { role, callId } = classifyPart(part, message);
    if (role !== PartRole.result) return part;
    const fields = objectIn(message.parts.at(-1)?.[CHAT_FIELDS]);
    const { name, tool_name } = { ...message.metadata, ...fields, ...part };
    const isAnswered = (call: { id: string; name: unknown }): boolean =>
      callId === NO_ID ? call.name === (name ?? tool_name) : call.id === callId;
    const [call] = this.#open.splice(Math.max(0, this.#open.findIndex(isAnswered)), 1);
    if (call === undefined || callId !== NO_ID) return part;
    return { ...part, ['tool_use_id' in part ? 'tool_use_id' : 'tool_call_id']: call.id };
  }
}

function nameOf(call: Json): unknown {
  return objectIn(call['function'] ?? call)['name'];
}
