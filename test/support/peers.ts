/** Calls to a node as another node makes them, with a secret of the caller's choice. */
import type { Socket } from 'node:net';
import { Client } from 'undici';
import { WebSocket } from 'ws';
import { PeerKeys, PeerDialer, type PeerTlsSource } from '../../src/transport/channel.ts';

const TIMEOUT_MS = 5000;

export class PeerCaller {
  readonly #dialer: PeerDialer;

  constructor(secret: string, tls: PeerTlsSource | null = null) {
    this.#dialer = new PeerDialer(new PeerKeys([secret]), tls);
  }

  /** Posts a body as it is. Rejects when there is no key in common. */
  async post(port: number, path: string, body: string): Promise<{ status: number; text: string }> {
    const client = new Client(`http://127.0.0.1:${port}`, { connect: this.#dialer.connector(TIMEOUT_MS) });
    try {
      const answer = await client.request({ method: 'POST', path, headers: { 'content-type': 'application/json' }, body });
      return { status: answer.statusCode, text: await answer.body.text() };
    } finally {
      await client.destroy();
    }
  }

  webSocket(port: number, path: string): WebSocket {
    return new WebSocket(`ws://127.0.0.1:${port}${path}`, { createConnection: this.#dialer.createConnection(TIMEOUT_MS), perMessageDeflate: false });
  }

  connect(port: number): Promise<Socket> {
    return new Promise((resolve, reject) => {
      this.#dialer.connector(TIMEOUT_MS)({ hostname: '127.0.0.1', protocol: 'http:', port: String(port) }, (error, socket) => (error === null ? resolve(socket) : reject(error)));
    });
  }
}
