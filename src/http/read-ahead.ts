/** Reads a connection that no server has yet, because its end can be seen only behind its bytes. */
import type { Socket } from 'node:net';

/** Tiny chunks cost far more memory than their bytes. */
const CHUNKS_MAX = 256;

/**
 * Destroys the connection if its client leaves. Returns a function that ends the reading: it pauses
 * the connection, and puts the bytes back.
 */
export function readAhead(connection: Socket, bytesMax: number): () => void {
  const chunks: Buffer[] = [];
  const keep = (chunk: Buffer): void => {
    chunks.push(chunk);
    if (connection.bytesRead > bytesMax || chunks.length >= CHUNKS_MAX) connection.pause();
  };
  const drop = (): void => void connection.destroy();
  connection.on('data', keep).on('end', drop).on('error', drop).resume();
  return () => {
    connection.pause().off('data', keep).off('end', drop).off('error', drop);
    connection.unshift(Buffer.concat(chunks));
  };
}
