/** Limits of FASTPACA_TENANT_LIMITS, and the metrics of each tenant. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { coversPattern } from '../../base/rights.ts';
import { limitsOf, type Limits } from '../../config/access-settings.ts';
import { ApiError } from '../../base/errors.ts';
import { checking } from './guards.ts';
import { clientOf, isUser, onceEnded } from './callers.ts';
import { isReading } from './rights.ts';
import { ContextQuota } from './context-quota.ts';
import { announcedBytes } from './memory-limits.ts';
import { bodyOf, type RouteDeps } from '../operation.ts';

const MINUTE_MS = 60_000;
/** All users of a tenant together get its `requests` and `bytes` so many times. */
const USERS_TIMES = 10;
/** The node turns these away. Other errors come after the work, and would be free without end. */
const REFUSALS: ReadonlySet<number> = new Set([413, 429, 503]);

type Counted = 'requests' | 'bytes';
/** Of one minute. It may reach `times` the limit; `who` begins the refusal. */
type Count = Record<Counted, number> & { readonly who: string; readonly times: number };

interface Usage {
  readonly limits: Limits;
  readonly quota: ContextQuota | null;
  readonly counts: ReturnType<RouteDeps['metrics']['ofTenant']>;
  /** End of the minute that `requests` and `bytes` count, in performance.now(). */
  endsMs: number;
  readonly minute: Map<string, Count>;
  streams: number;
  /** Open streams of each user who has some. */
  readonly userStreams: Map<string, number>;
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
  api.addHook('preHandler', (request, reply, done) => {
    if (request.grant.tenant === '' || isReading(request.method)) return done();
    usages.admitBody(request, reply).then(() => done(), done);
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
  admit(request: FastifyRequest, reply: FastifyReply): void {
    const usage = this.#usageOf(request.grant.tenant);
    const { raw } = reply;
    usage.open++;
    onceEnded(reply, () => {
      usage.open--;
      usage.counts.answered(raw.statusCode);
    });
    if (usage.limits.requests !== undefined || usage.limits.bytes !== undefined) {
      const counts = countsOf(usage, request);
      const refund = charge(usage, counts, ['requests', 1]);
      onceEnded(reply, () => {
        const isUnsent = announcedBytes(request) !== 0 && request.body === undefined;
        if (isUnsent || REFUSALS.has(raw.statusCode)) refund();
      });
      assertRoom(usage, counts, ['bytes', announcedBytes(request) ?? 0]);
    }
    if (request.call.lasting === 'stream') this.#admitStream(usage, request, reply);
  }

  #admitStream(usage: Usage, request: FastifyRequest, reply: FastifyReply): void {
    const { grant } = request;
    const { streams = this.#deps.streamsMax } = usage.limits;
    const { userStreams, counts } = usage;
    const user = isUser(grant) && !coversPattern(grant, '*') ? clientOf(request) : null;
    const own = user === null ? 0 : (userStreams.get(user) ?? 0);
    if (usage.streams >= streams || own >= streams / 2) {
      const [who, open] = usage.streams >= streams ? ['tenant', streams] : ['user', own];
      const message = `This ${who} has ${open} open streams on this node, its limit. Close one.`;
      throw new ApiError('rate_limited', message, { limit: 'streams' });
    }
    const add = (count: number): void => {
      usage.streams += count;
      counts.streams += count;
      if (user === null) return;
      userStreams.set(user, (userStreams.get(user) ?? 0) + count);
      if (userStreams.get(user) === 0) userStreams.delete(user);
    };
    add(1);
    onceEnded(reply, () => add(-1));
  }

  /** Counts a body once it has arrived. Rejects with ApiError rate_limited, payload_too_large. */
  async admitBody(request: FastifyRequest, reply: FastifyReply): Promise<void> {
    const { grant, call, params } = request;
    const usage = this.#usageOf(grant.tenant);
    const bytes = bodyOf(request).length;
    usage.counts.bytes += bytes;
    if (usage.limits.bytes !== undefined) {
      const refund = charge(usage, countsOf(usage, request), ['bytes', bytes]);
      onceEnded(reply, () => {
        if (REFUSALS.has(reply.raw.statusCode)) refund();
      });
    }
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
      const [minute, userStreams] = [new Map(), new Map()];
      usage = { limits, quota, counts, endsMs: 0, minute, streams: 0, userStreams, open: 0 };
      this.#usages.set(tenant, usage);
    }
    if (now >= usage.endsMs) {
      usage.endsMs = now + MINUTE_MS;
      usage.minute.clear();
    }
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

/** The counts that a request adds to: of its client, and for a user also of all users together. */
function countsOf({ minute }: Usage, request: FastifyRequest): Count[] {
  const countOf = (name: string, who: string, times: number): Count => {
    const count = minute.get(name) ?? { who, times, requests: 0, bytes: 0 };
    minute.set(name, count);
    return count;
  };
  if (!isUser(request.grant)) return [countOf('keys', 'This tenant has used its', 1)];
  const users = countOf('users', 'The users of this tenant have used their', USERS_TIMES);
  return [countOf(clientOf(request), 'This user has used its', 1), users];
}

/** Throws ApiError rate_limited, payload_too_large. */
function assertRoom(usage: Usage, counts: Count[], [limit, amount]: [Counted, number]): void {
  const max = usage.limits[limit] ?? Infinity;
  if (amount > max) {
    const message = `The body has ${amount} bytes, and this tenant may send ${max} in a minute.`;
    throw new ApiError('payload_too_large', message);
  }
  const full = counts.find((count) => count[limit] + amount > max * count.times);
  if (full === undefined) return;
  const seconds = Math.max(1, Math.ceil((usage.endsMs - performance.now()) / 1000));
  const message = `${full.who} ${max * full.times} ${limit} of this minute. Retry in ${seconds} s.`;
  throw new ApiError('rate_limited', message, { limit }, seconds);
}

/** Returns a function that takes it back. Throws as assertRoom. */
function charge(usage: Usage, counts: Count[], [limit, amount]: [Counted, number]): () => void {
  assertRoom(usage, counts, [limit, amount]);
  for (const count of counts) count[limit] += amount;
  return () => {
    for (const count of counts) count[limit] -= amount;
  };
}
