/**
 * Live changes of contexts over WebSocket and server-sent events, without a gap between replay and live. Does not
 * import http or jobs.
 */
export { asksForStream } from './request.ts';
export { StreamServer } from './server.ts';
export type { StreamLimits } from './stream-places.ts';
export { EMPTY_STREAM_HEADERS, isEventSource, keepEventSource } from './event-source.ts';
