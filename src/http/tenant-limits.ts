/** Limits of FASTPACA_TENANT_LIMITS, and the metrics of each tenant. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { limitsOf, type Limits } from '../access-settings.ts';
import { ApiError } from '../errors.ts';
import { checking } from './access.ts';
import { onceEnded } from './callers.ts';
import { ContextQuota } from './context-quota.ts';
import { bodyOf, type RouteDeps } from './operation.ts';

const MINUTE_MS = 60_000;

interface Usage {
  readonly limits: Limits;
  readonly quota: ContextQuota | null;
  readonly counts: ReturnType<RouteDeps['metrics']['ofTenant']>;
  /** End of the minute that `requests` and `bytes` count, in performance.now(). */
  endsMs: number;
  requests: number;
  bytes: number;
  streams: number;
  /** Requests that have not ended, streams among them. */
  open: number;
}

type LimitDeps = Pick<RouteDeps, 'config' | 'metrics' | 'tenants' | 'store'> & {
  /** Open streams of a tenant without a limit of its own. */
  readonly streamsMax: number;
};

/** Limits every route registered on `api` afterwards. Call it after the hooks of callers. */
export function limitTenants(api: FastifyInstance, deps: LimitDeps): void {
  const usages = new TenantUsages(deps);
  const admit = (request: FastifyRequest, reply: FastifyReply): void => {
    if (request.grant.tenant !== '') usages.admit(request, reply);
  };
  api.addHook('onRequest', checking(admit));
  const limits = [...deps.config.tenantLimits.values()];
  if (limits.every(({ bytes, contexts }) => bytes === undefined && contexts === undefined)) return;
  api.addHook('preHandler', async (request, reply) => {
    if (request.grant.tenant !== '') await usages.admitBody(request, reply);
  });
}

class TenantUsages {
  readonly #deps: LimitDeps;
  readonly #usages = new Map<string, Usage>();
  #sweepMs = 0;

  constructor(deps: LimitDeps) {
    this.#deps = deps;
  }

  /** Throws ApiError rate_limited, payload_too_large. */
  admit({ grant: { tenant }, call, headers }: FastifyRequest, reply: FastifyReply): void {
    const usage = this.#usageOf(tenant);
    const { counts } = usage;
    const { requests = Infinity, streams = this.#deps.streamsMax } = usage.limits;
    let held = 0;
    usage.open++;
    onceEnded(reply, () => {
      usage.open--;
      usage.streams -= held;
      counts.streams -= held;
      counts.answered(reply.raw.statusCode);
      held = 0;
    });
    if (usage.requests++ >= requests) throw usedUp(usage, `${requests} requests`);
    addBytes(usage, Number(headers['content-length'] ?? 0));
    if (call.lasting !== 'stream' || reply.raw.req.socket.destroyed) return;
    if (usage.streams >= streams) {
      const message = `This tenant has ${streams} open streams on this node, its limit. Close one.`;
      throw new ApiError('rate_limited', message, { limit: 'streams' });
    }
    held = 1;
    usage.streams++;
    counts.streams++;
  }

  /** Rejects with ApiError rate_limited, payload_too_large. */
  async admitBody(request: FastifyRequest, reply: FastifyReply): Promise<void> {
    const { grant, call, headers, params } = request;
    const usage = this.#usageOf(grant.tenant);
    if (headers['content-length'] === undefined) addBytes(usage, bodyOf(request).length);
    const { quota } = usage;
    if (quota === null || call.creates === undefined) return;
    const id = call.creates === 'this' ? (params as { id: string }).id : null;
    onceEnded(reply, await quota.admit(id));
  }

  #usageOf(tenant: string): Usage {
    const now = performance.now();
    if (now >= this.#sweepMs) this.#sweep(now);
    let usage = this.#usages.get(tenant);
    if (usage === undefined) {
      const limits = limitsOf(this.#deps.config.tenantLimits, tenant);
      const max = limits.contexts;
      const quota = max === undefined ? null : new ContextQuota({ ...this.#deps, tenant, max });
      const counts = this.#deps.metrics.ofTenant(tenant);
      usage = { limits, quota, counts, endsMs: 0, requests: 0, bytes: 0, streams: 0, open: 0 };
      this.#usages.set(tenant, usage);
    }
    if (now >= usage.endsMs)
      Object.assign(usage, { endsMs: now + MINUTE_MS, requests: 0, bytes: 0 });
    return usage;
  }

  /** Forgets the tenants that have been silent for a minute. */
  #sweep(now: number): void {
    this.#sweepMs = now + MINUTE_MS;
    for (const [tenant, { open, endsMs }] of this.#usages) {
      if (open === 0 && endsMs <= now) this.#usages.delete(tenant);
    }
  }
}

/** Throws ApiError rate_limited, payload_too_large. */
function addBytes(usage: Usage, bytes: number): void {
  const { bytes: max = Infinity } = usage.limits;
  if (bytes > max) {
    const message = `The body has ${bytes} bytes, and this tenant may send ${max} in a minute.`;
    throw new ApiError('payload_too_large', message);
  }
  if (usage.bytes + bytes > max) throw usedUp(usage, `${max} bytes`);
  usage.bytes += bytes;
  usage.counts.bytes += bytes;
}

function usedUp({ endsMs }: Usage, amount: `${number} ${'requests' | 'bytes'}`): ApiError {
  const seconds = Math.max(1, Math.ceil((endsMs - performance.now()) / 1000));
  const message = `This tenant has used its ${amount} of this minute. Retry in ${seconds} s.`;
  return new ApiError('rate_limited', message, { limit: amount.split(' ')[1] ?? '' }, seconds);
}
