/** A callback handler that reports calls as they end, whether or not their answers are stored. */
import type { CallbackHandlerMethods } from '@langchain/core/callbacks/base';
import type { Context } from '../../client/context.ts';
import type { Report, Reports } from '../usage.ts';
import type { Answer, KnownAnswers } from './model-calls.ts';

export type UsageHandler = CallbackHandlerMethods & { readonly awaitHandlers?: true };

interface Run {
  readonly request: Report;
  readonly signal: AbortSignal | undefined;
  /** Of the answer, once it has begun. */
  id?: string;
}

export function usageHandler(
  context: Context,
  known: KnownAnswers,
  reports: Reports,
): UsageHandler {
  const runs = new Map<string, Run>();
  const send = ({ request }: Run, { model, service_tier, ...report }: Report): void => {
    const told = { ...(model && { model }), ...(service_tier && { service_tier }) };
    // The first call of a conversation may end before its first write.
    reports.send(context, { ...report, ...request, ...told, create: true });
  };
  return {
    // In LangChain's background queue, the handler would see an answer after the store does.
    awaitHandlers: true,
    handleChatModelStart(model, _messages, runId, _parent, extra, _tags, metadata) {
      const { options, invocation_params: params } = extra as Record<string, Record<string, never>>;
      const { ls_provider, ls_model_name } = metadata as Record<string, string>;
      const url = 'kwargs' in model ? model.kwargs['configuration']?.baseURL : undefined;
      const tier = params?.['service_tier'];
      const request = { provider: url ?? ls_provider, model: ls_model_name, service_tier: tier };
      runs.set(runId, { request, signal: options?.['signal'] });
    },
    handleLLMNewToken(_token, _index, runId, _parent, _tags, fields) {
      const run = runs.get(runId);
      const { message } = (fields?.chunk ?? {}) as { message?: Answer };
      if (run) run.id ??= message?.id ?? `run-${runId}`;
    },
    handleLLMEnd({ generations }, runId) {
      const run = runs.get(runId);
      // Each choice of a call has the usage of all.
      if (run) for (const report of known.take(context, generations[0]?.[0])) send(run, report);
      runs.delete(runId);
    },
    handleLLMError(_error, runId) {
      const run = runs.get(runId);
      if (run?.id || run?.signal?.aborted) send(run, { id: run.id ?? `run-${runId}` });
      runs.delete(runId);
    },
  };
}
