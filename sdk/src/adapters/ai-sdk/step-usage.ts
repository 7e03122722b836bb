/** Finds the model calls of an answer in the callbacks of `streamText`. */
import type { LanguageModelCallEndEvent as CallEnd, ProviderMetadata } from 'ai';
import { randomId } from '../../client/context.ts';
import { hostedCallsIn, withHostedTools } from '../hosted-tools.ts';
import { OUTPUT, providerOf, tierOf } from '../provider-packages.ts';
import { asUnfinished, type Report } from '../usage.ts';

interface Part {
  readonly type: string;
  readonly kind?: string;
  readonly providerMetadata?: ProviderMetadata | undefined;
}

/** Ids of the newest calls of this process, each after that of its context. */
const usedIds = new Set<string>();
const USED_IDS_MAX = 1000;

/** Some servers give every answer the same id, and reports with one id are one call. */
function unusedId(context: string, id: string | null | undefined): string {
  if (!id) return randomId();
  const key = `${context} ${id}`;
  const isUsed = usedIds.delete(key);
  usedIds.add(key);
  if (usedIds.size > USED_IDS_MAX) usedIds.delete(usedIds.values().next().value ?? '');
  return isUsed ? `${id}-${randomId()}` : id;
}

/** `isWindow`: the first call of the answer is sent only the window. */
export function watchCalls(context: string, send: (report: Report) => void, isWindow: boolean) {
  /** The call under way. After `close` it has its id, by which a late end replaces the report. */
  let call: Report = {};
  let state: 'sent' | 'answering' | 'closed' = 'closed';

  function see({ type, kind, providerMetadata }: Part): void {
    if (state === 'closed') return;
    if (OUTPUT.test(type)) state = 'answering';
    // Claude tells the input in advance.
    if (kind !== 'anthropic.message_start') return;
    const { id, model, usage: early } = { ...providerMetadata?.['anthropic'] } as Report;
    const usage = asUnfinished(early);
    call = { ...call, id: call.id ?? unusedId(context, id), model: model ?? call.model, usage };
  }

  /** Reports a call without an end. If it neither answered nor was stopped, it was refused. */
  function close(isStopped: boolean): void {
    call = { ...call, id: call.id || randomId() };
    if (state === 'answering' || (state === 'sent' && isStopped)) send(call);
    state = 'closed';
  }

  function start(provider: string, model: string, service_tier: string | undefined): void {
    close(false);
    [call, state] = [{ provider, model, service_tier, calibrate: false }, 'sent'];
  }

  function end({ content, usage, ...event }: CallEnd): void {
    content.forEach(see);
    if (event.finishReason === 'error' && !usage.totalTokens) return close(false);
    // The input includes what the provider's own tools found. Some show only their sources.
    const hasSearched = content.some(
      (part) => part.type === 'source' || ('providerExecuted' in part && part.providerExecuted),
    );
    const told = withHostedTools(usage, hostedCallsIn(content));
    const counts = event.finishReason === 'interrupted' ? asUnfinished(told) : told;
    send({
      id: call.id || unusedId(context, event.responseId),
      provider: providerOf(event.provider, event.request?.url),
      model: event.modelId,
      // The package for Chat Completions drops the tier of the response.
      service_tier: tierOf(event.providerMetadata) ?? call.service_tier,
      usage: usage.totalTokens ? counts : call.usage,
      calibrate: isWindow && !hasSearched && Boolean(usage.totalTokens),
    });
    [isWindow, state] = [false, 'closed'];
  }

  return { start, see, end, close };
}
