/** A relayed stream, when the other node refuses or closes it. */
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { createConnection } from 'node:net';
import { test } from 'node:test';
import { ApiError } from '../../src/base/errors.ts';
import { dialPeer, Relay } from '../../src/streams/relay.ts';
import { serve } from '../support/http-server.ts';

test('a refusal of any size ends the dial', { timeout: 20_000 }, async (t) => {
  const origin = await serve(t, ({ url }, response) => {
    const error = new ApiError('conflict', 'x'.repeat(Number(url?.slice(1))));
    response.writeHead(url === '/0' ? 204 : 409).end(JSON.stringify(error.toBody()));
  });
  const address = new URL(origin).host;
  const dial = (path: string) => dialPeer(address, path, { createConnection, timeoutMs: 10_000 });
  assert.deepEqual(await dial('/0'), { ended: true });
  for (const [bytes, code] of Object.entries({ 10: 'conflict', 1_000_000: 'raft_unavailable' })) {
    const outcome = await dial(`/${bytes}`);
    assert.equal('refused' in outcome && outcome.refused.code, code);
  }
});

test('a relay passes on the close codes 1000 and 1013, and makes 1012 of the others', () => {
  const closed: number[] = [];
  for (const code of [1000, 1013, 1001, 1006]) {
    const ws = Object.assign(new EventEmitter(), { CLOSED: 3, resume() {}, terminate() {} });
    const sink = { attach() {}, close: (given: number) => closed.push(given) };
    new Relay(ws as never, sink as never, assert.fail);
    ws.emit('close', code, '');
  }
  assert.deepEqual(closed, [1000, 1013, 1012, 1012]);
});
