/** The gateway's routes: each call of upstream-calls.ts below each base URL, and stored responses. */
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { mayReadRecords } from '../hooks/rights.ts';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { BASE_URLS, isFreePath, type BaseUrl } from '../../base/base-urls.ts';
import { ApiError, isErasure } from '../../base/errors.ts';
import { yieldToIo } from '../../base/pause.ts';
import { placeOfResponse } from '../../base/response-ids.ts';
import type { Right } from '../../base/rights.ts';
import { ModelRequest, ModelUpload, type ModelBody, type OnWait } from '../../ingest/index.ts';
import type { Call, Gateway, Turn } from '../../gateway/index.ts';
import { unsupportedMediaType } from '../error-answers.ts';
import { clip } from '../hooks/audit-details.ts';
import { hasKnownEncoding } from '../hooks/packed-bodies.ts';
import { assertRight, isReading, type DeclaredCall } from '../hooks/rights.ts';
import { bodyOf, operation, refuseBody, type Api, type ApiRouteDeps } from '../operation.ts';
import {
  MODEL_PATH,
  modelApiOf,
  routeOf,
  UPSTREAM_CALLS,
  type UpstreamCall,
} from '../upstream-calls.ts';
import { headerOf } from '../hooks/who-is-the-user.ts';
import { APP, appNameOf, withoutApp } from './app-user-and-session.ts';
import { INCLUDE, ITEM_LIST, ITEM_PAGE, sendItems } from './conversation-routes.ts';
import { assertBelowDailyLimit } from './daily-limit.ts';
import { HEADERS, isProvidersChat, turnOf } from './gateway-turn.ts';
import { IDEMPOTENCY_KEY } from './message-routes.ts';
import { callerKeyOf, modelPathOf, passedParts } from './passed-path-and-headers.ts';
import { anyObject, CONTEXT, READ_ERRORS, text, WRITE_ERRORS } from './schemas.ts';

const NAMED_CALL = /^(?:\/v1)+\/(?:chat\/completions|responses|messages)(?:\?|$)/;
const RESPONSE_CALL = /^\/v1\/responses\/([^/?]+)/;
const NO_BODY = Buffer.alloc(0);
const UPSTREAM_ERRORS = ['not_found', 'upstream_failed', 'upstream_timeout'] as const;
const RESPONSE = { response: { type: 'string', description: 'Response id.' } } as const;
const FORM = 'multipart/form-data';
const FILE = { type: 'string', format: 'binary' } as const;
/** Calls whose upstream expects a form. */
const FORM_PATH = /\/(transcriptions|translations|edits|variations)$/;
/** ogen needs the fields of a form, and openapi-generator needs the form before the JSON. */
const FORM_BODY = {
  content: {
    [FORM]: {
      schema: {
        type: 'object',
        properties: { model: text, prompt: text, file: FILE, image: FILE },
      },
    },
    'application/json': { schema: anyObject },
  },
} as const;
const MODEL = { model: { type: 'string', description: 'Model id. It may have slashes.' } } as const;
const CONVERSING = {
  description:
    'At /v1 alone, the header Fastpaca-Context may name a context. Fastpaca-User names its user. Below an application, that and Fastpaca-Session keep conversations apart.',
  headers: { ...HEADERS, ...IDEMPOTENCY_KEY },
  responseHeaders: {
    'Fastpaca-Cut': {
      type: 'string',
      enum: ['true'],
      description: 'Present if the model got only a part of the history.',
    },
  },
  mediaTypes: ['application/json', 'text/event-stream'],
  errors: [...WRITE_ERRORS, ...UPSTREAM_ERRORS, 'conflict', 'idempotency_conflict'],
} as const;
const PASSED = { mediaTypes: ['application/json', '*/*'], errors: UPSTREAM_ERRORS } as const;

/** The rights and the path parameters of a call at each base URL. */
const AT_BASE: Record<BaseUrl, (call: UpstreamCall) => { call: DeclaredCall; params: object }> = {
  '': ({ name }) => ({ call: { name, on: 'prefix', rights: ['generate'] }, params: {} }),
  '/contexts/:id': ({ name, kind }) => ({
    call: {
      name: `${name}InContext`,
      rights: rightsFor(kind),
    },
    params: CONTEXT,
  }),
  '/apps/:app': ({ name, kind }) => ({
    call: { name: `${name}InApp`, on: 'prefix', rights: rightsFor(kind) },
    params: APP,
  }),
};

