/** The client of the upstream `echo`. It owns that server, which listens on loopback. */
import type { FastifyInstance } from 'fastify';
import { ECHO, type Config } from '../../config/config.ts';
import { Upstream } from '../upstream.ts';
import { createEchoServer } from './server.ts';

type Settings = NonNullable<Config['upstream']>;

export class EchoUpstream extends Upstream {
  /** The provider in the bill. The server's port changes with each start. */
  override readonly url = ECHO;
  readonly #server: FastifyInstance;

  private constructor(settings: Settings, server: FastifyInstance) {
    super({ ...settings, isInProcess: true });
    this.#server = server;
  }

  static async start(settings: Settings): Promise<EchoUpstream> {
    const server = createEchoServer();
    const url = await server.listen({ host: '127.0.0.1', port: 0 });
    return new EchoUpstream({ ...settings, url, key: null }, server);
  }

  override async close(): Promise<void> {
    await super.close();
    await this.#server.close();
  }
}
