/** The client of the upstream `echo`. It owns that server, which listens on loopback. */
import type { FastifyInstance } from 'fastify';
import { ECHO } from '../../config/upstream-settings.ts';
import { Upstream, type UpstreamSettings } from '../upstream.ts';
import { createEchoServer } from './server.ts';

class EchoUpstream extends Upstream {
  /** The provider in the bill. The server's port changes with each start. */
  override readonly url = ECHO;
  readonly #server: FastifyInstance;

  constructor(settings: UpstreamSettings, server: FastifyInstance) {
    super({ ...settings, isInProcess: true });
    this.#server = server;
  }

  override async close(): Promise<void> {
    await super.close();
    await this.#server.close();
  }
}

/** Makes the client of an upstream, and starts the stand-in if the settings name it. */
export async function openUpstream(settings: UpstreamSettings): Promise<Upstream> {
  if (settings.url !== ECHO) return new Upstream(settings);
  const server = createEchoServer();
  const url = await server.listen({ host: '127.0.0.1', port: 0 });
  return new EchoUpstream({ ...settings, url, key: null }, server);
}
