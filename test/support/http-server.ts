import { createServer, type RequestListener } from 'node:http';
import { after, type TestContext } from 'node:test';
import { listen } from './ports.ts';

/** Resolves to the origin of a server on loopback. It closes after `t`, or else after the file. */
export async function serve(t: TestContext | null, handler?: RequestListener): Promise<string> {
  const server = createServer(handler);
  (t ?? { after }).after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${await listen(server)}`;
}
