/** The gateway's calls: OpenAI's paths, alone and below a context, whose URL is thus a base URL. */
import { hash, randomUUID } from 'node:crypto';
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { ApiError } from '../../base/errors.ts';
import { isObject } from '../../base/json.ts';
import { placeOfResponse } from '../../base/response-ids.ts';
import type { Right } from '../../base/rights.ts';
import { invalid, validate } from '../../base/validation.ts';
import { plainId } from '../../contexts/index.ts';
import { parseFields, POLICIES, PUT_BODY } from '../../ingest/index.ts';
import type { Call, Gateway, Turn } from '../../models/index.ts';
import { grantedId } from '../hooks/callers.ts';
import { assertRight, prefixToCreate } from '../hooks/rights.ts';
import {
  bodyOf,
  operation,
  parseText,
  refuseBody,
  type Api,
  type ApiRouteDeps,
} from '../operation.ts';
import { INCLUDE, ITEM_LIST, ITEM_PAGE, sendItems } from './conversation-routes.ts';
import { idempotencyKey, IDEMPOTENCY_KEY } from './message-routes.ts';
import { anyObject, CONTEXT, READ_ERRORS, WRITE_ERRORS } from './schemas.ts';

const NAMED_CALL = /^\/v1\/(?:chat\/completions|responses)(?:\?|$)/;
const RESPONSE_CALL = /^\/v1\/responses\/([^/?]+)/;
const CREDENTIALS = ['authorization', 'openai-organization', 'openai-project'];
const UPSTREAM_ERRORS = ['not_found', 'upstream_failed', 'upstream_timeout'] as const;
const RESPONSE = { response: { type: 'string', description: 'Response id.' } } as const;
const HEADERS = {
  'Fastpaca-Budget': {
    ...PUT_BODY.properties.token_budget,
    description: 'token_budget of the context.',
  },
  'Fastpaca-Policy': {
    type: 'string',
    enum: Object.keys(POLICIES),
    description: 'Strategy of its policy.',
  },
  'Fastpaca-History': {
    type: 'string',
    enum: ['whole'],
    description: 'Every request has the whole history.',
  },
  'Fastpaca-Task': { type: 'string', description: 'Names a side request. Empty: a turn.' },
} as const;
/** Calls with an `api` have a conversation. The others are passed on. */
const CALLS = [
  { method: 'POST', path: '/chat/completions', name: 'createChatCompletion', api: 'chat' },
  { method: 'POST', path: '/responses', name: 'createResponse', api: 'responses' },
  { method: 'GET', path: '/models', name: 'listModels', api: null },
  { method: 'POST', path: '/embeddings', name: 'createEmbeddings', api: null },
] as const;
const CONVERSING = {
  description: 'Without a context in the path, the header Fastpaca-Context may name one.',
  headers: { ...HEADERS, ...IDEMPOTENCY_KEY },
  mediaTypes: ['application/json', 'text/event-stream'],
  errors: [...WRITE_ERRORS, ...UPSTREAM_ERRORS, 'conflict', 'idempotency_conflict'],
} as const;

/** A header or a response's id names the context as a path does, so that all hooks see it. */
export function withContextInPath({ url = '', headers }: IncomingMessage): string {
  const header =
    NAMED_CALL.test(url) &&
    Buffer.from(String(headers['fastpaca-context'] ?? ''), 'latin1').toString();
  const context = header || placeOfResponse(RESPONSE_CALL.exec(url)?.[1])?.context;
  return context ? `/v1/contexts/${encodeURIComponent(context)}${url.slice('/v1'.length)}` : url;
}

export function mountGatewayRoutes(api: Api, deps: ApiRouteDeps): void {
  for (const { method, path, name, api: kind } of CALLS) {
    const described = {
      summary: `Call ${method} ${path} of the upstream (OpenAI)`,
      success: { 200: anyObject },
      ...(method === 'POST' && { body: anyObject }),
      ...(kind === null ? { errors: UPSTREAM_ERRORS } : CONVERSING),
    };
    const handler = (request: FastifyRequest, reply: FastifyReply) => {
      const gateway = gatewayOf(deps);
      const call = callOf(request, reply, deps);
      const turn = kind && turnOf(request, kind, deps);
      return turn === null ? gateway.passOn(path, call) : gateway.answer({ ...call, ...turn });
    };
    const alone = operation({ call: { name, on: 'prefix', rights: ['generate'] }, ...described });
    api.route({ method, url: path, handler, schema: alone });
    const rights: Right[] = kind === null ? ['generate'] : ['generate', 'read', 'append'];
    const call = { name: `${name}InContext`, rights };
    const named = operation({ call, params: CONTEXT, ...described });
    api.route({ method, url: `/contexts/:id${path}`, handler, schema: named });
  }
  mountResponses(api, deps);
}

