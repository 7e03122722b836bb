/** The HTTP application: fastify with the routes of the API, access checks and limits. node.ts listens and closes. */
import type { IncomingMessage, ServerOptions } from 'node:http';
import type { Duplex } from 'node:stream';
import fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify';
import type { AuditLog } from '../access/index.ts';
import { FamilyEraser } from '../families/index.ts';
import type { Ingest } from '../ingest/index.ts';
import { createServer, type NodeTls } from '../transport/index.ts';
import { PEER_PROTOCOL } from '../base/constants.ts';
import type { OtlpTraces, RequestSpan } from '../telemetry/tracing.ts';
import { mountAccessRoutes } from './routes/access-routes.ts';
import { checking, PageGuard, refuseForwarded, requireCertificates } from './hooks/guards.ts';
import { limitRate, MinuteCounter } from './hooks/rate-limit.ts';
import { mountArchiveRoutes } from './routes/archive-routes.ts';
import { mountAttachmentRoutes } from './routes/attachment-routes.ts';
import { admitCalls } from './hooks/admission.ts';
import { auditCalls } from './hooks/audit-hook.ts';
import { authorizeCallers, clientOf, identifyCallers } from './hooks/callers.ts';
import { mountChangeRoutes } from './routes/change-routes.ts';
import { Connections } from './connections.ts';
import { mountConsole } from './routes/console-routes.ts';
import { encodeConversationId, mountConversationRoutes } from './routes/conversation-routes.ts';
import { mountContextRoutes } from './routes/context-routes.ts';
import { allowOrigins } from './hooks/cors.ts';
import { mountAccountRoutes } from './routes/account-routes.ts';
import { mountRecordRoutes } from './routes/calls/record-routes.ts';
import { mountCostRoutes } from './routes/cost-routes.ts';
import { mountDraftRoutes } from './routes/draft-routes.ts';
import { answerClientError, sendError, unknownCall } from './error-answers.ts';
import { acceptOnlyJson, LargeAnswers, limitBodies } from './hooks/memory-limits.ts';
import { mountFindRoutes } from './routes/find-routes.ts';
import { mountForkRoutes } from './routes/fork-routes.ts';
import { answersUnstored } from './routes/app-user-and-session.ts';
import { waitForFormat } from './hooks/format-wait.ts';
import { keepToOwnUser } from './hooks/who-is-the-user.ts';
import { mountGatewayRoutes, withContextInPath } from './routes/gateway-routes.ts';
import { nameLeaders, type Leaders } from './hooks/leader-headers.ts';
import { mountMcpRoutes } from './routes/mcp/mcp-routes.ts';
import { mountMessageRoutes } from './routes/message-routes.ts';
import { mountOpenApi } from './openapi.ts';
import { mountStreamRoutes } from './routes/stream-routes.ts';
import { compileValidator, Sender, type ApiRouteDeps, type RouteDeps, type SchemaTypes } from './operation.ts';
import { mountClusterRoutes, mountErasedPeopleRoutes, mountNodeRoutes } from './routes/operator-routes.ts';
import { mountRecallRoutes } from './routes/recall-routes.ts';
import { limitTenants } from './hooks/tenant-limits.ts';
import { mendSurrogates } from './hooks/well-formed.ts';
import { shareTime } from './hooks/tenant-shares.ts';
import { scrape } from './scrape.ts';
import { exposureOf } from '../config/exposure.ts';
import { mountUpstreamRoutes } from './routes/upstream-routes.ts';
import { mountWindowRoutes } from './routes/window-routes.ts';
import { routedUrl } from './upstream-calls.ts';

export interface AppDeps extends RouteDeps {
  readonly audit?: AuditLog | null;
  /** Outlines bodies for the audit trail. */
  readonly ingest?: Pick<Ingest, 'outline'>;
  readonly leaders?: Leaders;
  readonly traces?: OtlpTraces | null;
  /** null: plain TCP. */
  readonly tls?: NodeTls | null;
  /** Default: unbounded. */
  readonly connections?: Connections;
  readonly timeouts?: ReceiveTimeouts;
}

/** Time for a client to send. `Connections` enforces it. */
interface ReceiveTimeouts {
  readonly headersMs: number;
  readonly requestMs: number;
}

