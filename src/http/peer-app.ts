/** HTTP between nodes: founding and snapshots. Served only on connections that have proved the key of the cluster. */
import type { RequestListener, Server } from 'node:http';
import fastify from 'fastify';
import type { FastifyInstance } from 'fastify';
import type { Metrics } from '../telemetry/metrics.ts';

/** A POST with a JSON body. */
export interface PeerRoute {
  readonly path: string;
  handler(body: unknown): Promise<{ status: number; body: unknown }>;
}

interface PeerAppDeps {
  /** Makes the server that gets the connections of nodes. */
  readonly serverFactory: (handler: RequestListener) => Server;
  readonly routes: readonly PeerRoute[];
  /** Mounts other routes. */
  readonly mount: (app: FastifyInstance) => void;
  readonly metrics: Pick<Metrics, 'peerRefused'>;
}

/** A founding record of 1000 members takes 200 KB. */
const BODY_BYTES_MAX = 1024 * 1024;

/** The application does not listen. */
export async function buildPeerApp({ serverFactory, routes, mount, metrics }: PeerAppDeps): Promise<FastifyInstance> {
  const app = fastify({ logger: false, bodyLimit: BODY_BYTES_MAX, serverFactory });
  app.addHook('onResponse', async (_request, reply) => {
    if (reply.statusCode === 413) metrics.peerRefused('too_large');
    else if (reply.statusCode === 400) metrics.peerRefused('malformed');
  });
  for (const route of routes) {
    app.post(route.path, async (request, reply) => {
      const { status, body } = await route.handler(request.body);
      return reply.code(status).send(body);
    });
  }
  mount(app);
  await app.ready();
  return app;
}
