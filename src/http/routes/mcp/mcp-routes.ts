/** /mcp: the calls of recall as tools for MCP clients. It is not in the OpenAPI document. */
import type { FastifyRequest } from 'fastify';
import { invalid } from '../../../base/validation.ts';
import { SMALL_BYTES } from '../../hooks/memory-limits.ts';
import { bodyOf, operation, type Api, type ApiRouteDeps } from '../../operation.ts';
import { toolRunner } from './mcp-tools.ts';
import { BUDGET, CURRENT, SCOPE } from '../recall-routes.ts';

export function mountMcpRoutes(api: Api, deps: ApiRouteDeps): void {
  const runTool = toolRunner(deps);
  const mcp = operation({
    call: { name: 'mcp', on: 'prefix', rights: ['read'], lane: 'long', isReadOnly: true },
    summary: 'MCP',
    query: { ...SCOPE, ...BUDGET, ...CURRENT },
    success: {},
  });
  api.route({
    method: ['POST', 'GET', 'DELETE'],
    url: '/mcp',
    schema: { ...mcp, hide: true },
    bodyLimit: Math.min(SMALL_BYTES, deps.config.bodyBytesMax),
    handler: async (request, reply) => {
      const { serveMcp } = await import('./mcp-server.ts');
      const answer = await serveMcp(webRequestOf(request), (name, input) =>
        runTool({ request, reply, query: request.query }, name, input),
      );
      deps.metrics.requestAnswered(answer.status);
      reply.code(answer.status).headers(answer.headers);
      // A stream has one event, because the tools send no notifications.
      const takesEvents = /text\/event-stream/i.test(request.headers.accept ?? '');
      const event = takesEvents ? null : /^data: ([^\n]+)/m.exec(answer.body.toString());
      if (event === null || !answer.headers['content-type']?.startsWith('text/')) {
        return reply.send(answer.body);
      }
      return reply.type('application/json').send(event[1]);
    },
  });
}

/** Throws ApiError invalid_request. */
function webRequestOf(request: FastifyRequest): Request {
  const { method } = request;
  const body = method === 'POST' ? bodyOf(request).toString() : null;
  // Limits and shares count requests, so one request must not hold many calls.
  if (body?.trimStart().startsWith('[')) {
    throw invalid('body', 'Batches are not supported. Send one message in a request.');
  }
  const headers = Object.entries(request.headers)
    .filter(([name]) => /^(content-type|mcp-.*)$/.test(name))
    .map(([name, value]): [string, string] => [name, String(value)]);
  // The SDK refuses clients that do not name both types, and curl names none.
  headers.push(['accept', 'application/json, text/event-stream']);
  return new Request('http://localhost/mcp', { method, headers, body });
}
