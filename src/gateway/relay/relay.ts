/** Relays the upstream's answer to the program, and withholds its end until it is stored. */
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { finished } from 'node:stream';
import { ApiError } from '../../base/errors.ts';
import { isObject, numberFrom, stringFrom, type JsonObject } from '../../base/json.ts';
import type { Pacer } from '../pacer.ts';
import {
  brokenOff,
  completed,
  errorWithin,
  failureOf,
  refused,
  type CallMeter,
  type CallOutcome,
  type Refusal,
  type UpstreamAnswer,
} from '../../models/index.ts';
import type { Respond } from '../call.ts';
import type { Echoes } from './echoes.ts';
import { EventRelay, eventText, objectIn, type EventRelayOptions } from './event-relay.ts';
import { ProgramStream, STREAM_HEADERS } from './program-stream.ts';
import { isStream } from './stream-label.ts';
import type { Protocol, Vendor } from '../protocols/protocol.ts';

/** Time for which the events before the first output are held, in case a refusal follows. */
const HOLD_MS = 2000;
/**
 * Time that the upstream gets to end its response after the last event. Waiting for that end keeps
 * the connection reusable.
 */
const LINGER_MS = 1000;

type Failure = Parameters<Protocol['errorEvent']>[0];

/** The result of relaying one attempt. The end of the response is withheld until `finish`. */
export interface Relayed {
  readonly outcome: CallOutcome;
  /** Present if the upstream has refused the request before any output. */
  readonly refusal?: Refusal;
  /** Present if the attempt has failed. If the stream has begun, this is sent as an error event. */
  readonly error?: Failure;
  /**
   * Sends the withheld end of the response, or `failure` in its place. If the response has not
   * begun, an ApiError is thrown rather than sent, and the route turns it into the response.
   */
  readonly finish: (failure?: ApiError) => void;
}

export interface Relay {
  readonly vendor: Vendor;
  readonly respond: Respond;
  readonly meter: CallMeter;
  readonly signal: AbortSignal;
  /** Set if the response may repeat wide members of the request. */
  readonly echoes?: Echoes | undefined;
  /** Paces the events after the first output. */
  readonly pacer?: Pacer;
}

/**
 * Handles a failed request, a redirect or an error status itself. Passes any other response to
 * `relayBody`.
 */
export async function relayAnswer(
  answer: UpstreamAnswer | ApiError,
  { vendor, respond, meter }: Relay,
  relayBody: (answer: UpstreamAnswer) => Promise<Relayed>,
): Promise<Relayed> {
  if (answer instanceof ApiError) return relayFailure(answer);
  meter.noteCharge(answer);
  const { error, status, text, names } = answer;
  if (error === null) return relayBody(answer);
  if (status < 400) {
    const advice = `An operator must set ${names.url} to the address that it redirects to.`;
    return relayFailure(unusable(answer, `${status}. ${advice}`));
  }
  const body = objectIn(text) ?? {};
  const given = vendor.errorOf(body)?.['message'] ?? body['message'];
  const message = typeof given === 'string' ? given : `The upstream answered ${status}.`;
  return {
    outcome: refused(error),
    refusal: error.refusal,
    error: { code: error.code || 'upstream_failed', message },
    finish: (failure) => {
      if (failure !== undefined) throw failure;
      respond(status, headersOf(answer, vendor)).end(text);
    },
  };
}

function relayFailure(error: ApiError, response: JsonObject | null = null): Relayed {
  const finish = (failure?: ApiError): never => {
    throw failure ?? error;
  };
  return { outcome: brokenOff(error, response), error, finish };
}

function unusable({ address }: UpstreamAnswer, how: string): ApiError {
  return new ApiError('upstream_failed', `The upstream at ${address} answered ${how}`);
}

/**
 * Relays a JSON response that is not streamed. `change` returns the response for the program. If it
 * returns its argument, the upstream's bytes are sent unchanged.
 */
