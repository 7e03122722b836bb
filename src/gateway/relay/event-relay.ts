/**
 * Decides when each event of one attempt's stream is passed to the program:
 *
 *   before the first output   held for a moment, because the attempt may be refused and repeated
 *   from then on              shown at once
 *   from the answer's end     held until the answer is stored
 */
import { StringDecoder } from 'node:string_decoder';
import { createParser } from 'eventsource-parser';
import { parseExact } from '../../base/exact-json.ts';
import { isObject, parseOr, type JsonObject } from '../../base/json.ts';
import type { CallMeter } from '../../models/index.ts';
import type { ProgramStream } from './program-stream.ts';
import type { Accumulator, Protocol, ServerEvent } from '../protocols/protocol.ts';

export interface EventRelayOptions {
  readonly protocol: Protocol;
  readonly accumulator: Accumulator;
  readonly meter: Pick<CallMeter, 'noteOutput'>;
  readonly stream: ProgramStream;
  readonly withoutSecrets: (text: string) => string;
  /**
   * Set for a call whose answer is not stored. Chunks are then passed on unchanged, and only the
   * stream's last event is held. A chunk that the accumulator hides is still dropped.
   */
  readonly isVerbatim?: boolean;
  /**
   * Receives the JSON of each chunk, for the draft. Chunks before the first output arrive only when
   * they are released, so those of a refused attempt can be discarded.
   */
  readonly onChunk?: (json: string) => void;
}

type StreamEnd = { kind: 'none' } | { kind: 'complete' } | { kind: 'error'; error: JsonObject };

/** An event or a comment, as the program gets it. */
interface Piece {
  readonly text: string;
  /** The event's data on one line, if that is a JSON object (a chunk). Otherwise null. */
  readonly json: string | null;
  readonly kind: 'comment' | 'opening' | 'other';
}

export class EventRelay {
  ending: StreamEnd = { kind: 'none' };
  /** The stream's last event, such as `[DONE]`, has arrived. */
  isOver = false;
  /** Buffer of the events before the first output. Null once they are released. */
  #early: Piece[] | null;
  #due = '';
  #last = '';
  readonly #options: EventRelayOptions;
  /**
   * The program already got the opening events, such as `message_start`, from an earlier attempt.
   * It must not get them twice.
   */
  readonly #skipsOpening: boolean;
  readonly #decoder = new StringDecoder();
  /** The parser gets only whole lines: it drops an unknown field that arrives in pieces. */
  #unfinishedLine = '';
  readonly #parser = createParser({
    onComment: (comment) => this.#show({ text: `: ${comment}\n\n`, json: null, kind: 'comment' }),
    onEvent: (event) => this.#add(event),
    // Older llama.cpp sends an error in a nonstandard SSE field, `error:`, instead of `data:`.
    onError: ({ field, value }) => {
      if (field === 'error')
        this.#add({ data: `{"error":${objectIn(value ?? '') ? value : JSON.stringify(value)}}` });
    },
  });

  constructor(options: EventRelayOptions) {
    this.#options = options;
    this.#early = options.isVerbatim === true ? null : [];
    this.#skipsOpening = options.stream.shown === 'opening';
  }

  /** Parses more bytes of the stream. Returns the text to send to the program now. */
  read(bytes: Buffer): string {
    const text = this.#decoder.write(bytes);
    const end = Math.max(text.lastIndexOf('\n'), text.lastIndexOf('\r')) + 1;
    if (end > 0) {
      this.#parser.feed(this.#unfinishedLine + text.slice(0, end));
      this.#unfinishedLine = '';
    }
    this.#unfinishedLine += text.slice(end);
    return this.#take();
  }

  /** Flushes the parser at the end of the body, whose last event may lack its blank line. */
  readEnd(): void {
    if (!this.isOver) this.#parser.feed(`${this.#unfinishedLine}${this.#decoder.end()}\n\n`);
  }

  /** Stops holding the events before the first output, and returns them. */
  release(): string {
    this.#release();
    return this.#take();
  }

  /** Returns all events that are still held, including the end of the answer. */
  rest(): string {
    return this.release() + this.#last;
  }

  #take(): string {
    const text = this.#due;
    this.#due = '';
    return text;
  }

  #release(): void {
    const early = this.#early ?? [];
    this.#early = null;
    for (const piece of early) this.#show(piece);
  }

  #show(piece: Piece): void {
    const { stream, onChunk } = this.#options;
    if (this.#early !== null) return void this.#early.push(piece);
    if (piece.kind === 'opening' && this.#skipsOpening) return;
    if (piece.kind === 'other') stream.shown = 'more';
    else if (piece.kind === 'opening' && stream.shown === 'nothing') stream.shown = 'opening';
    this.#due += piece.text;
    if (piece.json !== null) onChunk?.(piece.json);
  }

  #add(given: ServerEvent): void {
    const { protocol, accumulator, meter, isVerbatim, onChunk } = this.#options;
    this.isOver ||= protocol.isLast(given);
    const { event, chunk, error } = this.#read(given);
    const shown = chunk && accumulator.add(chunk);
    if (accumulator.hasOutput) {
      meter.noteOutput();
      this.#release();
    }
    this.#noteEnding(error ?? this.#stopError());
    if (chunk !== null && shown === null) return;
    const data = shown === chunk || isVerbatim === true ? event.data : JSON.stringify(shown);
    const text = eventText({ event: event.event, data });
    const json = chunk && data.replaceAll('\n', ' ');
    const isHeld = this.isOver || (isVerbatim !== true && this.ending.kind !== 'none');
    if (isHeld) {
      this.#last += text;
      if (json !== null && this.#early === null) onChunk?.(json);
    } else {
      const isOpening = chunk !== null && !accumulator.hasOutput && protocol.isOpening(chunk);
      this.#show({ text, json, kind: isOpening ? 'opening' : 'other' });
    }
  }

  /**
   * Parses an event. Secrets are masked in an error event, which may quote the upstream's API key.
   */
  #read(given: ServerEvent) {
    const { protocol, withoutSecrets } = this.#options;
    const chunk = this.isOver ? null : objectIn(given.data);
    const isError = given.event === 'error' || (chunk !== null && protocol.errorOf(chunk) !== null);
    if (!isError) return { event: given, chunk, error: null };
    const data = withoutSecrets(given.data);
    const masked = objectIn(data);
    const error = (masked && protocol.errorOf(masked)) ?? masked ?? { message: data };
    return { event: { ...given, data }, chunk: masked, error };
  }

  #stopError(): JsonObject | null {
    const { protocol, accumulator } = this.#options;
    if (accumulator.hasOutput || !accumulator.isComplete) return null;
    return protocol.stopErrorOf(accumulator.response(true));
  }

  /** Records how the stream ended. The first error is kept, because it is the most informative. */
  #noteEnding(error: JsonObject | null): void {
    const { isComplete, hasOutput } = this.#options.accumulator;
    if (this.ending.kind === 'error') return;
    if (error !== null) {
      this.ending = { kind: 'error', error };
    } else if (isComplete || (this.isOver && hasOutput)) {
      this.ending = { kind: 'complete' };
      this.#release();
    }
  }
}

export function eventText({ event, data }: ServerEvent): string {
  return `${event === undefined ? '' : `event: ${event}\n`}data: ${data.replaceAll('\n', '\ndata: ')}\n\n`;
}

export function objectIn(text: string): JsonObject | null {
  const value = parseOr(text, null, parseExact);
  return isObject(value) ? value : null;
}