function mountResponses(api: Api, deps: ApiRouteDeps): void {
  const { sender, clientOf } = deps;
  const path = '/contexts/:id/responses/:response';
  const described = {
    params: { ...CONTEXT, ...RESPONSE },
    description: 'The same call answers at /v1/responses/:response.',
    errors: [...READ_ERRORS, 'not_found'],
  } as const;
  const find = (request: FastifyRequest<{ Params: { id: string; response: string } }>) =>
    gatewayOf(deps).response(request.params.id, request.params.response, () => clientOf(request));

  const query = { ...INCLUDE, stream: { type: 'string', enum: ['false'] } } as const;
  const getResponse = operation({
    call: { name: 'getResponse', rights: ['read'] },
    summary: 'Read a response (OpenAI)',
    query,
    success: { 200: anyObject },
    ...described,
  });
  api.get(path, { schema: getResponse }, async (request, reply) =>
    sender.sendValue(reply, 200, (await find(request)).response),
  );

  const listInput = operation({
    call: { name: 'listInputItems', rights: ['read'] },
    summary: 'List the items before a response (OpenAI)',
    query: ITEM_PAGE,
    success: { 200: ITEM_LIST },
    ...described,
  });
  api.get(`${path}/input_items`, { schema: listInput }, async (request, reply) =>
    sendItems(request, reply, deps, {
      id: request.params.id,
      ...request.query,
      toSeq: (await find(request)).outputSeq - 1,
    }),
  );

  const deleteResponse = operation({
    call: { name: 'deleteResponse', rights: ['write'] },
    summary: 'Remove a response and its input (OpenAI)',
    success: { 200: anyObject },
    ...described,
  });
  api.delete(path, { schema: deleteResponse }, async (request, reply) => {
    const { response } = request.params;
    refuseBody(request);
    await (await find(request)).remove();
    return sender.sendValue(reply, 200, { id: response, object: 'response', deleted: true });
  });
}

function gatewayOf({ gateway }: ApiRouteDeps): Gateway {
  if (gateway) return gateway;
  throw new ApiError(
    'not_found',
    'This node calls no model. An operator must set FASTPACA_UPSTREAM_URL.',
  );
}

function callOf(
  request: FastifyRequest,
  reply: FastifyReply,
  { config, clientOf, metrics, record }: ApiRouteDeps,
): Call {
  const { raw } = reply;
  const isOwn = request.grant.via === 'open' && config.upstream?.key === null;
  const given = CREDENTIALS.flatMap((name) =>
    isOwn && request.headers[name] ? [[name, String(request.headers[name])]] : [],
  );
  return {
    client: () => clientOf(request),
    body: bodyOf(request),
    credentials: Object.fromEntries(given),
    onLeave: (left) =>
      raw.closed ? left() : void raw.once('close', () => raw.writableEnded || left()),
    respond: (status, headers) => {
      metrics.requestAnswered(status);
      reply.hijack().headers(headers);
      record?.(reply, status);
      return raw.writeHead(status, reply.getHeaders() as OutgoingHttpHeaders);
    },
  };
}

/** Null for a call that has no conversation, and is not to begin one. Throws ApiError. */
function turnOf(request: FastifyRequest, api: Turn['api'], deps: ApiRouteDeps): Turn | null {
  const { id: named = null } = request.params as { readonly id?: string };
  if (named === null && api === 'chat') return null;
  const { grant, headers } = request;
  const { fields, texts } = parseFields(bodyOf(request), { type: 'object' }, deps.config.depthMax);
  const { previous, conversation, store } = stateOf(api === 'responses' ? fields : {});
  const key = idempotencyKey(headers['idempotency-key']);
  // A retry with a key finds the context of its first attempt.
  const seed = key === null ? randomUUID() : `${grant.client} ${key}`;
  const nameOf = (more: string) =>
    grantedId(
      grant,
      `${prefixToCreate(grant, 'resp_')}${hash('sha256', seed + more).slice(0, 32)}`,
    );
  const asked = conversation ?? placeOfResponse(previous)?.context;
  if (named === null && asked === undefined && store === false) return null;
  const context = named ?? (asked === undefined ? nameOf('') : grantedId(grant, asked));
  if (conversation !== undefined && grantedId(grant, conversation) !== context)
    throw invalid(
      'conversation',
      'conversation differs from the context that the path or Fastpaca-Context names.',
    );
  if (named === null) {
    for (const right of ['read', 'append'] as const) assertRight(grant, right);
    request.auditedContext = context;
  }
  const [budget, strategy, history, task] = Object.entries(HEADERS).map(([name, schema]) => {
    const given = headers[name.toLowerCase()];
    const value = given === undefined ? undefined : parseText(schema, String(given));
    if (value !== undefined) validate(schema, value, name);
    return value;
  });
  return {
    api,
    fields,
    texts,
    context,
    previous,
    isNamed: named !== null,
    mustExist: named === null && asked !== undefined,
    mode: asked !== undefined ? 'new' : history !== undefined ? 'whole' : 'any',
    isAside: task === undefined ? null : task !== '',
    settings: {
      ...(budget !== undefined && { token_budget: Number(budget) }),
      ...(strategy !== undefined && { policy: { strategy: String(strategy) } }),
    },
    isRetry: key !== null || Number(headers['x-stainless-retry-count']) > 0,
    idempotencyKey: key,
    rights: grant.rights,
    newContext: () => {
      const id = nameOf(` ${previous}`);
      request.audited = { to: plainId(id) };
      return id;
    },
    creating: async (id, create) => {
      const ended = await request.quota?.admit(id);
      return create().finally(ended);
    },
  };
}

/** The members of a request of the Responses API that concern its state. */
function stateOf({
  previous_response_id: previous = null,
  conversation: given,
  store,
  background,
}: Readonly<Record<string, unknown>>) {
  const conversation = (isObject(given) ? given['id'] : given) ?? undefined;
  if (background === true)
    throw invalid(
      'background',
      'background is not supported. Stream the response, and follow its draft to resume it.',
    );
  if (conversation !== undefined && typeof conversation !== 'string')
    throw invalid('conversation', 'conversation must be the id of a conversation.');
  if (previous !== null && conversation !== undefined)
    throw invalid('conversation', 'Send either conversation or previous_response_id, not both.');
  if (previous !== null && placeOfResponse(previous) === null) {
    throw new ApiError('not_found', 'previous_response_id names no response of this store.', {
      path: 'previous_response_id',
    });
  }
  return { previous: previous as string | null, conversation, store };
}
