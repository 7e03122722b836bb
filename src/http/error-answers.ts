/**
 * Error answers: {"error","message",…}. ApiErrors are sent as they are, and fastify's refusals become ApiErrors. Any other
 * error is a bug: it is logged with its stack and answered without details.
 */
import { randomUUID } from 'node:crypto';
import type { IncomingHttpHeaders, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { FastifyError, FastifyReply, FastifyRequest } from 'fastify';
import { webSocketRefusal, type ModelApi } from '../base/base-urls.ts';
import { ApiError, DAILY_LIMIT, isLasting } from '../base/errors.ts';
import { loggedUrl, type Logger } from '../telemetry/log.ts';
import type { Metrics } from '../telemetry/metrics.ts';
import { EMPTY_STREAM_HEADERS, isEventSource } from '../streams/index.ts';
import { credentialOf } from './hooks/callers.ts';
import { isMcpUrl } from './hooks/rights.ts';
import { hasWrongBase, modelApiOf, type RequestHead } from './upstream-calls.ts';

export const JSON_TYPE = 'application/json; charset=utf-8';
const CONTEXT_PATH = '/v1/contexts/';
/** The first code that JSON-RPC leaves to servers. */
const JSON_RPC_SERVER_ERROR = -32000;
/** Largest rest of a refused body that is still read. */
const LEFTOVER_BYTES_MAX = 64 * 1024 * 1024;
const ANTHROPIC_ERRORS: Readonly<Record<number, string>> = { 401: 'authentication_error', 403: 'permission_error', 404: 'not_found_error', 413: 'request_too_large', 429: 'rate_limit_error', 504: 'timeout_error' };

export function sendError(error: unknown, request: FastifyRequest, reply: FastifyReply, deps: { logger: Logger; metrics: Metrics; bodyBytesMax: number }): void {
  const known = error instanceof ApiError ? error : fromFramework(error, request, deps.bodyBytesMax);
  const answer = known ?? new ApiError('internal', 'Internal error; the details are in the log of this node. The call may have had an effect.');
  const id = requestId(request);
  request.failure = answer;
  if (known === null || known.status === 500) {
    deps.logger.error({ type: 'request_failed', err: error, request_id: id, method: request.method, url: loggedUrl(request.url) }, 'unexpected error in a request');
  }
  deps.metrics.requestAnswered(answer.status);
  reply.header('x-request-id', id);
  if (answer.retryAfterSeconds !== null) reply.header('retry-after', String(answer.retryAfterSeconds));
  // Without it, the providers' packages retry, and Anthropic's sleeps for the whole Retry-After.
  if (isLasting(answer)) reply.header('x-should-retry', 'false');
  // RFC 6750 §3.1: clients renew a token that is called invalid.
  if (answer.status === 401) reply.header('www-authenticate', credentialOf(request) === '' ? 'Bearer' : 'Bearer error="invalid_token"');
  if (answer.status === 403) reply.header('www-authenticate', 'Bearer error="insufficient_scope"');
  // Closing the connection while the body arrives would reset it and lose the answer, so the rest is read and discarded.
  if (answer.code === 'payload_too_large' && Number(request.headers['content-length']) <= LEFTOVER_BYTES_MAX) reply.removeHeader('connection');
  reply.code(answer.status).header('content-type', JSON_TYPE).send(Buffer.from(textOf(answer, request)));
}

/** Errors of the Conversations API and of the gateway have the form that the provider's packages read. Null: the store's own. */
export function errorFormOf(url: string, headers?: IncomingHttpHeaders): ModelApi | null {
  return /^\/v1\/conversations(?:[/?]|$)/.test(url) ? 'openai' : modelApiOf(url, headers);
}

function textOf(error: ApiError, { url = '', headers }: RequestHead): string {
  const { code, status, message, fields } = error;
  // MCP clients show the message of this form only.
  if (isMcpUrl(url)) return `${JSON.stringify({ jsonrpc: '2.0', id: null, error: { code: JSON_RPC_SERVER_ERROR, message, data: error.toBody() } })}\n`;
  let form = errorFormOf(url, headers);
  // Anthropic's packages show any form, and OpenAI's only their own.
  if (error instanceof WrongBase) form ??= 'openai';
  if (form === 'anthropic') {
    const named = ANTHROPIC_ERRORS[status] ?? (status < 500 ? 'invalid_request_error' : 'api_error');
    return `${JSON.stringify({ type: 'error', error: { type: named, message, details: { error_code: code } } })}\n`;
  }
  // OpenAI's own words for a spent budget, after which LangChain does not retry.
  if (fields['limit'] === DAILY_LIMIT) return `${JSON.stringify({ error: { message, type: 'insufficient_quota', param: null, code: 'insufficient_quota' } })}\n`;
  const type = status < 500 ? 'invalid_request_error' : 'server_error';
  return `${JSON.stringify(form === 'openai' ? { error: { message, type, param: fields['path'] ?? null, code } } : error.toBody())}\n`;
}

/** The id that a client or a proxy gave, or a new one. */
function requestId({ headers }: FastifyRequest): string {
  const given = headers['x-request-id'];
  return typeof given === 'string' && /^[\x21-\x7e]{1,128}$/.test(given) ? given : randomUUID();
}

/** null if `error` is not a refusal by fastify. */
function fromFramework(error: unknown, request: FastifyRequest, bodyBytesMax: number): ApiError | null {
  if (!isFrameworkError(error)) return null;
  switch (error.code) {
    case 'FST_ERR_CTP_BODY_TOO_LARGE': {
      const limit = request.routeOptions.bodyLimit ?? bodyBytesMax;
      return new ApiError('payload_too_large', `The body is larger than ${limit} bytes, the limit of this call.${errorFormOf(request.url) !== null ? '' : ' Send it in several calls.'}`);
    }
    case 'FST_ERR_CTP_INVALID_MEDIA_TYPE':
      return unsupportedMediaType();
    case 'FST_ERR_CTP_INVALID_CONTENT_LENGTH':
      return new ApiError('invalid_request', 'The length of the body differs from Content-Length.', { path: 'Content-Length' });
    case 'FST_ERR_BAD_URL':
      return request.url.startsWith(CONTEXT_PATH)
        ? new ApiError('invalid_context_id', 'An id in the path is not valid percent-encoded UTF-8. Encode ids with encodeURIComponent.')
        : new ApiError('invalid_request', 'The path is not valid percent-encoded UTF-8.', { path: 'path' });
    default: {
      const status = error.statusCode ?? 500;
      return status >= 400 && status < 500 ? new ApiError('invalid_request', error.message) : null;
    }
  }
}

function isFrameworkError(error: unknown): error is FastifyError {
  return error instanceof Error && 'code' in error && typeof error.code === 'string';
}

/** Refusal of a gateway's call below a wrong base URL. */
class WrongBase extends ApiError {
  constructor(method: string) {
    super('not_found', `There is no ${method} at this path. The path of your program's base URL must be /v1/apps/NAME, /v1/contexts/ID or /v1.`);
  }
}

export function unknownCall({ method, url, headers }: FastifyRequest): ApiError {
  // A proxy in front may have removed the header Upgrade.
  const refusal = headers['sec-websocket-key'] === undefined ? null : webSocketRefusal(url);
  if (method !== 'POST' && url.startsWith('/v1/responses/')) return new ApiError('not_found', 'There is no such response. Its id was not made by this store, or the response was not stored.');
  if (hasWrongBase({ method, url, headers })) return new WrongBase(method);
  return refusal ?? new ApiError('not_found', `There is no ${method} at this path. Write a slash in an id as %2F. GET /openapi.json lists every call.`);
}

export function unsupportedMediaType(): ApiError {
  return new ApiError('unsupported_media_type', 'Send the body as Content-Type: application/json, in UTF-8 and not compressed.');
}

const NOT_HTTP: Readonly<Record<string, { status: string; message: string }>> = {
  HPE_HEADER_OVERFLOW: { status: '431 Request Header Fields Too Large', message: 'The request line and headers are larger than 16 KiB.' },
  ERR_HTTP_REQUEST_TIMEOUT: { status: '408 Request Timeout', message: 'The request did not arrive in time.' },
};
const MALFORMED = { status: '400 Bad Request', message: 'This is not a well-formed HTTP/1.1 request.' };

/** Answers a request before fastify sees it, and closes its connection. `status` may be one that no ApiError has. */
export function answerEarly(response: ServerResponse, status: number, error: ApiError): void {
  response.setHeader('Connection', 'close');
  if (status === 429 && isEventSource(response.req.headers)) {
    // The hook for CORS has not run, and the answer holds no data.
    response.writeHead(200, { ...EMPTY_STREAM_HEADERS, 'access-control-allow-origin': '*' }).end(`: ${error.code}\n`);
    return;
  }
  response.statusCode = status;
  response.setHeader('content-type', JSON_TYPE);
  if (error.retryAfterSeconds !== null) response.setHeader('retry-after', error.retryAfterSeconds);
  response.end(textOf(error, response.req));
}

/** Answers bytes that are not an HTTP request, and closes the connection. */
export function answerClientError(error: { code?: string }, socket: Socket): void {
  // After a failed TLS handshake no answer can be read.
  if (error.code === 'ECONNRESET' || /^ERR_(SSL|TLS)_/.test(error.code ?? '') || socket.destroyed || !socket.writable) {
    socket.destroy();
    return;
  }
  const { status, message } = NOT_HTTP[error.code ?? ''] ?? MALFORMED;
  const body = `${JSON.stringify({ error: 'invalid_request', message })}\n`;
  socket.end(`HTTP/1.1 ${status}\r\nContent-Type: ${JSON_TYPE}\r\nContent-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`);
  // end() alone would keep reading from a client that never stops sending.
  socket.destroySoon();
}
