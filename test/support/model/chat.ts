/** Encoder for OpenAI's Chat Completions. */
import { CREATED, piecesOf, type Answer, type Envelope, type Wire } from './answer.ts';

interface ChatMessage {
  readonly role: string;
  readonly content: string | null;
  readonly tool_calls?: readonly object[];
}

export function chatMessage(answer: Answer, id: string): ChatMessage {
  if (typeof answer === 'string') return { role: 'assistant', content: answer };
  const called = { name: answer.name, arguments: JSON.stringify(answer.arguments) };
  const call = { id: `call_${id}`, type: 'function', function: called };
  return { role: 'assistant', content: null, tool_calls: [call] };
}

export function encodeChat(message: ChatMessage, envelope: Envelope): Wire {
  const finish_reason = message.tool_calls === undefined ? 'stop' : 'tool_calls';
  const choices = [{ index: 0, message, finish_reason }];
  const { splitAt } = envelope;
  const [first, ...rest] = message.content === null ? [null] : piecesOf(message.content, splitAt);
  const tool_calls = message.tool_calls?.map((call, index) => ({ index, ...call }));
  return {
    body: { ...headOf(envelope, 'chat.completion'), choices, usage: usageOf(envelope) },
    events: [
      chatChunk(envelope, { ...message, content: first, tool_calls }),
      ...rest.map((content) => chatChunk(envelope, { content })),
      ...chatEnding(envelope, finish_reason),
    ],
  };
}

export function chatChunk(envelope: Envelope, delta: object, finish_reason: string | null = null) {
  return { ...headOf(envelope), choices: [{ index: 0, delta, finish_reason }] };
}

export function chatEnding(envelope: Envelope, reason: string): Wire['events'] {
  const usage = usageOf(envelope);
  const counts = usage === undefined ? [] : [{ ...headOf(envelope), choices: [], usage }];
  return [chatChunk(envelope, {}, reason), ...counts, '[DONE]'];
}

function headOf({ id, model, fields }: Envelope, object = 'chat.completion.chunk'): object {
  return { id: `chatcmpl-${id}`, object, created: CREATED, model, ...fields };
}

function usageOf({ tokens, usage }: Envelope): object | undefined {
  if (tokens === undefined) return undefined;
  const { output_tokens = 0, cached_tokens, cache_write_tokens, reasoning_tokens } = tokens;
  const cache = { cached_tokens, cache_write_tokens };
  return {
    prompt_tokens: tokens.input_tokens,
    completion_tokens: output_tokens,
    total_tokens: tokens.input_tokens + output_tokens,
    ...(cached_tokens !== undefined && { prompt_tokens_details: cache }),
    ...(reasoning_tokens !== undefined && { completion_tokens_details: { reasoning_tokens } }),
    ...usage,
  };
}
