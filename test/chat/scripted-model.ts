/** A model of the AI SDK that plays one script for each call, and can pause in it. */
import type { UIMessage } from 'ai';
import { MockLanguageModelV4 } from 'ai/test';

type Result = Awaited<ReturnType<MockLanguageModelV4['doStream']>>;
/** Stream parts. The model waits for a promise among them. */
export type Script = readonly object[];

export const NEVER = new Promise<void>(() => undefined);

export const question = (id: string): UIMessage<object> => ({
  id,
  role: 'user',
  parts: [{ type: 'text', text: id }],
});

export const says = (delta: string): Script => [
  { type: 'text-start', id: 't' },
  { type: 'text-delta', id: 't', delta },
  { type: 'text-end', id: 't' },
];

export const thinks = (signature: string): Script => [
  { type: 'reasoning-start', id: 'r' },
  {
    type: 'reasoning-delta',
    id: 'r',
    delta: 'Hm.',
    providerMetadata: { anthropic: { signature } },
  },
  { type: 'reasoning-end', id: 'r' },
];

export const calls = (toolName: string): Script => [
  { type: 'tool-call', toolCallId: `call-${toolName}`, toolName, input: '{"n":1}' },
];

/** Token counts of the call. */
export const counts = (total: number, cacheRead: number): Script => [
  { usage: { inputTokens: { total, cacheRead }, outputTokens: { total: 7 } } },
];

export function scripted(...scripts: Script[]): MockLanguageModelV4 {
  async function* play(script: Script): AsyncGenerator<object> {
    for (const step of script) {
      if (step instanceof Promise) await step;
      else if (!('usage' in step)) yield step;
    }
    const unified = script.some((step) => 'toolName' in step) ? 'tool-calls' : 'stop';
    yield {
      type: 'finish',
      finishReason: { unified },
      usage: { inputTokens: {}, outputTokens: {} },
      ...script.find((step) => 'usage' in step),
    };
  }
  const doStream = async () =>
    ({ stream: ReadableStream.from(play(scripts.shift() ?? [])) }) as Result;
  return new MockLanguageModelV4({ doStream });
}
