/** Raw client for requests that no well-behaved client sends. */
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import type { AppDeps } from '../../src/http/app.ts';
import { startApp, type StoreDouble } from './http-double.ts';
import { until } from './mesh.ts';

export class Wire {
  readonly socket: Socket;
  text = '';
  isClosed = false;

  constructor(socket: Socket) {
    this.socket = socket;
    socket.setEncoding('latin1').on('data', (chunk: string) => {
      this.text += chunk;
    });
    socket.on('error', () => undefined);
    socket.once('close', () => {
      this.isClosed = true;
    });
  }

  /** `from`: another client's address, of those of the loopback interface. */
  static async open(port: number, from = '127.0.0.1'): Promise<Wire> {
    const socket = connect({ port, host: '127.0.0.1', localAddress: from });
    const wire = new Wire(socket);
    await once(socket, 'connect');
    return wire;
  }

  send(bytes: string | Buffer): this {
    this.socket.write(bytes);
    return this;
  }

  get statuses(): number[] {
    return [...this.text.matchAll(/HTTP\/1\.1 (\d{3}) /g)].map((match) => Number(match[1]));
  }

  /** Resolves with the statuses of the first `count` answers. */
  async answers(count: number): Promise<number[]> {
    await until(`${count} answers, of which there are ${this.statuses.length}`, () => this.statuses.length >= count);
    return this.statuses;
  }

  /** Resolves when the connection has ended, reset or not. */
  async closed(): Promise<void> {
    await until('the connection to be closed', () => this.isClosed);
  }
}

export function get(path: string, headers = ''): string {
  return `GET ${path} HTTP/1.1\r\nHost: localhost\r\n${headers}\r\n`;
}

/** Makes every tail `bytes` long. Returns the ids of those that were made. */
export function largeTails(store: StoreDouble, bytes: number): string[] {
  const body = Buffer.alloc(bytes, 0x20);
  const made: string[] = [];
  store.tail = async (id) => (made.push(id), { body, appliedIndex: null });
  return made;
}

/** The application over the double, listening. */
export async function listening(t: TestContext, env: Record<string, string> = {}, extra: Partial<AppDeps> = {}) {
  const started = await startApp(env, extra);
  await started.app.listen({ host: '127.0.0.1', port: 0 });
  const wires: Wire[] = [];
  t.after(async () => {
    for (const { socket } of wires) socket.destroy();
    started.app.server.closeAllConnections();
    await started.app.close();
  });
  const address = started.app.server.address();
  const port = typeof address === 'object' && address !== null ? address.port : 0;
  const open = async (from?: string): Promise<Wire> => {
    const wire = await Wire.open(port, from);
    wires.push(wire);
    return wire;
  };
  return { ...started, port, open };
}
