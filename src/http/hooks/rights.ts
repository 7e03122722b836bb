/**
 * The rights that each call of the API needs. A call about one context needs `read` for GET and
 * `write` otherwise, unless it is listed here. Any other call must be listed here, or the node does not start.
 */
import type { FastifyRequest, RouteOptions } from 'fastify';
import { ANY_TENANT, isOperator, type Grant } from '../../access/index.ts';
import { invalid, shorten } from '../../base/validation.ts';
import { ApiError } from '../../base/errors.ts';
import { coversContext, coversPattern, hasRight } from '../../base/rights.ts';
import type { CallNeeds, Right } from '../../base/rights.ts';

export interface Call extends CallNeeds {
  /** Its operation id. */
  readonly name: string;
  /** It runs for as long as the client reads. */
  readonly lasting?: 'stream' | 'export';
  /** Browsers make it without headers, so it takes `?access_token=`. */
  readonly takesQueryToken?: true;
  /** It may create a context. */
  readonly creates?: 'this' | 'another';
  /** It changes nothing, whatever its method. */
  readonly isReadOnly?: true;
}

const STREAM = { lasting: 'stream', takesQueryToken: true } as const;
const APPEND = { rights: ['append'] } as const;
const CLUSTER = { on: 'cluster', rights: ['admin'] } as const;

const SPECIAL: Readonly<Record<string, Partial<Call>>> = {
  listContexts: { on: 'prefix' },
  eraseContexts: { on: 'prefix' },
  sumCosts: { on: 'prefix' },
  searchMessages: { on: 'prefix' },
  searchRecent: { on: 'prefix' },
  recall: { on: 'prefix' },
  readRecalled: { on: 'prefix' },
  createConversation: { ...APPEND, on: 'prefix', creates: 'another' },
  mcp: { on: 'prefix', rights: ['read'], isReadOnly: true },
  getAccess: { on: 'caller', rights: [] },
  createToken: { on: 'key', rights: [] },
  eraseTenant: { on: 'tenant', rights: ['admin'] },
  // These three need `write` to change what is there: the handler tells the store.
  putContext: { ...APPEND, creates: 'this' },
  appendMessages: { ...APPEND, creates: 'this' },
  finishDraft: { ...APPEND, creates: 'this' },
  createItems: APPEND,
  openDraft: APPEND,
  addToDraft: APPEND,
  addToDrafts: { ...APPEND, on: 'prefix' },
  stopDraft: APPEND,
  deleteDraft: APPEND,
  reportUsage: APPEND,
  forkContext: { rights: ['read', 'write'], creates: 'another' },
  getAttachment: { takesQueryToken: true },
  streamContext: STREAM,
  streamDraft: STREAM,
  getCluster: CLUSTER,
  getClusterEvents: CLUSTER,
  getClusterHistory: CLUSTER,
  getClusterJobs: CLUSTER,
  drainNode: CLUSTER,
  undrainNode: CLUSTER,
  removeNode: CLUSTER,
  transferGroup: CLUSTER,
  recordBackup: CLUSTER,
  restoreContext: { on: 'cluster', rights: ['admin', 'write'] },
  backupGroup: { on: 'cluster', rights: ['admin', 'read'], lasting: 'export' },
};

export function describeCall({ method, url, schema }: RouteOptions): Call {
  const name = schema?.operationId ?? '';
  const on = url.includes('/:id') ? 'context' : SPECIAL[name]?.on;
  if (name === '' || on === undefined)
    throw new Error(`${url} has no rights in src/http/hooks/rights.ts`);
  return { name, on, rights: isReading(String(method)) ? ['read'] : ['write'], ...SPECIAL[name] };
}

export function isReading(method: string): boolean {
  return method === 'GET' || method === 'HEAD';
}

/** Whether a request changes nothing. Unlike with `isReading`, it may have a body. */
export function isRead({ method, call }: FastifyRequest): boolean {
  return isReading(method) || call.isReadOnly === true;
}

/** For code that runs without a route: preflights, and answers before fastify. */
export function isMcpUrl(url: string): boolean {
  return /^\/mcp(?:\?|$)/.test(url);
}

/** True if the client accepts lines and not plain JSON. */
export function acceptsLines(accept: string | undefined): boolean {
  const types = (accept ?? '')
    .toLowerCase()
    .split(',')
    .map((type) => type.split(';', 1)[0]?.trim());
  return types.includes('application/x-ndjson') && !types.includes('application/json');
}

export function lastingOf({ call, headers }: FastifyRequest): Call['lasting'] {
  return call.name === 'getMessages' && acceptsLines(headers.accept) ? 'export' : call.lasting;
}

/** Throws ApiError forbidden. */
export function assertMayCall(grant: Grant, call: Call): void {
  for (const right of call.rights) assertRight(grant, right);
  if (grant.tenant === ANY_TENANT && call.on !== 'cluster' && call.on !== 'caller') {
    throw invalid('Fastpaca-Tenant', 'This key acts in any tenant. Name one in Fastpaca-Tenant.');
  }
  if (call.on === 'cluster' && !isOperator(grant)) {
    throw forbidden(grant, 'has a tenant or only some contexts, so it cannot see the cluster');
  }
}

/** Throws ApiError forbidden. */
export function assertRight(grant: Grant, right: Right): void {
  if (hasRight(grant, right)) return;
  throw forbidden(grant, `lacks the right ${right === 'append' ? '"write" or ' : ''}"${right}"`);
}

/** Whether the caller may add to a context, but not change what it has. */
export function isAppendOnly({ grant }: FastifyRequest): boolean {
  return !hasRight(grant, 'write');
}

/** Throws ApiError forbidden, whether or not the context exists. */
export function assertContext(grant: Grant, id: string): void {
  if (coversContext(grant, id)) return;
  throw forbidden(grant, `does not cover the context ${JSON.stringify(shorten(id))}`);
}

/** Throws ApiError forbidden unless the grant has all contexts that begin with `prefix`. */
export function assertPrefix(grant: Grant, prefix: string): void {
  if (coversPattern(grant, `${prefix}*`)) return;
  const which = prefix === '' ? '' : ` with the prefix ${JSON.stringify(shorten(prefix))}`;
  throw forbidden(grant, `does not cover all contexts${which}`);
}

/**
 * The prefix of a listing or search. It lies within one prefix of the grant, so that not even a
 * cursor names another context. Throws ApiError forbidden.
 */
export function listedPrefix(grant: Grant, asked: string): string {
  const own = ownPrefix(grant);
  const prefix = own.startsWith(asked) ? own : asked;
  assertPrefix(grant, prefix);
  return prefix;
}

/** `prefix`, or that within the caller's only prefix. Throws ApiError forbidden. */
export function prefixToCreate(grant: Grant, prefix: string): string {
  const chosen = coversPattern(grant, `${prefix}*`) ? prefix : `${ownPrefix(grant)}${prefix}`;
  assertPrefix(grant, chosen);
  return chosen;
}

/** '' unless the grant is one prefix: of several, one may be shared with other users. */
function ownPrefix({ contexts: [only = '', other] }: Grant): string {
  return other === undefined && only.endsWith('*') ? only.slice(0, -1) : '';
}

export function forbidden({ via, name }: Grant, fact: string): ApiError {
  const holder = via === 'key' ? `The key ${JSON.stringify(name)}` : 'This token';
  return new ApiError('forbidden', `${holder} ${fact}. GET /v1/access shows what it may do.`);
}