export async function relayWhole(
  answer: UpstreamAnswer,
  { vendor, respond, meter, signal, echoes }: Relay,
  change: (response: JsonObject) => JsonObject,
): Promise<Relayed> {
  try {
    let body: Buffer = Buffer.from(await answer.body.arrayBuffer());
    if (echoes !== undefined) body = await echoes.takeOut(body);
    let given = objectIn(String(body));
    const isError = given !== null && errorIn(vendor, given) !== null;
    if (isError) {
      // An error may quote the upstream's key.
      body = Buffer.from(answer.withoutSecrets(String(body)));
      given = objectIn(String(body));
    }
    if (given === null)
      throw unusable(answer, `without JSON. An operator must check ${answer.names.url}.`);
    if (!isError) meter.noteOutput();
    const response = change(given);
    const shown = response === given ? body : JSON.stringify(response);
    const finish = (failure?: ApiError): void => {
      if (failure !== undefined) throw failure;
      const pieces = echoes?.putBack(String(shown)) ?? [shown];
      const length = pieces.reduce((sum, piece) => sum + Buffer.byteLength(piece), 0);
      const out = respond(answer.status, {
        ...headersOf(answer, vendor),
        'content-length': length,
      });
      for (const piece of pieces.slice(0, -1)) out.write(piece);
      out.end(pieces.at(-1));
    };
    return { ...outcomeOf(vendor, response), finish };
  } catch (error) {
    return relayFailure(error instanceof ApiError ? error : failureOf(error, signal), {});
  }
}

/**
 * Relays a body of any format as it arrives. At the end, `read` extracts from the whole body the
 * JSON members that give the call's usage and outcome.
 */
export async function relayBytes(
  answer: UpstreamAnswer,
  { vendor, respond, meter, signal }: Relay,
  read: (body: Buffer) => JsonObject | Promise<JsonObject>,
): Promise<Relayed> {
  const out = respond(answer.status, headersOf(answer, vendor));
  if (answer.body.readableLength === 0) out.flushHeaders();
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
    await pump(answer.body, reader, (bytes) => (out.write(bytes) ? null : out));
  } catch (error) {
    // The status is already sent, so only closing the connection can tell the program that the body
    // is incomplete.
    return { outcome: brokenOff(failureOf(error, signal), {}), finish: () => void out.destroy() };
  }
  return {
    ...outcomeOf(vendor, await read(Buffer.concat(pieces))),
    finish: () => void out.end(),
  };
}

function errorIn(vendor: Vendor, response: JsonObject): JsonObject | null {
  const error = vendor.errorOf(response);
  return error !== null || vendor.hasOutput(response) ? error : vendor.stopErrorOf(response);
}

function outcomeOf(vendor: Vendor, response: JsonObject): Omit<Relayed, 'finish'> {
  const error = errorIn(vendor, response);
  if (error === null) return { outcome: completed(response) };
  return failedWithin(error, response, { hasOutput: vendor.hasOutput(response) });
}

interface StreamRelay
  extends Relay, Omit<EventRelayOptions, 'withoutSecrets' | 'stream' | 'meter'> {
  /** The stream that all attempts share. Absent if the call is never retried. */
  readonly stream?: ProgramStream;
}

