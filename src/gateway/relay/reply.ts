/** The reply to one call in a conversation. It relays each attempt in the form that the upstream has chosen. */
import { ApiError } from '../../base/errors.ts';
import type { JsonObject } from '../../base/json.ts';
import type { CallMeter, UpstreamAnswer } from '../../models/index.ts';
import type { Turn } from '../call.ts';
import { eventText, objectIn } from './event-relay.ts';
import { ProgramStream } from './program-stream.ts';
import {
  errorText,
  isStream,
  relayFailure,
  relayRefusal,
  relayStream,
  relayWhole,
  type Relay,
  type Relayed,
} from './relay.ts';

interface ReplyOptions extends Omit<Relay, 'vendor'> {
  readonly meter: CallMeter;
  readonly onChunk: (json: string) => void;
}

export class Reply {
  readonly #call: Pick<Turn, 'protocol' | 'body'>;
  readonly #options: ReplyOptions;
  /** There from the start if the program has asked for a stream, since a model may think before its headers. */
  #stream: ProgramStream | null;

  /** `close` must follow. */
  constructor(call: Pick<Turn, 'protocol' | 'body'>, options: ReplyOptions) {
    this.#call = call;
    this.#options = options;
    this.#stream = call.protocol.isStreamed(call.body.fields)
      ? new ProgramStream(options.respond)
      : null;
  }

  /** The program has got nothing that another attempt would contradict. */
  get mayRepeat(): boolean {
    return this.#stream?.shown !== 'more';
  }

  /** `own`: members of the response that are ours. */
  async relay(answer: UpstreamAnswer | ApiError, own: JsonObject): Promise<Relayed> {
    const { protocol, body } = this.#call;
    if (answer instanceof ApiError) return this.#orEvent(relayFailure(answer), answer);
    this.#options.meter.noteCharge(answer);
    const relay = { ...this.#options, vendor: protocol };
    const refused = relayRefusal(answer, relay);
    if (refused !== null) return this.#orEvent(refused, this.#errorOf(answer));
    // Some servers and proxies give a stream the type of any text.
    const isUnnamed =
      this.#stream !== null && String(answer.headers['content-type']).startsWith('text/plain');
    if (!isStream(answer) && !isUnnamed) return this.#relayWhole(answer, own);
    this.#stream ??= new ProgramStream(relay.respond);
    const accumulator = protocol.accumulator(body.fields, own);
    return relayStream(answer, { ...relay, protocol, accumulator, stream: this.#stream });
  }

  close(): void {
    this.#stream?.close();
  }

  async #relayWhole(answer: UpstreamAnswer, own: JsonObject): Promise<Relayed> {
    const { protocol } = this.#call;
    const relayed = await relayWhole(answer, { ...this.#options, vendor: protocol }, (bytes) => {
      const given = objectIn(String(bytes));
      if (given === null) {
        throw new ApiError(
          'upstream_failed',
          `The upstream at ${answer.address} answered without JSON. An operator must check ${answer.names.url}.`,
        );
      }
      const response = protocol.withOwn(given, own);
      return { response, shown: response === given ? bytes : JSON.stringify(response) };
    });
    const { status, response, error } = relayed.outcome;
    if (status === 'completed') return this.#orEvent(relayed, null);
    const message = String(
      protocol.errorOf(response)?.['message'] ?? 'The upstream gave no answer.',
    );
    return this.#orEvent(relayed, { code: error?.code ?? 'upstream_failed', message });
  }

  #errorOf({ text, error, status }: UpstreamAnswer) {
    const body = objectIn(text);
    const message = (body && this.#call.protocol.errorOf(body))?.['message'] ?? body?.['message'];
    return {
      code: error?.code || 'upstream_failed',
      message: typeof message === 'string' ? message : `The upstream answered ${status}.`,
    };
  }

  /** Once a stream has begun, an end that is no stream must come as its events. */
  #orEvent(relayed: Relayed, error: { code: string; message: string } | null): Relayed {
    const { protocol, body } = this.#call;
    const finish = (failure?: ApiError): void => {
      const stream = this.#stream;
      if (stream?.hasBegun !== true) return relayed.finish(failure);
      const problem = failure ?? error;
      if (problem !== null) return stream.end(errorText(protocol, problem));
      stream.end(protocol.eventsOf(relayed.outcome.response, body.fields).map(eventText).join(''));
    };
    return { ...relayed, finish };
  }
}
