/**
 * CORS. A page with a token or JWT may make every call, because the token limits it. Without one,
 * only pages of FASTPACA_CORS_ORIGINS can read answers. That list, if set, holds for tokens too.
 */
import cors, { type FastifyCorsOptions } from '@fastify/cors';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Authenticator } from '../access/index.ts';
import { credentialOf } from './callers.ts';

/** How long browsers cache the answer to a preflight. */
const PREFLIGHT_SECONDS = 600;

const COMMON: FastifyCorsOptions = {
  exposedHeaders: [
    'ETag',
    'X-Applied-Index',
    'Retry-After',
    'X-Request-Id',
    'Fastpaca-Node',
    'Fastpaca-Leader',
    'Idempotent-Replayed',
  ],
  maxAge: PREFLIGHT_SECONDS,
  // Answers every OPTIONS request as a preflight.
  strictPreflight: false,
};
const READING: FastifyCorsOptions = {
  ...COMMON,
  methods: ['GET', 'HEAD', 'OPTIONS'],
  allowedHeaders: ['Authorization', 'If-None-Match', 'Last-Event-ID'],
};
/** Allows the headers that the page asks for. */
const WITH_TOKEN: FastifyCorsOptions = {
  ...COMMON,
  methods: ['GET', 'HEAD', 'OPTIONS', 'POST', 'PUT', 'PATCH', 'DELETE'],
};
const NONE: FastifyCorsOptions = { origin: false };

export async function allowOrigins(
  app: FastifyInstance,
  origins: readonly string[],
  authenticator: Pick<Authenticator, 'isForPages'>,
): Promise<void> {
  const origin = origins.length === 0 || origins.includes('*') ? '*' : [...origins];
  const withToken = { ...WITH_TOKEN, origin };
  const without = origins.length === 0 ? NONE : { ...READING, origin };
  const mayHaveToken = (request: FastifyRequest): boolean => {
    const { method, headers, routeOptions } = request;
    // A preflight names the header, but does not carry its value.
    if (method === 'OPTIONS') {
      const names = headers['access-control-request-headers'] ?? '';
      return /\bauthorization\b/i.test(names) || authenticator.isForPages(credentialOf(request));
    }
    // Other routes ignore tokens, so a forged one must not open them.
    return (
      routeOptions.config.call !== undefined && authenticator.isForPages(credentialOf(request))
    );
  };
  await app.register(cors, {
    delegator: (request, done) => {
      done(
        null,
        request.headers.origin !== undefined && mayHaveToken(request) ? withToken : without,
      );
    },
  });
}
