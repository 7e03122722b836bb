/** Probe for a program that a test has started on loopback. */
import { once } from 'node:events';
import { connect } from 'node:net';

export async function listens(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  return await once(socket, 'connect')
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy());
}
