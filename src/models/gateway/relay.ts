/** Passes an answer of the upstream on to the program, and holds back its end until it is stored. */
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { finished } from 'node:stream';
import { StringDecoder } from 'node:string_decoder';
import { createParser } from 'eventsource-parser';
import { ApiError } from '../../base/errors.ts';
import { isObject, parseOr, type JsonObject } from '../../base/json.ts';
import { brokenOff, completed, refused, type CallMeter, type CallOutcome } from '../call-meter.ts';
import { errorWithin, failureOf, type UpstreamAnswer } from '../upstream.ts';
import type { Respond } from './call.ts';
import type { Accumulator, Protocol, ServerEvent, Vendor } from './protocol.ts';

export const STREAM_HEADERS = {
  'content-type': 'text/event-stream; charset=utf-8',
  'cache-control': 'no-cache, no-transform',
  'x-accel-buffering': 'no',
};
/** Time for the upstream to end its response after the last event, which keeps its connection usable. */
const LINGER_MS = 1000;

/** An answer of which the program has all but the end. */
export interface Relayed {
  readonly outcome: CallOutcome;
  /** Gives the program the end, or `failure` in its place. Throws an error that is to be the whole answer. */
  readonly finish: (failure?: ApiError) => void;
}

export interface Relay {
  readonly vendor: Vendor;
  readonly respond: Respond;
  readonly meter: Pick<CallMeter, 'noteOutput'>;
  readonly signal: AbortSignal;
}

/** For a call that got no answer. */
export function relayFailure(failure: ApiError, response: JsonObject | null = null): Relayed {
  return {
    outcome: brokenOff(failure, response),
    finish: () => {
      throw failure;
    },
  };
}

/** Null unless the answer is an error. */
export function relayRefusal(answer: UpstreamAnswer, { vendor, respond }: Relay): Relayed | null {
  if (answer.error === null) return null;
  const finish = () => void respond(answer.status, headersOf(answer, vendor)).end(answer.text);
  return { outcome: refused(answer.error), finish };
}

/** `read` returns the response in a body, and the body that the program gets. It throws ApiError. */
export async function relayWhole(
  answer: UpstreamAnswer,
  relay: Relay,
  read: (body: Buffer) => { response: JsonObject; shown: Buffer | string },
): Promise<Relayed> {
  const { vendor, respond, meter, signal } = relay;
  try {
    const { response, shown } = read(Buffer.from(await answer.body.arrayBuffer()));
    const outcome = outcomeOf(answer, vendor, response);
    if (outcome.status === 'completed') meter.noteOutput();
    const finish = (failure?: ApiError): void => {
      if (failure !== undefined) throw failure;
      const headers = { ...headersOf(answer, vendor), 'content-length': Buffer.byteLength(shown) };
      respond(answer.status, headers).end(shown);
    };
    return { outcome, finish };
  } catch (error) {
    return relayFailure(error instanceof ApiError ? error : failureOf(error, signal), {});
  }
}

/** Passes a body of any form on as it comes. `read` returns the response in it. */
export async function relayBytes(
  answer: UpstreamAnswer,
  relay: Relay,
  read: (body: Buffer) => JsonObject,
): Promise<Relayed> {
  const { vendor, respond, meter, signal } = relay;
  const out = respond(answer.status, headersOf(answer, vendor));
  const pieces: Buffer[] = [];
  const reader = {
    isOver: false,
    read(bytes: Buffer): Buffer {
      meter.noteOutput();
      pieces.push(bytes);
      return bytes;
    },
  };
  try {
    await pump(answer.body, reader, out);
  } catch (error) {
    // Only a broken connection tells the program that a body is incomplete.
    return { outcome: brokenOff(failureOf(error, signal), {}), finish: () => void out.destroy() };
  }
  return {
    outcome: outcomeOf(answer, vendor, read(Buffer.concat(pieces))),
    finish: () => void out.end(),
  };
}

function outcomeOf(answer: UpstreamAnswer, vendor: Vendor, response: JsonObject): CallOutcome {
  const error = vendor.errorOf(response);
  return error === null ? completed(response) : failed(answer, error, response);
}

interface StreamRelay extends Relay {
  readonly protocol: Protocol;
  readonly accumulator: Accumulator;
  /** No answer is stored: chunks are shown as they came and when they came, or not at all. */
  readonly isVerbatim?: boolean;
  readonly onChunk?: (json: string) => void;
}

