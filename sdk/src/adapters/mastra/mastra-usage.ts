/** Processor that reports an agent's model calls to its thread. Mastra tells a store no usage. */
import type { StorageThreadType as Thread } from '@mastra/core/memory';
import type { InputProcessor, ProcessLLMResponseArgs } from '@mastra/core/processors';
import type { LanguageModelUsage } from '@mastra/core/stream';
import { firstFreeStep } from '../reports.ts';
import { UsageReporter, type ModelCall, type UsageOptions } from '../usage.ts';
import type { MastraContexts } from './mastra-contexts.ts';

export type WithUsageOptions = Pick<UsageOptions, 'waitUntil'>;

/** Of one run. */
interface State {
  reporter?: Promise<UsageReporter | void>;
}

/** Payload of the last chunk of a call. */
interface Finish {
  output?: { usage?: LanguageModelUsage };
  metadata?: { providerMetadata?: { anthropic?: { cacheCreationInputTokens?: number | null } } };
}

export function usageProcessor(
  contexts: MastraContexts,
  { waitUntil }: WithUsageOptions,
): InputProcessor {
  return {
    id: 'fastpaca-usage',
    processLLMRequest({ requestContext, state }) {
      const memory = requestContext?.get('MastraMemory') as { thread?: Thread } | undefined;
      if (!memory?.thread) return;
      (state as State).reporter ??= reporterOf(contexts, memory.thread).catch(console.error);
    },
    processLLMResponse(response) {
      if (response.fromCache) return;
      const call = callOf(response);
      const sending = (response.state as State).reporter?.then((reporter) => {
        reporter?.add(call);
        return reporter?.settled();
      });
      if (sending !== undefined) waitUntil?.(sending);
    },
  };
}

async function reporterOf(contexts: MastraContexts, thread: Thread): Promise<UsageReporter> {
  const context = await contexts.of('thread', thread.id);
  const info = await contexts.prepareThread(thread.id, thread.resourceId);
  const step = await firstFreeStep(context, info);
  return new UsageReporter(context, { version: info.version, step });
}

function callOf({ chunks, model }: ProcessLLMResponseArgs): ModelCall {
  const last = (type: string): unknown => chunks.findLast((chunk) => chunk.type === type)?.payload;
  const { output, metadata } = (last('finish') ?? {}) as Finish;
  const { modelId } = (last('response-metadata') ?? {}) as { modelId?: string };
  const { inputTokens = 0, cachedInputTokens: cachedTokens = 0, ...usage } = { ...output?.usage };
  const anthropic = metadata?.providerMetadata?.anthropic;
  const cacheWriteTokens = usage.cacheCreationInputTokens ?? anthropic?.cacheCreationInputTokens;
  // Anthropic's provider for the AI SDK 5 leaves the cache out of its input tokens.
  const isOfVersion5 = typeof (usage.raw as LanguageModelUsage | null)?.inputTokens === 'number';
  const omitted = anthropic && isOfVersion5 ? cachedTokens + (cacheWriteTokens ?? 0) : 0;
  return {
    inputTokens: inputTokens + omitted,
    outputTokens: usage.outputTokens,
    cachedTokens,
    cacheWriteTokens,
    model: modelId || model.modelId,
    // Mastra chooses the prompt.
    calibrate: false,
  };
}
