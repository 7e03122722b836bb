/** The end of a stream of server-sent events, on a connection that the client would reuse. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { SseSink } from '../../src/streams/sinks.ts';
import { UnreadFrames } from '../../src/streams/unread-frames.ts';
import { listen } from '../support/ports.ts';

test('a stream announces that its connection closes, and closes it', async () => {
  await using server = createServer();
  const client = connect(await listen(server), '127.0.0.1');
  client.write('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n');
  const [, response] = await once(server, 'request');
  const sink = new SseSink(response, new UnreadFrames(1024));
  sink.attach({ drained: () => undefined, closed: () => undefined });
  sink.close();
  assert.match(await text(client), /^connection: close\r$/im);
});
