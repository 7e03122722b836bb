/** Chooses the calls that the audit trail covers, and describes each in a line. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { AuditCaller, AuditLine, AuditLog, Authenticator } from '../../access/index.ts';
import { plainId, storedId, tenantOf } from '../../contexts/index.ts';
import type { Ingest } from '../../ingest/index.ts';
import type { Config } from '../../config/config.ts';
import { ApiError } from '../../base/errors.ts';
import { clip, urlDetails } from './audit-details.ts';
import { credentialOf } from './callers.ts';
import { isRead, lastingOf } from './rights.ts';
import { networkOf } from '../client-network.ts';

declare module 'fastify' {
  interface FastifyRequest {
    /** Address of the client; null if it was refused for its certificate. */
    peer: string | null;
  }
}

interface AuditDeps {
  readonly config: Pick<Config, 'auditReads'>;
  readonly authenticator: Pick<Authenticator, 'isForPages'>;
  readonly ingest?: Pick<Ingest, 'outline'>;
}

/** Writes the line of an answer, if the trail covers it. */
export type Recorder = (reply: FastifyReply, status: number) => void;

/** Returns the recorder for streams, whose answers pass no hook. */
export function auditCalls(api: FastifyInstance, audit: AuditLog, deps: AuditDeps): Recorder {
  const record: Recorder = (reply, status) => {
    const { request } = reply;
    if (!isCovered(request, status, deps.config.auditReads)) return;
    const line = describe(reply, status, { ...deps, keyId: audit.keyIdOf(request.grant) });
    audit.write(line, boundedCaller(request, line));
  };
  api.decorateRequest('peer', null);
  api.addHook('onRequest', (request, _reply, done) => {
    // A socket knows its peer only while it is open.
    request.peer = request.ip;
    done();
  });
  // This hook also runs if the client has disconnected.
  api.addHook('onSend', (request, reply, payload, done) => {
    const keyId = request.call.name === 'getAccess' ? audit.keyIdOf(request.grant) : undefined;
    if (keyId !== undefined) reply.header('fastpaca-key-id', keyId);
    record(reply, reply.statusCode);
    done(null, payload);
  });
  return record;
}

function isCovered(request: FastifyRequest, status: number, reads: Config['auditReads']): boolean {
  const { call, byOperator } = request;
  if (!isRead(request)) return status >= 400 || call.audit !== 'failures';
  // MCP clients ask for a stream on each connect, and get 405.
  if (status >= 400 && status < 500 && status !== 404 && status !== 405) return true;
  if (isExport(request)) return true;
  if (reads === 'off') return false;
  return (
    reads === 'all' || byOperator === true || (lastingOf(request) === 'stream' && status < 400)
  );
}

/** `fastpaca export` reads pages as applications do, so it names its purpose. */
function isExport(request: FastifyRequest): boolean {
  return lastingOf(request) === 'export' || request.headers['fastpaca-purpose'] === 'export';
}

/** The caller whose quota the line uses; null for a line that is always written. */
function boundedCaller(request: FastifyRequest, line: AuditLine): AuditCaller | null {
  const { grant, byOperator } = request;
  const name = () => `${grant.tenant} ${grant.client || networkOf(line.address)}`;
  const isExpired = line.outcome === 'refused' && Date.now() >= grant.expiresAt;
  if (grant.via === 'none' || line.status === 401 || isExpired) {
    return { kind: 'anonymous', name: name() };
  }
  // Keys and the credentials of operators are not handed to pages.
  if (grant.via === 'key' || (byOperator === true && grant.via !== 'open')) return null;
  const mayHaveChanged = !isRead(request) && ['ok', 'unknown'].includes(line.outcome);
  return mayHaveChanged ? null : { kind: 'known', name: name() };
}

function describe(
  reply: FastifyReply,
  status: number,
  { authenticator, ingest, keyId }: AuditDeps & { readonly keyId: string | undefined },
): AuditLine {
  const { request } = reply;
  const { grant, call, failure, headers } = request;
  const details = {
    ...urlDetails(request),
    ...(request.auditedUser && { user: clip(request.auditedUser) }),
    ...(Buffer.isBuffer(request.body) && ingest?.outline(request.body)),
    ...(isRead(request) && isExport(request) && { export: true }),
    ...(reply.hasHeader('idempotent-replayed') && { replayed: true }),
    ...request.audited,
  };
  const { auditedContext: named } = request;
  const error = failure instanceof ApiError ? failure : null;
  return {
    who: clip(grant.name) || null,
    via: grant.via,
    issuer: grant.issuer,
    key_id: keyId,
    operator: request.byOperator === true || undefined,
    tenant: (named ? tenantOf(named) : grant.tenant) || null,
    what: call.name,
    context: named ? plainId(named) : (sentId(request) ?? recalledContext(request)),
    details: Object.keys(details).length === 0 ? undefined : details,
    outcome: outcomeOf(status, error),
    status,
    error: error?.code,
    reason: status === 401 || status === 403 ? reasonOf(request, authenticator) : undefined,
    address: request.peer ?? request.ip,
    forwarded_for: clip(headers['x-forwarded-for']),
    request_id: clip(reply.getHeader('x-request-id') ?? headers['x-request-id']),
  };
}

/** Recall names its context outside the path. */
function recalledContext({ queriedContext, query }: FastifyRequest): string | null {
  const { id, context } = query as Record<string, unknown>;
  return clip(queriedContext ?? id ?? context ?? undefined) ?? null;
}

function outcomeOf(status: number, error: ApiError | null): AuditLine['outcome'] {
  if (status < 400) return 'ok';
  if (status < 500) return 'refused';
  return status === 500 || error?.fields['outcome'] === 'unknown' ? 'unknown' : 'failed';
}

/** The first sentence of the answer, unless that leaves open whether a key was sent. */
function reasonOf(request: FastifyRequest, authenticator: AuditDeps['authenticator']) {
  if (request.grant.via === 'none' && request.peer !== null) {
    const credential = credentialOf(request);
    if (credential !== '' && !authenticator.isForPages(credential)) return 'The key is unknown.';
    if (credential === '' && request.headers.authorization) {
      return 'Authorization has no Bearer credential.';
    }
    if (credential === '') return 'The credential is missing.';
  }
  return clip(request.failure?.message.split(/(?<=\.) (?=[A-Z])/, 1)[0]);
}

/** A refused request still has the id that the client sent. */
function sentId({ params, grant: { tenant } }: FastifyRequest): string | undefined {
  const { id } = params as { readonly id?: string };
  return clip(id?.startsWith(storedId(tenant, '')) && tenant ? plainId(id) : id);
}
