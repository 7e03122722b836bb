/** WebSockets on the feed of changes, and the times at which their frames arrive. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { WebSocket } from 'ws';

export class Readers {
  readonly #url: string;
  readonly #sockets: WebSocket[] = [];
  /** By conversation, in the order of arrival. */
  readonly #arrivals = new Map<string, { version: number; atMs: number }[]>();

  constructor(url: string) {
    this.#url = url;
  }

  /** Follows one person, or everything. A foreign conversation or a lost stream ends the program. */
  async open(person: string | null): Promise<void> {
    const query = person === null ? '' : `?user=${person}`;
    const socket = new WebSocket(`${this.#url}/v1/changes${query}`);
    this.#sockets.push(socket);
    socket.on('close', (code, reason) => assert.fail(`A stream ended: ${code} ${String(reason)}`));
    socket.on('message', (data: Buffer) => {
      const atMs = performance.now();
      const { type, id, version } = JSON.parse(data.toString());
      if (type !== 'changed') return;
      assert.ok(person === null || id === person, `The reader of ${person} got ${id}`);
      const arrivals = this.#arrivals.get(id) ?? [];
      arrivals.push({ version, atMs });
      this.#arrivals.set(id, arrivals);
    });
    await once(socket, 'message');
  }

  /** The time of the first frame with this version or a later one: changes may come as one. */
  arrivalOf({ id, version }: { id: string; version: number }): number | undefined {
    return this.#arrivals.get(id)?.find((arrival) => arrival.version >= version)?.atMs;
  }

  async close(): Promise<void> {
    const closing = this.#sockets.map((socket) => {
      socket.removeAllListeners('close').close();
      return once(socket, 'close');
    });
    await Promise.all(closing);
  }
}
