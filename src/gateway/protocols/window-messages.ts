/**
 * Builds the messages that the model gets when a window replaces those of a request. The log has
 * each message in the JSON form (the spelling) in which it first arrived, but a program may change
 * that form in each request, for example by moving its cache breakpoints. So wherever the window
 * and the request have the same message, the request's form is sent.
 */
import { isDeepStrictEqual } from 'node:util';
import type { JsonObject } from '../../base/json.ts';
import { WireMessage, type MessageList, type RequestParts } from '../../ingest/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { itemsOf } from '../plan/history.ts';
import { isSystem } from '../plan/log-changes.ts';
import { withValidBreakpoints } from './cache-breakpoints.ts';
import type { Window } from './protocol.ts';
import type { SentMessage } from './spelling.ts';

/** Converts a message with its original form, because the settings in a system message are not among its parts. */
type MessageOf = (message: WireMessage) => SentMessage;

/** The indexes of the same message in the window (`shown`) and in the request (`sent`). */
interface Pair {
  readonly shown: number;
  readonly sent: number;
}

export function windowMessages(window: Window, request: RequestParts, messageOf: MessageOf) {
  // A request of one message has no history that could differ.
  const mayDiffer = request.messages.length > 1 && window.fields.changed !== undefined;
  const shown = mayDiffer ? new Respelling(window, request, messageOf).run() : window.messages;
  const isPrompt = ({ role }: JsonObject) => isSystem(messageOf(WireMessage.of({ role })));
  return withValidBreakpoints(shown, { others: request.fields, isPrompt });
}

/**
 * Replaces messages of the window with the same messages from the request. Those before the first
 * answer are paired from the start of both lists, and the others from the end.
 */
class Respelling {
  readonly #shown: MessageList;
  readonly #sent: MessageList;
  readonly #messageOf: MessageOf;
  readonly #changed: ReadonlySet<number>;
  /**
   * Whether answers stay as the window has them. A model's dialect may require parts that programs
   * drop from an answer, such as its reasoning.
   */
  readonly #keepsAnswers: boolean;

  constructor({ fields, messages }: Window, request: RequestParts, messageOf: MessageOf) {
    this.#shown = messages;
    this.#sent = request.messages;
    this.#messageOf = messageOf;
    this.#changed = new Set(fields.changed);
    this.#keepsAnswers = fields.dialect !== undefined;
  }

  run(): MessageList {
    const prompt = this.#promptPairs();
    const tail = this.#tailPairs(prompt.length);
    const result: (WireMessage | null)[] = [...this.#shown];
    // Clear the paired tail. The loop below refills the pairs, so this removes only the unpaired
    // messages between them: reasoning that the program has dropped.
    if (!this.#keepsAnswers) result.fill(null, tail.at(-1)?.shown ?? result.length);
    for (const { shown, sent } of [...prompt, ...tail]) {
      const isKept = this.#keepsAnswers && this.#sentAt(sent).role === 'assistant';
      if (!isKept) result[shown] = this.#sent[sent] ?? null;
    }
    return result.filter((message) => message !== null);
  }

  #promptPairs(): Pair[] {
    const pairs: Pair[] = [];
    for (let i = 0; i < Math.min(this.#shown.length, this.#sent.length); i++) {
      const pair = { shown: i, sent: i };
      if (this.#changed.has(i) || this.#sentAt(i).role === 'assistant' || !this.#isSame(pair))
        break;
      pairs.push(pair);
    }
    return pairs;
  }

  /** Pairs messages from the end of both lists, down to index `start`. Returns the newest first. */
  #tailPairs(start: number): Pair[] {
    const pairs: Pair[] = [];
    let sent = this.#sent.length - 1;
    for (let shown = this.#shown.length - 1; shown >= start && sent >= start; shown--) {
      if (this.#changed.has(shown)) break;
      if (this.#isSame({ shown, sent })) pairs.push({ shown, sent: sent-- });
      else if (!this.#isSilent(shown)) break;
    }
    // A reasoning item must be followed by its next item exactly as the model wrote it. So if the
    // window has reasoning just before the oldest pair, that pair keeps the window's form.
    while (pairs.length > 0 && this.#isSilent((pairs.at(-1)?.shown ?? 0) - 1)) pairs.pop();
    return pairs;
  }

  #isSame({ shown, sent }: Pair): boolean {
    const json = this.#sent[sent]?.json;
    if (json && this.#shown[shown]?.json.equals(json)) return true;
    return isDeepStrictEqual(keyOf(this.#shownAt(shown)), keyOf(this.#sentAt(sent)));
  }

  /** Whether a message of the window has no text, call or result. */
  #isSilent(index: number): boolean {
    return index >= 0 && itemsOf([this.#shownAt(index)]).length === 0;
  }

  #shownAt(index: number): ItemMessage {
    return this.#read(this.#shown[index]);
  }

  #sentAt(index: number): ItemMessage {
    return this.#read(this.#sent[index]);
  }

  #read(wire = WireMessage.of({})): ItemMessage {
    return wire.converted(this.#messageOf);
  }
}

function keyOf(message: ItemMessage): unknown {
  const keys = itemsOf([message]).map(({ key, settings }) => [key, settings]);
  return keys.length > 0 ? keys : JSON.stringify(message.id ?? message.parts);
}
