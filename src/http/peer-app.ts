/** HTTP between nodes: founding and snapshots. Served only on connections that have proved the key of the cluster. */
import type { RequestListener, Server } from 'node:http';
import fastify from 'fastify';
import type { FastifyInstance } from 'fastify';
import { ApiError } from '../base/errors.ts';
import type { Metrics } from '../telemetry/metrics.ts';
import { DocumentError } from '../transport/index.ts';

interface PeerAppDeps {
  /** Makes the server that gets the connections of nodes. */
  readonly serverFactory: (handler: RequestListener) => Server;
  /** Mounts the routes. */
  readonly mount: (app: FastifyInstance) => void;
  readonly metrics: Pick<Metrics, 'peerRefused'>;
}

/** A founding record of 1000 members takes 200 KB. */
const BODY_BYTES_MAX = 1024 * 1024;

/** The application does not listen. */
export async function buildPeerApp({ serverFactory, mount, metrics }: PeerAppDeps): Promise<FastifyInstance> {
  const app = fastify({ logger: false, bodyLimit: BODY_BYTES_MAX, serverFactory });
  app.addHook('onResponse', async (_request, reply) => {
    if (reply.statusCode === 413) metrics.peerRefused('too_large');
    else if (reply.statusCode === 400) metrics.peerRefused('malformed');
  });
  app.setErrorHandler((error, _request, reply) => {
    const known = error instanceof DocumentError ? new ApiError('invalid_request', error.message) : error;
    if (!(known instanceof ApiError)) throw error;
    return reply.code(known.status).send(known.toBody());
  });
  mount(app);
  await app.ready();
  return app;
}
