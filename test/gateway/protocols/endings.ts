/** One answer in each of the gateway's APIs, with any stop reason. */
import type { JsonObject } from '../../../src/base/json.ts';
import { chatCompletions } from '../../../src/gateway/protocols/chat-completions.ts';
import { messages } from '../../../src/gateway/protocols/messages.ts';
import type { Protocol } from '../../../src/gateway/protocols/protocol.ts';
import { responses } from '../../../src/gateway/protocols/responses.ts';

export const PROTOCOLS = [chatCompletions, responses, messages] as const;

/** `text` '': the model has written nothing. */
export function endedBy(protocol: Protocol, reason: string, text = 'Friday.'): JsonObject {
  const role = 'assistant';
  if (protocol === chatCompletions)
    return { choices: [{ message: { role, content: text }, finish_reason: reason }] };
  if (protocol === messages)
    return { content: text === '' ? [] : [{ type: 'text', text }], stop_reason: reason };
  const item = { type: 'message', role, content: [{ type: 'output_text', text }] };
  return { output: text === '' ? [] : [item], incomplete_details: { reason } };
}
