/** Requests and answers of Anthropic's Messages API, for the scripted model. */
import { hash } from 'node:crypto';
import type { ServerResponse } from 'node:http';
import { assertAnthropic } from '../providers/rules/index.ts';
import { blocksOf, itemsOf, sendJson, type Body, type Item, type Reply } from './wire.ts';

const THOUGHT = 'The newest result decides the next step.';

/** Hash of the prompt before a thinking block, without cache marks and other thinking. */
function signatureOf(system: Body['system'], messages: readonly Item[]): string {
  const prompt = [{ role: 'system', content: system ?? [] }, ...messages].flatMap((message) =>
    blocksOf(message)
      .filter(({ type }) => type !== 'thinking')
      .map((block) => [message.role, { ...block, cache_control: undefined }]),
  );
  return hash('sha256', JSON.stringify(prompt), 'base64');
}

/** Why Claude would refuse the request: its roles, results, marks or thinking. Null if it is valid. */
export function faultOf(body: Body): string | null {
  try {
    assertAnthropic(body as unknown as Parameters<typeof assertAnthropic>[0]);
  } catch (error) {
    return String(error);
  }
  const messages = itemsOf(body);
  for (const [index, message] of messages.entries()) {
    const thinking = blocksOf(message).find(({ type }) => type === 'thinking');
    if (thinking === undefined) continue;
    if (thinking.signature !== signatureOf(body.system, messages.slice(0, index)))
      return `messages.${index}.content.0: Invalid \`signature\` in \`thinking\` block`;
  }
  return null;
}

export function sendInvalid(out: ServerResponse, message: string): void {
  sendJson(out, 400, { type: 'error', error: { type: 'invalid_request_error', message } });
}

export function sendPromptTooLong(out: ServerResponse, tokens: number, size: number): void {
  sendInvalid(out, `prompt is too long: ${tokens} tokens > ${size} maximum`);
}

/** A block of a stream: its start, then its deltas. */
type Streamed = readonly [start: object, ...deltas: object[]];

function thinkingBlock(body: Body): Streamed {
  return [
    { type: 'thinking', thinking: '', signature: '' },
    { type: 'thinking_delta', thinking: THOUGHT },
    { type: 'signature_delta', signature: signatureOf(body.system, itemsOf(body)) },
  ];
}

function answerBlock({ id, answer }: Reply): Streamed {
  if (typeof answer === 'string') {
    return [
      { type: 'text', text: '' },
      { type: 'text_delta', text: answer },
    ];
  }
  return [
    { type: 'tool_use', id: `toolu_${id}`, name: answer.name, input: {} },
    { type: 'input_json_delta', partial_json: JSON.stringify(answer.arguments) },
  ];
}

/** Always a stream, because Claude Code asks for nothing else. */
export function sendMessage(out: ServerResponse, body: Body, reply: Reply): void {
  const usage = {
    input_tokens: reply.inputTokens - reply.cacheReadTokens - reply.cacheWriteTokens,
    cache_read_input_tokens: reply.cacheReadTokens,
    cache_creation_input_tokens: reply.cacheWriteTokens,
    output_tokens: 1,
  };
  const head = { id: `msg_${reply.id}`, type: 'message', role: 'assistant', model: body.model };
  const blocks = body.thinking ? [thinkingBlock(body), answerBlock(reply)] : [answerBlock(reply)];
  const stop_reason = typeof reply.answer === 'string' ? 'end_turn' : 'tool_use';
  const events = [
    { type: 'message_start', message: { ...head, content: [], stop_reason: null, usage } },
    ...blocks.flatMap(([content_block, ...deltas], index) => [
      { type: 'content_block_start', index, content_block },
      ...deltas.map((delta) => ({ type: 'content_block_delta', index, delta })),
      { type: 'content_block_stop', index },
    ]),
    { type: 'message_delta', delta: { stop_reason }, usage: { output_tokens: reply.outputTokens } },
    { type: 'message_stop' },
  ];
  out.writeHead(200, { 'content-type': 'text/event-stream' });
  for (const event of events) out.write(`event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`);
  out.end();
}
