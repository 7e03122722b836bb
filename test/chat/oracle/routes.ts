/** The routes of a chat application: the AI SDK's own, and the two ways to use the chat store. */
import { convertToModelMessages, createUIMessageStreamResponse, generateId } from 'ai';
import { streamText, toUIMessageStream, type UIMessage } from 'ai';
import type { AnswerOptions, AnsweringChatStore, ChatRequest } from '../../../sdk/src/ai-sdk.ts';

export type Call = Pick<
  AnswerOptions,
  'model' | 'tools' | 'instructions' | 'providerOptions' | 'stopWhen' | 'onError'
>;
export type Body = ChatRequest & { readonly messages: UIMessage[] };

export interface Route {
  post(body: Body, call: Call, signal: AbortSignal): Promise<Response>;
  /** The messages of a page that is loaded again. */
  load(shown: UIMessage[]): Promise<UIMessage[]>;
  /** Ends the answer. Default: the page leaves, which aborts the request. */
  readonly stop?: () => Promise<void>;
  /** Absent: the answer does not outlive its page. */
  readonly resume?: () => Promise<Response>;
  /** Resolves when the server has finished its work. */
  settle(shown: UIMessage[]): Promise<unknown>;
}

/** The intended differences of docs/frameworks/ai-sdk.md, applied to the history of the own route. */
function asDocumented(messages: readonly UIMessage[]): UIMessage[] {
  return messages.map((message, i) => {
    const parts: UIMessage['parts'] = [];
    let isChanged = false;
    const endStep = (): void => {
      while (parts.at(-1)?.type === 'reasoning') parts.pop();
    };
    for (const part of withoutLostItems(message.parts)) {
      const { state } = { state: '', ...part };
      if (part.type === 'step-start') endStep();
      if (state === 'approval-requested' && i < messages.length - 1) continue;
      if (part.type === 'reasoning' && isChanged && part.providerMetadata?.['anthropic']) continue;
      const isReordered = 'toolCallId' in part && !wasAsked(part) && wasAsked(parts.at(-1));
      isChanged ||= state === 'output-error' || state === 'output-denied' || isReordered;
      const failed = { state: 'output-error', errorText: 'No result was recorded for this call.' };
      parts.push(state === 'input-available' ? ({ ...part, ...failed } as never) : part);
    }
    endStep();
    return { ...message, parts };
  });
}

function withoutLostItems(parts: UIMessage['parts']): UIMessage['parts'] {
  if (!parts.some((part) => 'state' in part && part.state === 'streaming')) return parts;
  return JSON.parse(JSON.stringify(parts), (name, value) =>
    name === 'itemId' ? undefined : value,
  );
}

function wasAsked(part: object | undefined): boolean {
  return part !== undefined && 'approval' in part && part.approval !== undefined;
}

async function stream(messages: UIMessage[], call: Call, abortSignal: AbortSignal) {
  const prompt = await convertToModelMessages(asDocumented(messages), { tools: call.tools ?? {} });
  const result = streamText({ ...call, messages: prompt, abortSignal });
  return { stream: result.stream, tools: call.tools ?? {}, originalMessages: messages };
}

export function ownRoute(): Route {
  return {
    async post({ messages }, call, signal) {
      const options = { ...(await stream(messages, call, signal)), generateMessageId: generateId };
      return createUIMessageStreamResponse({ stream: toUIMessageStream(options) });
    },
    load: async (shown) => JSON.parse(JSON.stringify(shown)),
    settle: async () => undefined,
  };
}

/** `server` makes a new client and store, as another process has them. */
export function answerRoute(id: string, server: () => AnsweringChatStore): Route {
  const work: Promise<void>[] = [];
  return {
    post: ({ messages, trigger, messageId, seen }, call) =>
      server().answer({
        ...call,
        cache: 'none',
        id,
        messages,
        trigger,
        messageId,
        seen,
        waitUntil: (each) => work.push(each),
      }),
    load: () => server().loadChat(id, { pendingCalls: true }),
    stop: () => server().stop(id),
    resume: () => server().resume(id),
    settle: () => Promise.all(work),
  };
}

/** As the AI SDK's guide to persistence has it, but the model gets what `loadChat` returns. */
export function saveRoute(
  chatId: string,
  server: () => AnsweringChatStore,
  { namesAnswers, passesTools }: { readonly namesAnswers: boolean; readonly passesTools: boolean },
): Route {
  const load = () => server().loadChat(chatId, { pendingCalls: true });
  let saveStopped: ((shown: UIMessage[]) => Promise<void>) | undefined;
  return {
    async post({ messages }, call, signal) {
      const tools = passesTools ? call.tools : undefined;
      const save = (list: UIMessage[]) => server().saveChat({ chatId, messages: list, tools });
      await save(messages);
      signal.addEventListener('abort', () => (saveStopped = save));
      const chunks = toUIMessageStream({
        ...(await stream(await load(), call, signal)),
        originalMessages: messages,
        ...(namesAnswers && { generateMessageId: generateId }),
        onEnd: (end) => (signal.aborted ? undefined : save(end.messages)),
      });
      return createUIMessageStreamResponse({ stream: chunks });
    },
    load,
    async settle(shown) {
      await saveStopped?.(shown);
      saveStopped = undefined;
    },
  };
}
