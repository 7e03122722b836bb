/** Chooses the calls that the audit trail covers, and describes each in a line. */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { AuditLine, AuditLog } from '../access/index.ts';
import { plainId, storedId } from '../contexts/index.ts';
import { ApiError } from '../errors.ts';
import { isReading, lastingOf } from './calls.ts';

/** Of text that the client chose. A context id has at most as many characters. */
const TEXT_MAX = 256;
/** Query parameters that change what a call destroys or hands out. */
const TELLING = ['purge', 'keep_id', 'erase', 'from_seq', 'to_seq'];

export function auditCalls(api: FastifyInstance, audit: AuditLog): void {
  // A socket knows its peer only while it is open, and remembers it once asked.
  api.addHook('onRequest', (request, _reply, done) => done(void request.ip));
  // This hook also runs if the client has disconnected.
  api.addHook('onSend', (request, reply, payload, done) => {
    const { statusCode: status } = reply;
    const isRefused = status >= 400 && status < 500 && status !== 404;
    if (isRefused || !isReading(request.method) || lastingOf(request) === 'export') {
      const requestId = reply.getHeader('x-request-id') ?? request.headers['x-request-id'];
      audit.write({ ...describe(request, status), request_id: clip(requestId) });
    }
    done(null, payload);
  });
}

function describe(request: FastifyRequest, status: number): AuditLine {
  const { grant, call, failure } = request;
  const { id, ...params } = request.params as Record<string, string>;
  const query = request.query as Record<string, unknown>;
  const given = [...Object.entries(params), ...TELLING.map((name) => [name, query[name]])];
  const named = given.filter(([, value]) => value != null && value !== false);
  const details = {
    ...Object.fromEntries(named.map(([name, value]) => [name, clip(value)])),
    ...request.audited,
  };
  const error = failure instanceof ApiError ? failure : null;
  return {
    who: clip(grant.name) || null,
    via: grant.via,
    issuer: grant.issuer,
    tenant: grant.tenant || null,
    what: call.name,
    // A refused request still has the id that the client sent.
    context:
      clip(id?.startsWith(storedId(grant.tenant, '')) && grant.tenant ? plainId(id) : id) ?? null,
    details: Object.keys(details).length === 0 ? undefined : details,
    outcome: outcomeOf(status, error),
    status,
    error: error?.code,
    address: request.ip,
    forwarded_for: clip(request.headers['x-forwarded-for']),
  };
}

function outcomeOf(status: number, error: ApiError | null): AuditLine['outcome'] {
  if (status < 400) return 'ok';
  if (status < 500) return 'refused';
  return status === 500 || error?.fields['outcome'] === 'unknown' ? 'unknown' : 'failed';
}

function clip(value: unknown): string | undefined {
  return value === undefined ? undefined : String(value).slice(0, TEXT_MAX);
}
