/** The ways in which a script answers a request: whole, or event by event. */
import { hash } from 'node:crypto';
import type { IncomingHttpHeaders, ServerResponse } from 'node:http';
import type { Answer, Api, Envelope, StreamEvent, Wire } from './answer.ts';
import { chatChunk, chatEnding, chatMessage, encodeChat } from './chat.ts';
import { contentBlock, encodeMessage } from './messages.ts';
import { encodeResponse, outputItem } from './responses.ts';

/** A request that the model has read. */
export interface Seen {
  readonly method: string;
  /** The path with its query. */
  readonly url: string;
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
  readonly body: Record<string, unknown>;
  readonly out: ServerResponse;
}

const DEFAULTS = { id: '1', model: 'gpt-4o', tokens: { input_tokens: 20, output_tokens: 5 } };
const SSE_HEADERS = { 'content-type': 'text/event-stream' };

export function apiOf({ path }: Pick<Seen, 'path'>): Api {
  if (path.endsWith('/responses')) return 'responses';
  return path.includes('/messages') ? 'messages' : 'chat';
}

export function encode(api: Api, answer: Answer, envelope: Envelope): Wire {
  switch (api) {
    case 'chat':
      return encodeChat(chatMessage(answer, envelope.id), envelope);
    case 'responses':
      return encodeResponse([outputItem(answer, envelope.id)], envelope);
    case 'messages':
      return encodeMessage([contentBlock(answer, envelope.id)], envelope);
  }
}

export function frameOf(data: StreamEvent): string {
  if (typeof data === 'string') return `data: ${data}\n\n`;
  const name = 'type' in data ? `event: ${String(data.type)}\n` : '';
  return `${name}data: ${JSON.stringify(data)}\n\n`;
}

/** For a client that gets a `fetch` in place of a server. */
export function toResponse({ body, events }: Wire, isStream = false): Response {
  if (!isStream) return Response.json(body);
  return new Response(events.map(frameOf).join(''), { headers: SSE_HEADERS });
}

export async function sendResponse({ out }: Seen, response: Response): Promise<void> {
  out.writeHead(response.status, Object.fromEntries(response.headers)).end(await response.text());
}

export function json({ out }: Seen, value: object, status = 200, headers = {}): void {
  out.writeHead(status, { 'content-type': 'application/json', ...headers });
  out.end(JSON.stringify(value));
}

/** Refuses a request as invalid, in the form of the Messages API. */
export function refuse(seen: Seen, message: string): void {
  json(seen, { type: 'error', error: { type: 'invalid_request_error', message } }, 400);
}

/** Leaves the stream open. */
export function event({ out }: Seen, ...events: StreamEvent[]): void {
  if (!out.headersSent) out.writeHead(200, SSE_HEADERS);
  for (const each of events) out.write(frameOf(each));
}

/** Streams if the request asks for it. */
export function send(seen: Seen, { body, events }: Wire): void {
  if (seen.body['stream'] !== true) return json(seen, body);
  event(seen, ...events);
  seen.out.end();
}

/** Answers in the request's API. A stream of Chat Completions has a usage only if asked for one. */
export function say(seen: Seen, answer: Answer, given: Partial<Envelope> = {}): void {
  const api = apiOf(seen);
  const id = hash('sha1', JSON.stringify(answer)).slice(0, 12);
  const envelope = { ...DEFAULTS, id, ...given };
  const options = seen.body['stream_options'] as { include_usage?: boolean } | undefined;
  const hasUsage = api !== 'chat' || seen.body['stream'] !== true || options?.include_usage;
  send(seen, encode(api, answer, hasUsage ? envelope : { ...envelope, tokens: undefined }));
}

/** Answers with these items of the Responses API. */
export function respond(seen: Seen, output: readonly object[]): void {
  send(seen, encodeResponse(output, DEFAULTS));
}

/** One chunk of Chat Completions. */
export function delta(seen: Seen, fields: object, reason: string | null = null): void {
  event(seen, chatChunk(DEFAULTS, fields, reason));
}

export function endChat(seen: Seen, reason = 'stop'): void {
  event(seen, ...chatEnding(DEFAULTS, reason));
  seen.out.end();
}
