/** Which sockets the limit on reads pauses and resumes. crowds.test.ts has it on a real server. */
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { ReadLimit, READS_PER_TURN } from '../../../src/http/read-limit.ts';

const newSocket = (): Socket => new PassThrough().resume() as unknown as Socket;

function reachBound(sockets: readonly Socket[]): ReadLimit {
  const limit = new ReadLimit(() => sockets);
  for (let read = 0; read < READS_PER_TURN; read++) limit.count(newSocket());
  return limit;
}

test('a socket that backpressure has paused stays paused', async () => {
  const sockets = [newSocket(), newSocket().pause()];
  const paused = () => sockets.map((socket) => socket.isPaused());
  reachBound(sockets);
  assert.deepEqual(paused(), [true, true]);
  await turn();
  assert.deepEqual(paused(), [false, true]);
});

test('a socket no longer waits once it has been read', async () => {
  const socket = newSocket();
  const limit = reachBound([socket]);
  await turn();
  assert.equal(limit.isWaiting(socket), true);
  limit.count(socket);
  assert.equal(limit.isWaiting(socket), false);
});