function rightsFor(kind: UpstreamCall['kind']): Right[] {
  return kind === 'turn' ? ['generate', 'read', 'append'] : ['generate'];
}

/**
 * Rewrites a URL to name the context of a header or of a response's id, so that all hooks see it.
 */
export function withContextInPath({ url: given = '', headers }: IncomingMessage): string {
  const url = withoutApp(given);
  const header = NAMED_CALL.test(url) && headerOf({ headers }, 'fastpaca-context');
  const context = header || placeOfResponse(RESPONSE_CALL.exec(url)?.[1])?.context;
  if (!context) return url;
  // Keep the inner /v1: without it, Anthropic's /messages would be the route of an append.
  return `/v1/contexts/${encodeURIComponent(context)}${header ? url : url.slice('/v1'.length)}`;
}

export function mountGatewayRoutes(api: Api, deps: ApiRouteDeps): void {
  for (const call of UPSTREAM_CALLS) if (call.kind !== 'upload') mountCall(api, call, deps);
  // In a scope of their own, so that no other call accepts a form.
  api.register(async (uploads: Api) => {
    uploads.addContentTypeParser(FORM, { parseAs: 'buffer' }, (request, body, done) => {
      done(hasKnownEncoding(request) ? null : unsupportedMediaType(), body);
    });
    for (const call of UPSTREAM_CALLS) if (call.kind === 'upload') mountCall(uploads, call, deps);
  });
  mountResponses(api, deps);
}

function mountCall(api: Api, upstreamCall: UpstreamCall, deps: ApiRouteDeps): void {
  const { path, kind } = upstreamCall;
  const method = kind === 'read' ? 'GET' : 'POST';
  const handler = (request: FastifyRequest, reply: FastifyReply) =>
    answer(reply, path === MODEL_PATH ? modelPathOf(request) : path, deps).catch(
      (error: unknown) => {
        if (error instanceof ApiError) noteFailure(error, deps);
        throw error;
      },
    );
  for (const base of BASE_URLS) {
    const { call, params } = AT_BASE[base](upstreamCall);
    const described = operation({
      call,
      summary: `Call ${method} ${path} of the upstream (${modelApiOf(`/v1${path}`) === 'anthropic' ? 'Anthropic' : 'OpenAI'})`,
      params: { ...params, ...(path === MODEL_PATH && MODEL) },
      isQueryOpen: true,
      success: { 200: anyObject },
      ...(method === 'POST' && { body: FORM_PATH.test(path) ? FORM_BODY : anyObject }),
      ...(kind === 'turn' ? CONVERSING : PASSED),
    });
    api.route({ method, url: routeOf(base, path), handler, schema: described });
  }
}

/** Answers a gateway call. `path` is the call's path at the upstream. */
async function answer(reply: FastifyReply, path: string, deps: ApiRouteDeps): Promise<void> {
  const { request } = reply;
  const gateway = gatewayOf(deps);
  const protocol = gateway.protocolAt(path);
  const responses = path.startsWith('/responses/') ? gateway.protocolAt('/responses') : null;
  const body = await modelBodyOf(request, (protocol ?? responses)?.member ?? 'messages');
  const call = callOf(reply, body, deps);
  const assertBelowLimit = (app: string | undefined) => assertBelowDailyLimit(call, app, deps);
  if (!isFreePath(path)) await assertBelowLimit(call.appName);
  if (!(body instanceof ModelRequest)) return gateway.passOn(path, call);
  const mayBeProviders = path.startsWith('/responses') && call.callerKey === 'passed';
  if (mayBeProviders && (await isProvidersChat(request, body.fields, deps)))
    return gateway.passOn(path, call);
  const turn = protocol && turnOf(request, { protocol, body }, deps);
  if (turn !== null) {
    return gateway.answer({ ...call, ...turn, assertBelowLimit }).catch((error: unknown) => {
      throw mayRetryConflict(request, turn) ? withoutConflict(error) : error;
    });
  }

  // A compaction or a count of tokens may go on from a stored conversation.
  const { conversation, previous_response_id: previous } = body.fields;
  const namesStored = responses !== null && (conversation || placeOfResponse(previous));
  const compactsInApp = path === '/responses/compact' && call.appName !== undefined;
  const after =
    responses !== null && (namesStored || compactsInApp)
      ? turnOf(request, { protocol: responses, body }, deps)
      : null;
  if (after === null) return gateway.passOn(path, call);
  if (after.destination.kind === 'sought')
    return gateway.compact(path, { ...call, ...after }, after.destination.app);
  assertRight(request.grant, 'read');
  return gateway.passOnAfter(path, { ...call, ...after }, after.destination.context);
}

