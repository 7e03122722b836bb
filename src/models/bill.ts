/** Adds a call of the upstream to the bill of a context. */
import { randomUUID } from 'node:crypto';
import type { JsonObject } from '../base/json.ts';
import { readReport, type ContextService } from '../service/index.ts';
import { persist } from './persist.ts';
import type { Upstream } from './upstream.ts';

type Parts = { readonly store: Pick<ContextService, 'usage'>; readonly upstream: Upstream };

interface BilledCall {
  /** Begins the call's id. That is ours, because some servers repeat theirs. */
  readonly by: string;
  readonly context: string;
  /** As requested. */
  readonly model: string;
  /** Of the window that was sent. */
  readonly version?: number | undefined;
  readonly isAside: boolean;
}

export async function billCall(parts: Parts, call: BilledCall, response: JsonObject) {
  const { by, context, model, version, isAside } = call;
  const text = (name: string) => (typeof response[name] === 'string' ? response[name] : null);
  const fields = {
    id: `${by}-${randomUUID()}`,
    provider: parts.upstream.url,
    model: text('model') || model,
    service_tier: text('service_tier'),
    ...(version !== undefined && { version }),
  };
  // A usage that cannot be read leaves the call unmeasured.
  const measured = readReport({ ...fields, usage: Object(response['usage']) }, isAside);
  const report = await measured.catch(() => readReport(fields, isAside));
  await persist(() => parts.store.usage(context, report));
}
