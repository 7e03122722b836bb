/**
 * The reply to one call in a conversation. It relays each attempt as a stream or as one JSON body,
 * whichever the upstream sent.
 */
import { ApiError } from '../../base/errors.ts';
import type { JsonObject } from '../../base/json.ts';
import type { UpstreamAnswer } from '../../models/index.ts';
import type { Turn } from '../call.ts';
import { echoesOf } from './echoes.ts';
import { eventText } from './event-relay.ts';
import { ProgramStream } from './program-stream.ts';
import {
  errorText,
  relayAnswer,
  relayStream,
  relayWhole,
  type Relay,
  type Relayed,
} from './relay.ts';
import { isStream } from './stream-label.ts';

interface ReplyOptions extends Omit<Relay, 'vendor'> {
  readonly onChunk: (json: string) => void;
}

export class Reply {
  readonly #call: Pick<Turn, 'protocol' | 'body'>;
  readonly #options: ReplyOptions;
  /**
   * Created up front if the program asked for a stream. A model may think for long before it sends
   * headers, and the program needs keep-alives meanwhile.
   */
  #stream: ProgramStream | null;

  /** The caller must call `close`, which stops the stream's keep-alive timer. */
  constructor(call: Pick<Turn, 'protocol' | 'body'>, options: ReplyOptions) {
    this.#call = call;
    this.#options = { ...options, echoes: echoesOf(call.protocol, call.body) };
    this.#stream = call.protocol.isStreamed(call.body.fields)
      ? new ProgramStream(options.respond, this.#options.echoes)
      : null;
  }

  /** Whether a retry is still possible: the program has received nothing specific to an attempt. */
  get mayRepeat(): boolean {
    return this.#stream?.shown !== 'more';
  }

  /** Relays one attempt. `own` has the members of the response that the gateway sets. */
  async relay(answer: UpstreamAnswer | ApiError, own: JsonObject): Promise<Relayed> {
    const { protocol, body } = this.#call;
    const relay = { ...this.#options, vendor: protocol };
    const isStreamed = !(answer instanceof ApiError) && answer.error === null && isStream(answer);
    const relayed = await relayAnswer(answer, relay, (given) => {
      if (!isStreamed)
        return relayWhole(given, relay, (whole) => protocol.withOwn?.(whole, own) ?? whole);
      this.#stream ??= new ProgramStream(relay.respond, relay.echoes);
      const accumulator = protocol.accumulator(body.fields, own);
      return relayStream(given, { ...relay, protocol, accumulator, stream: this.#stream });
    });
    return isStreamed ? relayed : this.#orEvent(relayed);
  }

  close(): void {
    this.#stream?.close();
  }

  /**
   * Wraps the result of an attempt that was not streamed. If the program's stream has already
   * begun, as by a keep-alive, the response or error is converted to events.
   */
  #orEvent(relayed: Relayed): Relayed {
    const { protocol, body } = this.#call;
    const finish = (failure?: ApiError): void => {
      const stream = this.#stream;
      if (stream?.hasBegun !== true) return relayed.finish(failure);
      const problem = failure ?? relayed.error;
      if (problem !== undefined) return stream.end(errorText(protocol, problem));
      stream.end(protocol.eventsOf(relayed.outcome.response, body.fields).map(eventText).join(''));
    };
    return { ...relayed, finish };
  }
}