export async function relayStream(answer: UpstreamAnswer, relay: StreamRelay): Promise<Relayed> {
  const { protocol, accumulator, respond, signal, echoes } = relay;
  const { stream = new ProgramStream(respond, echoes) } = relay;
  const events = new EventRelay({ ...relay, stream, withoutSecrets: answer.withoutSecrets });
  const headers = headersOf(answer, protocol);
  let pacer: Pacer | undefined;
  const write = (text: Buffer | string): ServerResponse | null => {
    const response = stream.begin(headers);
    if (text.length === 0) response.flushHeaders();
    const hasRoom = stream.write(text, pacer);
    if (accumulator.hasOutput) pacer = relay.pacer;
    return hasRoom ? null : response;
  };
  const release = (): void => {
    if (events.ending.kind === 'none') write(events.release());
  };
  const holding = setTimeout(release, relay.isVerbatim === true ? 0 : HOLD_MS);
  const { body } = echoes?.takeOutOfStream(answer) ?? answer;
  const failure = await pump(body, events, write).catch((error: unknown) =>
    failureOf(error, signal),
  );
  clearTimeout(holding);
  if (failure === undefined) events.readEnd();
  const { ending } = events;
  const response = accumulator.response(ending.kind === 'complete');
  const finish = (error?: ApiError): void => {
    stream.begin(headers);
    stream.end(error === undefined ? events.rest() : events.release() + errorText(protocol, error));
  };
  if (ending.kind === 'complete') return { outcome: completed(response), finish };
  if (ending.kind === 'error') {
    const { hasOutput } = accumulator;
    return { ...failedWithin(ending.error, response, { hasOutput }), finish };
  }
  const broken =
    failure ??
    new ApiError('upstream_failed', 'The upstream ended its stream before the end of the answer.');
  return {
    outcome: brokenOff(broken, response),
    finish: (notStored) => finish(notStored ?? broken),
  };
}

interface BodyReader {
  /** The stream's last event has been read. */
  readonly isOver: boolean;
  readonly ending?: { readonly kind: string };
  /** Consumes bytes of the body. Returns the data to send to the program now. */
  read(bytes: Buffer): Buffer | string;
}

/**
 * Feeds `body` through `reader` to `write`, and resolves at the last event or the end of the body.
 * On backpressure `write` returns the program's response, and `body` is paused until that drains.
 */
function pump(
  body: UpstreamAnswer['body'],
  reader: BodyReader,
  write: (text: Buffer | string) => ServerResponse | null,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let linger: NodeJS.Timeout | undefined;
    const onData = (bytes: Buffer): void => {
      try {
        const text = reader.read(bytes);
        const behind = text.length === 0 ? null : write(text);
        behind?.once('drain', () => body.resume());
        if (behind !== null) body.pause();
      } catch (error) {
        body.destroy(error as Error);
      }
      if (!reader.isOver && reader.ending?.kind !== 'error') return;
      linger ??= setTimeout(() => body.destroy(), LINGER_MS);
      if (!reader.isOver) return;
      body.off('data', onData).resume();
      resolve();
    };
    finished(body.on('data', onData), (error) => {
      clearTimeout(linger);
      if (error) reject(error);
      else resolve();
    });
  });
}

/** Handles an error that came with status 200. Before the first output it is a refusal. */
function failedWithin(
  given: JsonObject,
  response: JsonObject,
  { hasOutput }: { hasOutput: boolean },
): Omit<Relayed, 'finish'> {
  const { usage } = response;
  // A usage may have the flag `unfinished: true`, which must not be read as a token count.
  const isCount = (value: unknown): boolean => value !== true && numberFrom(value) > 0;
  const isBilled = isObject(usage) && Object.values(usage).some(isCount);
  const error = errorWithin(given, { mayHaveWorked: hasOutput || isBilled });
  return {
    outcome: { ...refused(error), response },
    error: {
      code: error.code,
      message: stringFrom(given['message'] ?? 'The upstream gave no answer.'),
    },
    ...(!hasOutput && { refusal: error.refusal }),
  };
}

export function errorText(protocol: Protocol, { code, message }: Failure): string {
  return eventText(protocol.errorEvent({ code, message }));
}

function headersOf(answer: UpstreamAnswer, { answerHeaders }: Vendor): OutgoingHttpHeaders {
  const passed = Object.entries(answer.headers).filter(([name]) => answerHeaders.test(name));
  return { ...Object.fromEntries(passed), ...(isStream(answer) && STREAM_HEADERS) };
}
