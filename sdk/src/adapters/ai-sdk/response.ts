/** Responses in the AI SDK's stream protocol, and conversion between chunks and messages. */
import type { DynamicToolUIPart, UIMessage, UIMessageChunk } from 'ai';

/** As the AI SDK's own streams. */
const HEADERS = {
  'content-type': 'text/event-stream',
  'cache-control': 'no-cache',
  'x-accel-buffering': 'no',
  'x-vercel-ai-ui-message-stream': 'v1',
};

export const HEARTBEAT_MS = 1000;

export type Send = (chunk: UIMessageChunk) => void;

/** `write` never waits for the reader: at most one answer is buffered. The signal says that it left. */
export function respond(write: (send: Send, signal: AbortSignal) => Promise<void>): Response {
  const left = new AbortController();
  const encoder = new TextEncoder();
  const body = new ReadableStream<Uint8Array>({
    async start(controller) {
      const event = (line: string): void => {
        if (!left.signal.aborted) controller.enqueue(encoder.encode(`${line}\n\n`));
      };
      // Proxies keep the connection, and the first comment tells a page to expect more.
      event(': ping');
      const heartbeat = setInterval(event, HEARTBEAT_MS, ': ping');
      const send: Send = (chunk) => event(`data: ${JSON.stringify(chunk)}`);
      await write(send, left.signal).finally(() => clearInterval(heartbeat));
      event('data: [DONE]');
      if (!left.signal.aborted) controller.close();
    },
    cancel: () => left.abort(),
  });
  return new Response(body, { headers: HEADERS });
}

/** The message that a page makes of the chunks. `anchor`: continued if it is an answer. */
export async function toMessage(
  chunks: readonly UIMessageChunk[],
  anchor: UIMessage,
): Promise<UIMessage> {
  const { createUIMessageStream } = await import('ai');
  return new Promise((resolve, reject) => {
    createUIMessageStream({
      originalMessages: [anchor],
      execute: ({ writer }) => joinDeltas(chunks).forEach((chunk) => writer.write(chunk)),
      onEnd: ({ responseMessage }) => resolve(responseMessage),
    })
      .pipeTo(new WritableStream())
      .catch(reject);
  });
}

/** Makes each run of deltas one chunk, as the AI SDK passes a chunk through several web streams. */
function joinDeltas(chunks: readonly UIMessageChunk[]): UIMessageChunk[] {
  const result: UIMessageChunk[] = [];
  for (const chunk of chunks) {
    const last = result.at(-1);
    const isRun =
      isDelta(chunk) && isDelta(last) && last.type === chunk.type && last.id === chunk.id;
    if (isRun) result[result.length - 1] = { ...last, delta: last.delta + chunk.delta };
    else result.push(chunk);
  }
  return result;
}

function isDelta(chunk?: UIMessageChunk): chunk is Extract<UIMessageChunk, { delta: string }> {
  return chunk !== undefined && 'delta' in chunk && chunk.providerMetadata === undefined;
}

/** Chunks from which a page builds the message again. */
export function toChunks({ id, parts, metadata }: UIMessage): UIMessageChunk[] {
  const chunks = parts.flatMap((part, i): object[] => {
    if (part.type === 'step-start') return [{ type: 'start-step' }];
    if ('toolCallId' in part) return callChunks(part as DynamicToolUIPart);
    if (part.type !== 'text' && part.type !== 'reasoning') return [part];
    const { type, text, state, ...fields } = { id: `stored-${i}`, ...part };
    return [
      { type: `${type}-start`, id: fields.id, providerMetadata: fields.providerMetadata },
      { type: `${type}-delta`, id: fields.id, delta: text },
      ...(state === 'streaming' ? [] : [{ ...fields, type: `${type}-end` }]),
    ];
  });
  return [
    { type: 'start', messageId: id, messageMetadata: metadata },
    ...chunks,
  ] as UIMessageChunk[];
}

function callChunks(part: DynamicToolUIPart): object[] {
  const { toolCallId, state, input, output, errorText, approval, providerExecuted, title } = part;
  const toolName = part.toolName ?? part.type.slice('tool-'.length);
  const dynamic = part.type === 'dynamic-tool';
  const call = {
    toolName,
    dynamic,
    providerExecuted,
    title,
    providerMetadata: part.callProviderMetadata,
  };
  if (state === 'input-available')
    return [{ type: 'tool-input-available', toolCallId, input, ...call }];
  // tool-input-available would make the page run its tool again.
  const chunks: object[] = [
    { type: 'tool-input-start', toolCallId, ...call },
    { type: 'tool-input-delta', toolCallId, inputTextDelta: JSON.stringify(input) ?? '' },
  ];
  if (approval !== undefined) {
    const { id: approvalId, approved, reason } = approval;
    chunks.push({ type: 'tool-approval-request', toolCallId, approvalId });
    if (approved !== undefined)
      chunks.push({ type: 'tool-approval-response', approvalId, approved, reason });
  }
  if (state.startsWith('output-'))
    chunks.push({ type: `tool-${state}`, toolCallId, output, errorText });
  return chunks;
}
