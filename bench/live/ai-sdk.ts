/** Live answers of `streamText`, each read by the page that asked and by a page that resumes. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import * as ai from 'ai';
import { MockLanguageModelV4 } from 'ai/test';
import type * as Adapter from '../../sdk/src/ai-sdk.ts';
import { loadSdk } from '../applications/fastpaca.ts';
import { loadPackage } from '../packages/index.ts';
import { ask, connect } from './redis.ts';
import { QUESTION, type Turn } from './turn.ts';
import type { Connection, LiveApplication } from '../applications/types.ts';

type Events = ReadableStream<Uint8Array | string> | null | undefined;

interface ResumableStreams {
  createNewResumableStream(id: string, make: () => ReadableStream<string>): Promise<unknown>;
  resumeExistingStream(id: string): Promise<Events>;
}

function question(): ai.UIMessage {
  return { id: ai.generateId(), role: 'user', parts: [{ type: 'text', text: QUESTION }] };
}

function modelOf(turn: Turn): MockLanguageModelV4 {
  const usage = {
    inputTokens: { total: 11, noCache: undefined, cacheRead: undefined, cacheWrite: undefined },
    outputTokens: { total: turn.tokens, text: undefined, reasoning: undefined },
  };
  return new MockLanguageModelV4({
    doStream: async () => ({
      stream: new ReadableStream({
        async start(controller) {
          controller.enqueue({ type: 'text-start', id: 't' });
          await turn.generate((chunk) => controller.enqueue(chunk));
          controller.enqueue({ type: 'text-end', id: 't' });
          controller.enqueue({
            type: 'finish',
            finishReason: { unified: 'stop', raw: undefined },
            usage,
          });
          controller.close();
        },
      }),
    }),
  });
}

async function readEvents(events: Events, reader: Turn['reader']): Promise<void> {
  if (!events) throw new Error('found no answer to read');
  const decoder = new TextDecoder();
  let rest = '';
  for await (const piece of events) {
    const text = typeof piece === 'string' ? piece : decoder.decode(piece, { stream: true });
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) {
      if (!line.startsWith('data: {')) continue;
      const chunk: ai.UIMessageChunk = JSON.parse(line.slice('data: '.length));
      if (chunk.type === 'error') throw new Error(chunk.errorText);
      if (chunk.type === 'text-delta') reader.read(chunk.delta);
    }
  }
}

async function readBoth(turn: Turn, response: Response, resumed: Promise<Events>): Promise<void> {
  await Promise.all([
    readEvents(response.body, turn.page),
    resumed.then((events) => readEvents(events, turn.reader)),
  ]);
  turn.page.check(turn.tokens);
}

export async function answer({ urls, root }: Connection): Promise<LiveApplication> {
  const adapter: typeof Adapter = await import(pathToFileURL(join(root, 'sdk/src/ai-sdk.ts')).href);
  const store = adapter.createChatStore((await loadSdk(root)).createClient({ baseUrl: urls }));
  return async (turn) => {
    const response = await store.answer({ id: turn.id, message: question(), model: modelOf(turn) });
    await readBoth(
      turn,
      response,
      store.resume(turn.id).then(({ body }) => body),
    );
  };
}

/** Follows the AI SDK's guide to resumable streams. The chat is kept in the same Redis. */
export async function resumableStream(connection: Connection): Promise<LiveApplication> {
  const { createResumableStreamContext } = await loadPackage<{
    createResumableStreamContext(options: object): ResumableStreams;
  }>('resumable-stream');
  const { publisher: redis, subscriber } = await connect(connection);
  const streams = createResumableStreamContext({ waitUntil: null, publisher: redis, subscriber });
  return async (turn) => {
    const active = `${turn.id}:active`;
    const publish = async (stream: ReadableStream<string>): Promise<void> => {
      const streamId = ai.generateId();
      await streams.createNewResumableStream(streamId, () => stream);
      await redis.set(active, streamId);
    };
    const resume = async (): Promise<Events> =>
      streams.resumeExistingStream((await redis.get(active)) ?? '');
    const originalMessages = await ask(redis, turn.id, question());
    const messages = await ai.convertToModelMessages(originalMessages);
    const published = Promise.withResolvers<void>();
    const response = ai.createUIMessageStreamResponse({
      stream: ai.toUIMessageStream({
        stream: ai.streamText({ model: modelOf(turn), messages }).stream,
        originalMessages,
        generateMessageId: ai.generateId,
        async onEnd({ responseMessage }) {
          await Promise.all([
            redis.rPush(turn.id, JSON.stringify(responseMessage)),
            redis.del(active),
          ]);
        },
      }),
      consumeSseStream: ({ stream }) => published.resolve(publish(stream)),
    });
    await readBoth(turn, response, published.promise.then(resume));
  };
}
