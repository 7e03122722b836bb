/**
 * Runs the TLS handshakes of a server as long work, in the time slice of each turn. Node.js would
 * answer all greetings that have arrived in one turn, and cannot pause a socket in its handshake.
 * Addresses take turns, so other nodes and probes do not wait behind a crowd.
 */
import type { Server, Socket } from 'node:net';
import { slices } from '../base/time-slices.ts';
import { networkOf } from './client-network.ts';
import { readAhead } from './read-ahead.ts';

/** The largest TLS record. */
const GREETING_BYTES_MAX = 16 * 1024;

/** Call before adding a listener for `connection`: it defers the server's own, which begins TLS. */
export function paceHandshakes(server: Server): void {
  const listeners = server.listeners('connection');
  server.removeAllListeners('connection').on('connection', (tcp: Socket) => {
    const endReading = readAhead(tcp, GREETING_BYTES_MAX);
    // The greeting causes the work, and may come long after its connection.
    tcp.once('data', async () => {
      if (slices.isOver) await slices.next(networkOf(tcp.remoteAddress ?? ''));
      if (tcp.destroyed) return;
      endReading();
      for (const listener of listeners) listener.call(server, tcp);
    });
  });
}