const TIMEOUTS: ReceiveTimeouts = { headersMs: 10_000, requestMs: 30_000 };
const HEADER_BYTES_MAX = 16 * 1024;
/** Streams, and links between nodes. */
const UPGRADES = ['websocket', PEER_PROTOCOL];

/**
 * Builds the application. Per request it makes no child logger and runs no serializer: bodies are bytes both ways.
 */
export async function buildApp(deps: AppDeps): Promise<FastifyInstance> {
  const { config } = deps;
  const app = createApp(deps);
  acceptOnlyJson(app);
  if (deps.tls != null) requireCertificates(app, deps.tls);
  if (exposureOf(config) === 'loopback') refuseForwarded(app);
  await mountOpenApi(app);
  // Answers preflights, which carry no key, before the hooks that check keys.
  await allowOrigins(app, deps);
  app.register(async (unknown) => {
    // As a hook too, so that the body is not read.
    const notFound = (request: FastifyRequest): void => {
      throw unknownCall(request);
    };
    unknown.addHook('onRequest', checking(notFound));
    unknown.setNotFoundHandler(notFound);
  });
  const pages = new PageGuard(config);
  app.register(async (api) => mountApi(api, deps, pages));
  app.register(async (node) => mountNodeRoutes(node.withTypeProvider<SchemaTypes>(), deps, (request) => scrape(request, deps, pages)));
  mountConsole(app);
  await app.ready();
  return app;
}

/**
 * Everything under /v1, and /mcp. Each route declares its rights in the field `call`, or the node
 * does not start. Hooks run in the order of their registration:
 *
 *   onRequest      guards.ts           client certificate
 *                  cors.ts             preflights, which carry no key
 *                  app.ts              begins the trace
 *                  audit-hook.ts       records the client's address
 *                  callers.ts          finds the grant; refuses nothing yet
 *                  rate-limit.ts       counts the request, even if its key is wrong
 *                  callers.ts          refuses what guards.ts or rights.ts forbid; adds the tenant to the id
 *                  tenant-limits.ts    requests, bytes and streams of a tenant
 *                  tenant-shares.ts    waits for the tenant's share of time
 *                  leader-headers.ts   names the group's leader
 *                  memory-limits.ts    waits for space for the body
 *        │         the body arrives; one without a length waits for space and share as it grows
 *   preValidation  memory-limits.ts    unpacks a compressed body (model calls only)
 *   preHandler     app.ts              resumes the trace
 *                  who-is-the-user.ts  refuses metadata that names another user
 *                  format-wait.ts      waits while the node serves no data, as among older nodes
 *                  admission.ts        waits at the door
 *                  tenant-limits.ts    size of the body; number of contexts (context-quota.ts)
 *                  tenant-shares.ts    charges for the body
 *        │         the route's handler
 *   onSend         audit-hook.ts       writes the audit line
 *                  tenant-shares.ts    charges for long work
 *                  well-formed.ts      replaces half surrogate pairs (reads of many contexts only)
 */
function mountApi(api: FastifyInstance, deps: AppDeps, pages: PageGuard): void {
  const { config, streams } = deps;
  const callers = { ...deps, checkPage: (request: FastifyRequest) => pages.check(request), endStream: (socket: Duplex) => streams?.revoke(socket) ?? false };
  if (deps.traces != null) traceRequests(api, deps.traces);
  const record = deps.audit == null ? undefined : auditCalls(api, deps.audit, deps);
  identifyCallers(api, callers);
  const counter = new MinuteCounter();
  // Before refusals, so that guesses count.
  limitRate(api, counter, config);
  authorizeCallers(api, callers);
  keepToOwnUser(api, config.depthMax);
  if (deps.formats !== undefined) waitForFormat(api, deps.formats, { timeoutMs: config.requestTimeoutMs, skipsWait: (request) => answersUnstored(request, deps) });
  admitCalls(api, { metrics: deps.metrics, leaders: deps.leaders, answersUnstored: (request) => answersUnstored(request, deps) });
  // No tenant can take all streams.
  limitTenants(api, { ...deps, counter, streamsMax: Math.ceil((streams?.max ?? 0) / 2) });
  shareTime(api, deps.shares, config.requestTimeoutMs);
  // After keys are checked: names of nodes are not public.
  if (deps.leaders !== undefined) nameLeaders(api, deps.leaders);
  const limits = { bodyBytesMax: config.bodyBytesMax, waitMs: config.requestTimeoutMs, clientOf };
  limitBodies(api, limits);
  mendSurrogates(api);
  const routeDeps: ApiRouteDeps = { ...deps, clientOf, record, sender: new Sender(deps.metrics), answers: new LargeAnswers(limits), families: new FamilyEraser(deps) };
  mountMcpRoutes(api.withTypeProvider<SchemaTypes>(), routeDeps);
  api.register(async (v1) => {
    const typed = v1.withTypeProvider<SchemaTypes>();
    for (const mount of [mountContextRoutes, mountChangeRoutes, mountForkRoutes, mountMessageRoutes, mountFindRoutes, mountRecallRoutes, mountAttachmentRoutes, mountDraftRoutes, mountStreamRoutes, mountWindowRoutes, mountCostRoutes, mountRecordRoutes, mountAccountRoutes, mountConversationRoutes, mountGatewayRoutes, mountAccessRoutes, mountClusterRoutes, mountErasedPeopleRoutes, mountArchiveRoutes, mountUpstreamRoutes]) mount(typed, routeDeps);
    streams?.mount(v1, record);
  }, { prefix: '/v1' });
}

