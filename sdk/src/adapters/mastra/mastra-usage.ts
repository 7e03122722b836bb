/** Processor that reports an agent's model calls to its thread. Mastra tells a store no usage. */
import type { StorageThreadType as Thread } from '@mastra/core/memory';
import type { InputProcessor, OutputProcessor } from '@mastra/core/processors';
import type { ProcessLLMResponseArgs } from '@mastra/core/processors';
import type { LanguageModelUsage, ProviderMetadata } from '@mastra/core/stream';
import { hostedCallsIn, withHostedTools } from '../hosted-tools.ts';
import { OUTPUT, providerOf, tierOf } from '../provider-packages.ts';
import { asUnfinished, Reports, type Report, type UsageOptions } from '../usage.ts';
import type { MastraContexts } from './mastra-contexts.ts';

export type WithUsageOptions = Pick<UsageOptions, 'waitUntil'>;
export type UsageProcessor = InputProcessor & OutputProcessor;

/** Of one run. */
interface State {
  send?: (report: Report) => void;
  /** The call under way. Mastra shows no response of a call that is stopped or breaks off. */
  open?: Report | undefined;
}

/** Payload of the last chunk of a call. */
interface Finish {
  stepResult?: { reason?: string };
  output?: { usage?: LanguageModelUsage };
  metadata?: { providerMetadata?: ProviderMetadata };
}

export function usageProcessor(
  contexts: MastraContexts,
  { waitUntil }: WithUsageOptions,
): UsageProcessor {
  async function senderTo({ id, resourceId }: Thread): Promise<(report: Report) => void> {
    const [reports, context] = [new Reports({ waitUntil }), await contexts.of('thread', id)];
    reports.after(context, () => contexts.prepareThread(id, resourceId)).catch(console.error);
    // Mastra chooses the prompt, so no call calibrates.
    return (report) => reports.send(context, { ...report, calibrate: false });
  }
  function close(state: State, report: Report | undefined): void {
    state.open = undefined;
    if (report !== undefined) state.send?.(report);
  }
  return {
    id: 'fastpaca-usage',
    processInputStep({ tools = {} }) {
      // A sub-agent's first write must know its user.
      for (const name of Object.keys(tools)) contexts.offered.note(name);
      return undefined;
    },
    async processLLMRequest({ requestContext, model, ...args }) {
      const state: State = args.state;
      const memory = requestContext?.get('MastraMemory') as { thread?: Thread } | undefined;
      if (memory?.thread) state.send ??= await senderTo(memory.thread);
      close(state, state.open);
      state.open = { provider: model.provider, model: model.modelId };
    },
    processLLMResponse: (response) => close(response.state, reportOf(response)),
    processOutputStep({ state, finishReason, messageList }) {
      // Mastra shows no response that comes from its cache either.
      if (finishReason && finishReason !== 'error') close(state, undefined);
      return messageList;
    },
    processOutputResult({ state, result, messageList }) {
      if (/aborted|error/.test(result.finishReason)) close(state, (state as State).open);
      return messageList;
    },
  };
}

function reportOf({ chunks, model, ...response }: ProcessLLMResponseArgs): Report | undefined {
  const last = (type: string): unknown => chunks.findLast((chunk) => chunk.type === type)?.payload;
  const { stepResult, output, metadata } = (last('finish') ?? {}) as Finish;
  const isRefused = last('error') && !chunks.some(({ type }) => OUTPUT.test(type));
  if (response.fromCache || (isRefused && !output?.usage?.totalTokens)) return undefined;
  const { id, modelId } = (last('response-metadata') ?? {}) as { id?: string; modelId?: string };
  const request = response.request as { url?: string; body?: Report } | undefined;
  const usage = output?.usage && usageOf(output.usage, metadata?.providerMetadata?.['anthropic']);
  const parts = chunks.map(({ type, payload }) => ({ ...(payload as object), type }));
  const told = withHostedTools(usage, hostedCallsIn(parts));
  return {
    id,
    provider: providerOf(model.provider, request?.url),
    model: modelId || model.modelId,
    service_tier: tierOf(metadata?.providerMetadata) ?? request?.body?.service_tier,
    usage: isInterrupted(stepResult) ? asUnfinished(told) : told,
  };
}

/** The stream has closed before the provider's last event. */
function isInterrupted(result: Finish['stepResult']): boolean {
  return result?.reason === 'interrupted';
}

/** Anthropic's package for the AI SDK 5 leaves the cache out of the input, as Anthropic does. */
function usageOf(usage: LanguageModelUsage, anthropic: ProviderMetadata[string] | undefined) {
  const raw = usage.raw as { readonly inputTokens?: unknown } | null | undefined;
  if (!anthropic || typeof raw?.inputTokens !== 'number') return usage;
  return {
    ...(anthropic['usage'] as object | undefined),
    input_tokens: usage.inputTokens,
    output_tokens: usage.outputTokens,
    cache_read_input_tokens: usage.cachedInputTokens,
    cache_creation_input_tokens: anthropic['cacheCreationInputTokens'],
  };
}
