/**
 * Hooks that find the caller of a request to the API and check its rights. After them
 * `request.params.id` is the stored id, with the caller's tenant, so no handler can leave it.
 */
import type { Duplex } from 'node:stream';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import {
  inTenant,
  isOperator,
  NOBODY,
  type Authenticator,
  type Grant,
} from '../../access/index.ts';
import { splitAtBase } from '../../base/base-urls.ts';
import { isTenantName, TENANT_NAMES } from '../../base/tenant-names.ts';
import { storedId } from '../../contexts/index.ts';
import { invalid } from '../../base/validation.ts';
import { checkContextId } from '../../base/context-id.ts';
import { ApiError, disconnected } from '../../base/errors.ts';
import type { ClientName } from '../../base/fair-queue.ts';
import { modelApiOf } from '../upstream-calls.ts';
import { bearerOf, checking } from './guards.ts';
import { assertContext, assertMayCall, describeCall, forbidden, lastingOf } from './rights.ts';
import type { Call, DeclaredCall } from './rights.ts';
import { networkOf } from '../client-network.ts';

declare module 'fastify' {
  interface FastifyRequest {
    call: Call;
    /** A `performance.now()`. */
    arrivedAt: number;
    /** In the tenant that the request acts in. */
    grant: Grant;
    /** Why the request fails: first a fault of its credential, then the error that is sent. */
    failure: Error | null;
    /** Facts that a handler adds to the audit line. */
    audited: object | null;
    /** Stored id of the context that a call for the cluster names in its body. */
    auditedContext: string | null;
    /** The person whom a write names. */
    auditedUser: string | null;
    /** Id of the context that a tool of /mcp reads, as the client sent it. */
    queriedContext: string | null;
    /** The credential is an operator's, in whichever tenant it acts. */
    byOperator: boolean | null;
  }
  interface FastifySchema {
    call?: DeclaredCall;
  }
  interface FastifyContextConfig {
    call?: Call;
  }
}

interface CallerDeps {
  readonly authenticator: Authenticator;
  /** Guards a node that asks for no credential. Throws ApiError. */
  readonly checkPage: (request: FastifyRequest) => void;
  /** Closes the stream on a socket; false if there is none. */
  readonly endStream: (socket: Duplex) => boolean;
}

/**
 * Name of the caller in queues and rate limits. All keys of a tenant are one client, its backend.
 * Each subject of its tokens and JWTs is another, in the same group of a FairQueue.
 */
export function clientOf(request: Pick<FastifyRequest, 'grant' | 'failure' | 'ip'>): string {
  const { tenant, client } = request.grant;
  // An expired credential must not use up the share of its tenant.
  if (request.failure !== null) return networkOf(request.ip);
  if (tenant === '') return client || networkOf(request.ip);
  return isUser(request.grant) ? `tenant ${tenant}\n${client}` : `tenant ${tenant}`;
}

/** `name` as a ClientName, which throws once the caller has disconnected. */
export function whileConnected(
  { raw: { socket } }: FastifyRequest,
  name: () => string,
): ClientName {
  return () => {
    if (!socket.destroyed) return name();
    throw disconnected();
  };
}

export function isUser({ via }: Grant): boolean {
  return via === 'token' || via === 'jwt';
}

/** '' if there is none. */
export function credentialOf(request: FastifyRequest): string {
  return headerCredentialOf(request) ?? queryTokenOf(request);
}

/** Anthropic's packages send their key in a header of its own. */
function headerCredentialOf({ raw }: FastifyRequest): string | null {
  const { headers, url = '' } = raw;
  if (headers.authorization !== undefined) return bearerOf(raw);
  const key = headers['x-api-key'];
  if (typeof key !== 'string') return null;
  // Such a call of the append gets advice on its base URL, and not on its key.
  const isMisdirected = 'anthropic-version' in headers && splitAtBase(url)?.path === '/messages';
  return isMisdirected || modelApiOf(url, headers) === 'anthropic' ? key : null;
}

function queryTokenOf({ query }: FastifyRequest): string {
  const token = (query as { readonly access_token?: unknown } | undefined)?.access_token;
  return typeof token === 'string' ? token : '';
}

