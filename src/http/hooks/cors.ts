/**
 * CORS. A page with a token or JWT may make every call, because the token limits it. Without one,
 * only pages of FASTPACA_CORS_ORIGINS can read answers. That list, if set, holds for tokens too.
 */
import cors, {
  type FastifyCorsOptions,
  type FastifyCorsOptionsDelegateCallback,
} from '@fastify/cors';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { unknownCall } from '../error-answers.ts';
import type { RouteDeps } from '../operation.ts';
import { credentialOf } from './callers.ts';
import { isMcpUrl } from './rights.ts';

const READING: FastifyCorsOptions = {
  methods: 'GET, HEAD, OPTIONS',
  allowedHeaders: 'Authorization, If-None-Match, Last-Event-ID',
  exposedHeaders:
    'ETag, X-Applied-Index, Retry-After, X-Request-Id, Fastpaca-Node, Fastpaca-Leader, Fastpaca-Context, Fastpaca-Version, Fastpaca-Cut, Fastpaca-Warning, Idempotent-Replayed, WWW-Authenticate, Retry-After-Ms, X-Should-Retry',
  maxAge: 600,
  strictPreflight: false,
};

/** Answers preflights, and adds the headers to all other answers of `app`. */
export async function allowOrigins(app: FastifyInstance, { config, authenticator }: RouteDeps) {
  const { corsOrigins: origins } = config;
  const reading = { ...READING, origin: origins.length === 0 ? '*' : [...origins] };
  const { allowedHeaders: _asAsked, ...anyCall } = {
    ...reading,
    methods: `${READING.methods}, POST, PUT, PATCH, DELETE`,
  };
  const delegator: FastifyCorsOptionsDelegateCallback = (request, done) => {
    const hasToken = request.headers.origin !== undefined && mayHaveToken(request, authenticator);
    // MCP reads with POST, and its headers differ between versions.
    if (hasToken || origins.length > 0)
      return done(null, hasToken || isMcpUrl(request.url) ? anyCall : reading);
    // The plugin's route for OPTIONS would read the body before it refuses.
    done(request.method === 'OPTIONS' ? unknownCall(request) : null, { origin: false });
  };
  await app.register(cors, { delegator });
}

function mayHaveToken(request: FastifyRequest, tokens: RouteDeps['authenticator']): boolean {
  const isToken = tokens.isForPages(credentialOf(request));
  // Routes outside the API ignore tokens, so a forged one must not open them.
  if (request.method !== 'OPTIONS')
    return isToken && request.routeOptions.config.call !== undefined;
  // A preflight names the header, but does not carry its value.
  const asked = request.headers['access-control-request-headers'] ?? '';
  return isToken || /\b(?:authorization|x-api-key)\b/i.test(asked);
}
