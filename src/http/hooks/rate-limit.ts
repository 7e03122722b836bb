/** The limit of FASTPACA_RATE_LIMIT: requests a minute for each client. */
import rateLimit, { type FastifyRateLimitStore } from '@fastify/rate-limit';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { ApiError } from '../../base/errors.ts';
import { LruCache } from '../../base/lru-cache.ts';
import { clientOf } from './callers.ts';

const RATE_WINDOW_MS = 60_000;
/** Beyond it, the rate limit forgets the client that has been silent for longest. */
const CLIENTS_MAX = 10_000;

/** Limits every route registered on `api` afterwards to `max` requests a minute per client. */
export async function limitRate(
  api: FastifyInstance,
  max: number,
  isExempt: (request: FastifyRequest) => boolean,
): Promise<void> {
  // Not `global`: that would count after the hooks of `api`, so refused keys would not count.
  await api.register(rateLimit, {
    global: false,
    store: RequestCounts,
    max,
    timeWindow: RATE_WINDOW_MS,
    keyGenerator: clientOf,
    allowList: isExempt,
    errorResponseBuilder: (_request, { ttl }) => {
      const seconds = Math.max(1, Math.ceil(ttl / 1000));
      return new ApiError(
        'rate_limited',
        `This client has used its ${max} requests of this minute. Retry in ${seconds} s.`,
        {},
        seconds,
      );
    },
  });
  api.addHook('onRequest', api.rateLimit());
}

/** The store of the plugin uses the wall clock, which would refuse clients for long after a jump back. */
class RequestCounts implements FastifyRateLimitStore {
  private readonly windows = new LruCache<{ count: number; readonly endsMs: number }>(
    CLIENTS_MAX,
    () => 1,
  );

  incr(
    client: string,
    done: (error: null, result: { current: number; ttl: number }) => void,
    windowMs: number,
  ): void {
    const now = performance.now();
    const known = this.windows.get(client);
    const window =
      known === undefined || known.endsMs <= now ? { count: 0, endsMs: now + windowMs } : known;
    window.count++;
    this.windows.keep(client, window);
    done(null, { current: window.count, ttl: window.endsMs - now });
  }

  child(): this {
    return this;
  }
}
