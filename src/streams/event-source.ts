/**
 * Temporary refusals for a browser's EventSource. It gives up after any status but 200, and
 * reconnects after a stream that ends (WHATWG HTML §9.2). So it gets a stream without events.
 * Other clients need the status, to try another node.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { onSendHookHandler } from 'fastify';

export const EMPTY_STREAM_HEADERS = {
  'content-type': 'text/event-stream',
  'cache-control': 'no-store',
};

/**
 * The clients send no Cache-Control. Server frameworks add it to `fetch`, hence the User-Agent.
 * deploy/nginx/fastpaca.conf has the same rule.
 */
export function isEventSource(headers: IncomingHttpHeaders): boolean {
  const isBrowser = headers['user-agent']?.startsWith('Mozilla/') === true;
  return (
    isBrowser && headers.accept === 'text/event-stream' && headers['cache-control'] === 'no-cache'
  );
}

/** Hook of the stream routes: turns a 429 or 503 into a stream whose only line is the error, as a comment. */
export const keepEventSource: onSendHookHandler = (request, reply, payload, done) => {
  if (![429, 503].includes(reply.statusCode) || !isEventSource(request.headers))
    return done(null, payload);
  reply.code(200).headers(EMPTY_STREAM_HEADERS);
  // No empty line follows: it may reset the id of the last event.
  done(null, `: ${String(payload).trim()}\n`);
};
