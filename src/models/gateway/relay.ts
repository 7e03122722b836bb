/** Passes an answer of the upstream on to the program, and holds back its end until it is stored. */
import { once } from 'node:events';
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { createParser } from 'eventsource-parser';
import { ApiError } from '../../base/errors.ts';
import { isObject, parseOr, type JsonObject } from '../../base/json.ts';
import { failureOf, type UpstreamAnswer } from '../upstream.ts';
import type { Accumulator, Protocol, ServerEvent } from './protocol.ts';

const PASSED_HEADERS =
  /^(?:x-ratelimit-|retry-after|x-should-retry$|x-request-id$|openai-(?:version|model|processing-ms)$|content-type$)/;
export const STREAM_HEADERS = {
  'content-type': 'text/event-stream; charset=utf-8',
  'cache-control': 'no-cache, no-transform',
  'x-accel-buffering': 'no',
};

/** Begins the answer to the program. Errors that are thrown before it become its answer. */
export type Respond = (status: number, headers: OutgoingHttpHeaders) => ServerResponse;

export function isStream({ headers }: UpstreamAnswer): boolean {
  return String(headers['content-type']).startsWith('text/event-stream');
}

export function headersOf(answer: UpstreamAnswer): OutgoingHttpHeaders {
  const passed = Object.entries(answer.headers).filter(([name]) => PASSED_HEADERS.test(name));
  return { ...Object.fromEntries(passed), ...(isStream(answer) && STREAM_HEADERS) };
}

export function eventText({ event, data }: ServerEvent): string {
  return `${event === undefined ? '' : `event: ${event}\n`}data: ${data.replaceAll('\n', '\ndata: ')}\n\n`;
}

export function objectIn(text: string): JsonObject | null {
  const value = parseOr(text, null);
  return isObject(value) ? value : null;
}

interface Relay {
  readonly protocol: Protocol;
  readonly accumulator: Accumulator;
  readonly signal: AbortSignal;
  readonly onChunk: (json: string) => void;
  /** Stores the response. Throws ApiError. */
  readonly keep: (response: JsonObject, isComplete: boolean) => Promise<void>;
}

/** Ends `out`, with an error event if the answer broke off or was not stored. */
export async function relayStream(
  { body }: UpstreamAnswer,
  out: ServerResponse,
  relay: Relay,
): Promise<void> {
  const { protocol, accumulator, signal } = relay;
  let [text, held, isDone, hasError] = ['', '', false, false];
  const parser = createParser({
    onComment: (comment) => void (text += `: ${comment}\n\n`),
    onEvent: (event) => {
      const chunk = objectIn(event.data);
      const shown = chunk && accumulator.add(chunk);
      if (chunk !== null && shown === null) return;
      const data = shown === chunk ? event.data : JSON.stringify(shown);
      if (shown !== null) relay.onChunk(data.replaceAll('\n', ' '));
      isDone ||= data === '[DONE]';
      hasError ||=
        Boolean(chunk?.['error']) || /^(?:error|response\.failed)$/.test(String(chunk?.['type']));
      if (isDone || hasError || accumulator.isComplete) held += eventText({ ...event, data });
      else text += eventText({ ...event, data });
    },
  });
  let failure: ApiError | null = null;
  try {
    const decoder = new TextDecoder();
    for await (const bytes of body) {
      parser.feed(decoder.decode(bytes, { stream: true }));
      const isFull = text !== '' && !out.write(text);
      text = '';
      if (isDone) break;
      if (isFull) await once(out, 'drain', { signal });
    }
  } catch (error) {
    failure = failureOf(error, signal);
  }
  const isComplete = !hasError && (accumulator.isComplete || isDone);
  if (isComplete || hasError) failure = null;
  else
    failure ??= new ApiError(
      'upstream_failed',
      'The upstream ended its stream before the end of the answer.',
    );
  try {
    await relay.keep(accumulator.response(isComplete), isComplete);
  } catch (error) {
    // An error that is thrown now could not end the program's answer.
    failure = notStored(
      error instanceof ApiError
        ? error
        : new ApiError('upstream_failed', 'It has an unknown form.'),
    );
  }
  out.end(
    failure === null
      ? held
      : eventText(protocol.errorEvent({ code: failure.code, message: failure.message })),
  );
}

export function notStored({ code, message, fields }: ApiError): ApiError {
  return new ApiError(code, `The model's answer could not be stored. ${message}`, fields);
}