/** Sets `request.grant`. It refuses nothing yet, so that a rate limit can count guesses. */
export function identifyCallers(api: FastifyInstance, { authenticator }: CallerDeps): void {
  for (const field of ['call', 'grant', 'failure', 'audited']) api.decorateRequest(field, null);
  for (const field of ['auditedContext', 'auditedUser', 'queriedContext', 'byOperator']) {
    api.decorateRequest(field, null);
  }
  api.decorateRequest('arrivedAt', 0);
  api.addHook('onRoute', (route) => {
    const call = describeCall(route);
    route.config = { ...route.config, call };
    Object.assign(route.schema ?? {}, { 'x-needs': { rights: call.rights, on: call.on } });
  });
  const begin = (request: FastifyRequest): void => {
    request.call ??= request.routeOptions.config.call as Call;
    request.grant ??= NOBODY;
  };
  // A missing client certificate is refused before the next hook.
  api.addHook('onError', (request, _reply, _error, done) => {
    begin(request);
    done();
  });
  api.addHook('onRequest', (request, _reply, done) => {
    begin(request);
    request.arrivedAt = performance.now();
    const refuse = (error: unknown): void => void (request.failure = error as Error);
    try {
      const address = whileConnected(request, () => networkOf(request.ip));
      const found = authenticator.identify(credentialOf(request), address);
      if (found instanceof Promise) {
        const accepted = found.then((grant) => accept(request, grant));
        return void accepted.catch(refuse).then(() => done());
      }
      accept(request, found);
    } catch (error) {
      refuse(error);
    }
    done();
  });
}

/** Throws ApiError. */
function accept(request: FastifyRequest, grant: Grant): void {
  request.grant = grant;
  request.byOperator = isOperator(grant);
  if (grant.expiresAt !== Infinity && Date.now() >= grant.expiresAt) {
    const at = new Date(Math.max(0, grant.expiresAt)).toISOString();
    const kind = grant.via === 'key' ? 'key' : 'token';
    throw new ApiError('unauthorized', `This ${kind} expired at ${at}. Get a new one.`);
  }
  const { headers } = request.raw;
  const isInQuery = grant.via !== 'open' && headerCredentialOf(request) === null;
  if (isInQuery && (grant.via === 'key' || request.call.takesQueryToken !== true)) {
    throw new ApiError(
      'unauthorized',
      'URLs end up in logs, so access_token is only for tokens, on streams and attachments. Send Authorization: Bearer.',
    );
  }
  const tenant = headers['fastpaca-tenant'];
  if (tenant !== undefined) request.grant = actingIn(grant, String(tenant), 'Fastpaca-Tenant');
}

/** Throws ApiError invalid_request, forbidden. */
export function actingIn(grant: Grant, tenant: string, path: string): Grant {
  if (!isTenantName(tenant)) throw invalid(path, `${path} must be ${TENANT_NAMES}.`);
  const acting = inTenant(grant, tenant);
  if (acting === null) throw forbidden(grant, `cannot act in the tenant "${tenant}"`);
  return acting;
}

/** The stored id of a context. Throws ApiError invalid_context_id, forbidden. */
export function grantedId(grant: Grant, id: string): string {
  assertContext(grant, checkContextId(id));
  return storedId(grant.tenant, id);
}

/** Refuses what the caller may not do. */
export function authorizeCallers(api: FastifyInstance, deps: CallerDeps): void {
  const authorize = (request: FastifyRequest, reply: FastifyReply): void => {
    const { grant, call, failure } = request;
    if (grant.via === 'open') deps.checkPage(request);
    if (failure !== null) throw failure;
    assertMayCall(grant, call);
    if (call.on === 'context') {
      const params = request.params as { id: string };
      params.id = grantedId(grant, params.id);
    }
    if (grant.via === 'open' || lastingOf(request) === undefined) return;
    const { socket } = request.raw;
    const end = (): void => void (deps.endStream(socket) || socket.destroy());
    onceEnded(reply, deps.authenticator.watch(credentialOf(request), grant, end));
  };
  api.addHook('onRequest', checking(authorize));
}

/** Calls `ended` once the answer is sent or abandoned, or its WebSocket has closed. */
export function onceEnded({ raw, request }: FastifyReply, ended: () => void): void {
  const { socket } = request.raw;
  if (raw.closed || socket.destroyed) return ended();
  raw.once('close', () => {
    if (raw.statusCode === 101 && !socket.destroyed) socket.once('close', ended);
    else ended();
  });
}
