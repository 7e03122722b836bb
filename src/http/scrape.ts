/** Decides which series a scrape of /metrics gets. */
import type { FastifyRequest } from 'fastify';
import { ApiError } from '../base/errors.ts';
import { hasKeys } from '../config/exposure.ts';
import { bearerOf, hasToken, type PageGuard } from './hooks/guards.ts';
import type { RouteDeps } from './operation.ts';

/** Lines of series that name a customer or a conversation. Amounts of money are only counted by `app`. */
const PRIVATE_SERIES = /^\w+\{(?:[^\n]*,)?(?:tenant|app|context_id)="[^\n]*\n/gm;

/** Throws ApiError unauthorized, invalid_request. */
export async function scrape(
  request: FastifyRequest,
  { config, authenticator, metrics }: RouteDeps,
  pages: PageGuard,
): Promise<string> {
  const { metricsToken } = config;
  if (authenticator.isOperatorKey(bearerOf(request))) return metrics.registry.metrics();
  if (metricsToken !== null) {
    if (hasToken(request, metricsToken)) return metrics.registry.metrics();
    throw new ApiError(
      'unauthorized',
      "Send FASTPACA_METRICS_TOKEN or an operator's key as Authorization: Bearer KEY.",
    );
  }
  pages.check(request);
  const all = await metrics.registry.metrics();
  return hasKeys(config) ? all.replace(PRIVATE_SERIES, '') : all;
}
