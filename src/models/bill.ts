/** Adds a call of the upstream to the bill of a context. */
import type { JsonObject } from '../base/json.ts';
import { readReport, type ContextService } from '../service/index.ts';
import { persist } from './persist.ts';
import type { Upstream } from './upstream.ts';

interface BilledCall {
  /** Ours, because some servers repeat theirs. */
  readonly id: string;
  /** As requested. */
  readonly model: string;
  /** Of the window that was sent. */
  readonly version?: number | undefined;
  readonly isAside: boolean;
}

export async function billCall(
  {
    store,
    upstream,
  }: { readonly store: Pick<ContextService, 'usage'>; readonly upstream: Upstream },
  context: string,
  response: JsonObject,
  { id, model, version, isAside }: BilledCall,
): Promise<void> {
  const text = (name: string) => (typeof response[name] === 'string' ? response[name] : null);
  const names = {
    provider: upstream.url,
    model: text('model') || model,
    service_tier: text('service_tier'),
  };
  const call = { id, ...names, ...(version !== undefined && { version }) };
  const usage = Object(response['usage']);
  // A usage that cannot be read leaves the call unmeasured.
  const report = await readReport({ ...call, usage }, isAside).catch(() =>
    readReport(call, isAside),
  );
  await persist(() => store.usage(context, report));
}
