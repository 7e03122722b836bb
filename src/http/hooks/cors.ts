/**
 * CORS. A page with a token or JWT may make every call, because the token limits it. Without one,
 * only pages of FASTPACA_CORS_ORIGINS can read answers. That list, if set, holds for tokens too.
 * @fastify/cors can decide by request too, but then costs every call of a server about 1%.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Authenticator } from '../../access/index.ts';
import { credentialOf } from './callers.ts';
import { isMcpUrl } from './rights.ts';

/** How long browsers cache the answer to a preflight. */
const PREFLIGHT_SECONDS = 600;
const READING_METHODS = 'GET, HEAD, OPTIONS';
const ALL_METHODS = `${READING_METHODS}, POST, PUT, PATCH, DELETE`;
const READING_HEADERS = 'Authorization, If-None-Match, Last-Event-ID';
const EXPOSED_HEADERS =
  'ETag, X-Applied-Index, Retry-After, X-Request-Id, Fastpaca-Node, Fastpaca-Leader, Idempotent-Replayed, WWW-Authenticate';

type Tokens = Pick<Authenticator, 'isForPages'>;

/** Answers preflights, and adds the headers to all other answers of `app`. */
export function allowOrigins(
  app: FastifyInstance,
  origins: readonly string[],
  tokens: Tokens,
): void {
  const isListed = origins.length > 0 && !origins.includes('*');
  app.addHook('onRequest', (request, reply, done) => {
    const { origin, 'access-control-request-headers': asked } = request.raw.headers;
    const hasToken = origin !== undefined && mayHaveToken(request, tokens);
    if (!hasToken && origins.length === 0) return done();
    if (isListed) reply.header('vary', 'Origin');
    if (!isListed || origins.includes(origin ?? '')) {
      reply.header('access-control-allow-origin', isListed ? origin : '*');
    }
    reply.header('access-control-expose-headers', EXPOSED_HEADERS);
    if (request.method !== 'OPTIONS') return done();
    // MCP reads with POST, and its headers differ between versions.
    const isAnyAllowed = hasToken || isMcpUrl(request.url);
    reply.code(204).headers({
      'access-control-allow-methods': isAnyAllowed ? ALL_METHODS : READING_METHODS,
      'access-control-allow-headers': (isAnyAllowed && asked) || READING_HEADERS,
      'access-control-max-age': PREFLIGHT_SECONDS,
      'content-length': 0,
    });
    void reply.send();
  });
}

function mayHaveToken(request: FastifyRequest, tokens: Tokens): boolean {
  const isToken = tokens.isForPages(credentialOf(request));
  // Routes outside the API ignore tokens, so a forged one must not open them.
  if (request.method !== 'OPTIONS')
    return isToken && request.routeOptions.config.call !== undefined;
  // A preflight names the header, but does not carry its value.
  const asked = request.headers['access-control-request-headers'] ?? '';
  return isToken || /\bauthorization\b/i.test(asked);
}