/** Turns the conflict of a stopped or erased call into a 404, which no common client retries. */
function withoutConflict(error: unknown): unknown {
  if (isErasure(error)) return new ApiError('context_not_found', 'An erasure has ended this call.');
  if (!(error instanceof ApiError) || error.code !== 'draft_ended') return error;
  const { reason } = error.fields;
  return reason === 'stopped' ? new ApiError('not_found', error.message, { reason }) : error;
}

/** Whether a retry after 409 might store a withdrawn question again. The AI SDK ignores `x-should-retry`. */
function mayRetryConflict({ headers }: FastifyRequest, { destination: { kind } }: Turn): boolean {
  return kind === 'sought' || kind === 'new' || String(headers['user-agent']).includes('ai-sdk');
}

function noteFailure({ code, message }: ApiError, deps: ApiRouteDeps): void {
  if (code === 'upstream_failed' || code === 'upstream_timeout')
    deps.logger.warn({ type: 'upstream_failed', reason: message }, 'a call of the upstream failed');
}

function mountResponses(api: Api, deps: ApiRouteDeps): void {
  const { sender, clientOf } = deps;
  const path = '/contexts/:id/responses/:response';
  const described = {
    params: { ...CONTEXT, ...RESPONSE },
    description: 'The same call answers at /v1/responses/:response.',
    errors: [...READ_ERRORS, 'not_found'],
  } as const;
  const find = (
    request: FastifyRequest<{ Params: { id: string; response: string } }>,
    options = {},
  ) =>
    gatewayOf(deps).response(
      request.params.id,
      request.params.response,
      () => clientOf(request),
      options,
    );

  const query = { ...INCLUDE, stream: { type: 'string', enum: ['false'] } } as const;
  const getResponse = operation({
    call: { name: 'getResponse', rights: ['read'] },
    summary: 'Read a response (OpenAI)',
    query,
    success: { 200: anyObject },
    ...described,
  });
  api.get(path, { schema: getResponse }, async (request, reply) =>
    sender.sendValue(
      reply,
      200,
      (await find(request, { withRequest: mayReadRecords(request.grant) })).response,
    ),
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
    "This node calls no model. An operator must set FASTPACA_UPSTREAM_URL, or FASTPACA_ANTHROPIC_URL for Anthropic's API.",
  );
}

function callOf(reply: FastifyReply, body: ModelBody | null, deps: ApiRouteDeps): Call {
  const { config, clientOf, metrics, record } = deps;
  const { raw, request } = reply;
  const api = modelApiOf(request.url, request.headers) ?? 'openai';
  const { upstream: endpoint } = deps.apps.of(appNameOf(request).appName);
  const callerKey = callerKeyOf(request, gatewayOf(deps).upstreamOf({ api, endpoint }));
  return {
    api,
    endpoint,
    client: () => clientOf(request),
    tenant: request.grant.tenant,
    ...appNameOf(request),
    body,
    callerKey,
    ...passedParts(request, config, callerKey),
    onLeave: (left) =>
      raw.closed ? left() : void raw.once('close', () => raw.writableEnded || left()),
    hasLeft: async () => {
      // The poll notices a close that has arrived.
      await yieldToIo();
      const { socket } = request.raw;
      return raw.closed || socket.destroyed || socket.readableEnded;
    },
    respond: (status, answerHeaders) => {
      metrics.requestAnswered(status);
      reply.hijack().headers(answerHeaders);
      record?.(reply, status);
      return raw.writeHead(status, reply.getHeaders() as OutgoingHttpHeaders);
    },
  };
}

async function modelBodyOf(request: FastifyRequest, member: string): Promise<ModelBody | null> {
  if (isReading(request.method)) return null;
  // Release the excess: a compressed body was reserved with more than its real size.
  request.bodyPlace?.shrink(bodyOf(request).length);
  const onWait: OnWait = (waiting) => {
    request.body = NO_BODY;
    request.bodyPlace?.wait(waiting);
  };
  const type = request.headers['content-type'] ?? '';
  const body = type.toLowerCase().startsWith(FORM)
    ? new ModelUpload(bodyOf(request), type, onWait)
    : await ModelRequest.read(bodyOf(request), { member, onWait });
  const { model } = body.fields;
  if (typeof model === 'string') request.audited = { model: clip(model) };
  return body;
}