function createApp({ config, logger, metrics, tls, timeouts = TIMEOUTS, connections = new Connections() }: AppDeps): FastifyInstance {
  // fastify applies its own timeouts only to a server that it makes itself.
  const serverOptions: ServerOptions = {
    requestTimeout: timeouts.requestMs,
    keepAliveTimeout: config.keepAliveMs,
    headersTimeout: timeouts.headersMs,
    maxHeaderSize: HEADER_BYTES_MAX,
    // Connections answers a missing Host header in the API's own form.
    requireHostHeader: false,
    // Other upgrades (h2c) are ignored, as RFC 9110 §7.8 allows.
    shouldUpgradeCallback: (request) => UPGRADES.includes(request.headers.upgrade?.toLowerCase() ?? '') && app.server.listenerCount('upgrade') > 0 && connections.allowUpgrade(request),
  };
  const errorDeps = { logger, metrics, bodyBytesMax: config.bodyBytesMax };
  const onError = (error: unknown, request: FastifyRequest, reply: FastifyReply): void => sendError(error, request, reply, errorDeps);
  const app: FastifyInstance = fastify({
    // It would make a child logger for every request.
    logger: false,
    bodyLimit: config.bodyBytesMax,
    // Requests are served while the node closes; node.ts closes the store after the server.
    return503OnClosing: false,
    // No id is longer, so one that is too long is refused as an id and not as an unknown path.
    routerOptions: { maxParamLength: HEADER_BYTES_MAX },
    rewriteUrl,
    frameworkErrors: onError,
    clientErrorHandler: answerClientError,
    serverFactory: (handler) => {
      const listener = connections.oneAtATime(handler);
      return connections.attach(tls == null ? createServer(serverOptions, listener) : tls.createServer(serverOptions, listener));
    },
  });
  app.setErrorHandler(onError);
  app.setValidatorCompiler(compileValidator);
  app.setSerializerCompiler(() => (data) => JSON.stringify(data));
  return app;
}

/** The URL as a route has it. One that begins with its context needs no other name for it. */
function rewriteUrl(request: IncomingMessage): string {
  const { url = '' } = request;
  return url.startsWith('/v1/contexts/') ? routedUrl(url) : encodeConversationId({ url: routedUrl(withContextInPath(request)) });
}

function traceRequests(api: FastifyInstance, traces: OtlpTraces): void {
  const spans = new WeakMap<FastifyRequest, RequestSpan>();
  api.addHook('onRequest', (request, reply, done) => {
    const { params, headers } = request;
    const contextId = typeof params === 'object' && params !== null && 'id' in params && typeof params.id === 'string' ? params.id : null;
    const span = traces.begin({ method: request.method, route: request.routeOptions.url ?? '', contextId, traceparent: typeof headers['traceparent'] === 'string' ? headers['traceparent'] : undefined });
    spans.set(request, span);
    // An upgrade (101) is answered by the code that takes over the connection.
    reply.raw.once('close', () => span.end(reply.raw.statusCode, reply.raw.writableFinished || reply.raw.statusCode === 101));
    done();
  });
  // Not earlier: the events that deliver a body do not run in the context of its request.
  api.addHook('preHandler', (request, _reply, done) => {
    const span = spans.get(request);
    if (span === undefined) done();
    else span.run(done);
  });
}