export async function relayStream(answer: UpstreamAnswer, relay: StreamRelay): Promise<Relayed> {
  const { protocol, accumulator, respond, signal } = relay;
  const out = respond(answer.status, headersOf(answer, protocol));
  const events = new EventRelay(relay);
  const failure = await pump(answer.body, events, out).catch((error: unknown) =>
    failureOf(error, signal),
  );
  const { ending } = events;
  const response = accumulator.response(ending.kind === 'complete');
  const finish = (error?: ApiError): void => {
    if (error === undefined) out.end(events.held);
    else out.end(eventText(protocol.errorEvent({ code: error.code, message: error.message })));
  };
  if (ending.kind === 'complete') return { outcome: completed(response), finish };
  if (ending.kind === 'error') return { outcome: failed(answer, ending.error, response), finish };
  const broken =
    failure ??
    new ApiError('upstream_failed', 'The upstream ended its stream before the end of the answer.');
  return {
    outcome: brokenOff(broken, response),
    finish: (notStored) => finish(notStored ?? broken),
  };
}

/** Resolves at the last event or at the end of the body. The program's pace holds the upstream back. */
function pump(
  body: UpstreamAnswer['body'],
  events: { readonly isOver: boolean; read(bytes: Buffer): Buffer | string },
  out: ServerResponse,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const onData = (bytes: Buffer): void => {
      try {
        const text = events.read(bytes);
        if (text.length > 0 && !out.write(text)) body.pause();
      } catch (error) {
        body.destroy(error as Error);
      }
      if (!events.isOver) return;
      body.off('data', onData).resume();
      const linger = setTimeout(() => body.destroy(), LINGER_MS);
      body.once('close', () => clearTimeout(linger));
      resolve();
    };
    // Headers go with the first events if those have come with them.
    if (body.readableLength === 0) out.flushHeaders();
    out.on('drain', () => body.resume());
    finished(body.on('data', onData), (error) => (error ? reject(error) : resolve()));
  });
}

/** Sorts the events of a stream: the program gets them at once until the answer ends, and the rest after it is stored. */
class EventRelay {
  ending: { kind: 'none' } | { kind: 'complete' } | { kind: 'error'; error: JsonObject } = {
    kind: 'none',
  };
  /** No further event is due. */
  isOver = false;
  held = '';
  #shown = '';
  readonly #relay: StreamRelay;
  readonly #decoder = new StringDecoder();
  readonly #parser = createParser({
    onComment: (comment) => void (this.#shown += `: ${comment}\n\n`),
    onEvent: (event) => this.#add(event),
  });

  constructor(relay: StreamRelay) {
    this.#relay = relay;
  }

  /** Returns the text that the program gets now. */
  read(bytes: Buffer): string {
    this.#shown = '';
    this.#parser.feed(this.#decoder.write(bytes));
    return this.#shown;
  }

  #add(event: ServerEvent): void {
    const { protocol, accumulator } = this.#relay;
    this.isOver ||= protocol.isLast(event);
    const chunk = this.isOver ? null : objectIn(event.data);
    const data = chunk === null ? event.data : this.#dataOf(chunk, event.data);
    const error = chunk && protocol.errorOf(chunk);
    if (error !== null) this.ending = { kind: 'error', error };
    else if (this.ending.kind === 'none' && (this.isOver || accumulator.isComplete))
      this.ending = { kind: 'complete' };
    if (data === null) return;
    const text = eventText({ event: event.event, data });
    const isHeld = this.#relay.isVerbatim === true ? this.isOver : this.ending.kind !== 'none';
    if (isHeld) this.held += text;
    else this.#shown += text;
  }

  /** Null: the program does not get the chunk. */
  #dataOf(chunk: JsonObject, given: string): string | null {
    const { accumulator, meter, isVerbatim, onChunk } = this.#relay;
    const shown = accumulator.add(chunk);
    if (accumulator.hasOutput) meter.noteOutput();
    if (shown === null) return null;
    const data = shown === chunk || isVerbatim === true ? given : JSON.stringify(shown);
    onChunk?.(data.replaceAll('\n', ' '));
    return data;
  }
}

/** The outcome of an answer with status 200 that holds an error. The model may have worked before it. */
function failed({ status }: UpstreamAnswer, error: JsonObject, response: JsonObject): CallOutcome {
  return {
    status: 'failed',
    isRefused: false,
    error: { status, code: errorWithin(error).code },
    response,
  };
}

export function isStream({ headers }: UpstreamAnswer): boolean {
  return String(headers['content-type']).startsWith('text/event-stream');
}

export function headersOf(answer: UpstreamAnswer, { answerHeaders }: Vendor): OutgoingHttpHeaders {
  const passed = Object.entries(answer.headers).filter(([name]) => answerHeaders.test(name));
  return { ...Object.fromEntries(passed), ...(isStream(answer) && STREAM_HEADERS) };
}

export function eventText({ event, data }: ServerEvent): string {
  return `${event === undefined ? '' : `event: ${event}\n`}data: ${data.replaceAll('\n', '\ndata: ')}\n\n`;
}

export function objectIn(text: string): JsonObject | null {
  const value = parseOr(text, null);
  return isObject(value) ? value : null;
}
