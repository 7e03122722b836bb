/**
 * The messages that a model gets in place of a request's. The log has each message as it was first
 * spelt, but a program may spell it otherwise in each request, as when it moves its cache marks.
 * So the request's own spelling counts, as far as the window has the same messages.
 */
import type { JsonObject } from '../../base/json.ts';
import type { MessageList, RequestParts, WireMessage } from '../../ingest/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { itemsOf } from '../plan/history.ts';
import { isSystem } from '../plan/log-changes.ts';
import { withValidBreakpoints } from './cache-breakpoints.ts';
import type { Window } from './protocol.ts';

type MessageOf = (message: JsonObject) => ItemMessage;

/** A message of the window, and the same one in the request. */
interface Pair {
  readonly shown: number;
  readonly sent: number;
}

export function windowMessages(window: Window, request: RequestParts, messageOf: MessageOf) {
  // A request of one message has no history that could differ.
  const mayDiffer = request.messages.length > 1 && window.fields.changed !== undefined;
  const shown = mayDiffer ? new Respelling(window, request, messageOf).run() : window.messages;
  const isPrompt = (message: JsonObject) => isSystem(messageOf(message));
  return withValidBreakpoints(shown, { others: request.fields, isPrompt });
}

/** Pairs the messages before the first answer from the start, and the other messages from the end. */
class Respelling {
  readonly #shown: MessageList;
  readonly #sent: MessageList;
  readonly #messageOf: MessageOf;
  readonly #changed: ReadonlySet<number>;
  /** A dialect needs what a program may drop from an answer, such as its reasoning. */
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
    // Between the pairs is the reasoning that the program has dropped.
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

  /** Newest first. */
  #tailPairs(start: number): Pair[] {
    const pairs: Pair[] = [];
    let sent = this.#sent.length - 1;
    for (let shown = this.#shown.length - 1; shown >= start && sent >= start; shown--) {
      if (this.#changed.has(shown)) break;
      if (this.#isSame({ shown, sent })) pairs.push({ shown, sent: sent-- });
      else if (!this.#isSilent(shown)) break;
    }
    // Reasoning needs the item after it as the model wrote it.
    while (pairs.length > 0 && this.#isSilent((pairs.at(-1)?.shown ?? 0) - 1)) pairs.pop();
    return pairs;
  }

  #isSame({ shown, sent }: Pair): boolean {
    const json = this.#sent[sent]?.json;
    if (json && this.#shown[shown]?.json.equals(json)) return true;
    return keyOf(this.#shownAt(shown)) === keyOf(this.#sentAt(sent));
  }

  /** Whether a message of the window has no text, call or result. */
  #isSilent(index: number): boolean {
    return index >= 0 && itemsOf([this.#shownAt(index)]).length === 0;
  }

  #shownAt(index: number): ItemMessage {
    return this.#read(this.#shown[index]?.value ?? {});
  }

  #sentAt(index: number): ItemMessage {
    return this.#read(this.#sent[index]?.value ?? {});
  }

  /** Only the spelling has the settings of a system message. */
  #read(message: JsonObject) {
    return { ...this.#messageOf(message), spelt: { message } };
  }
}

function keyOf(message: ItemMessage): string {
  const keys = itemsOf([message]).map(({ key, settings }) => [key, settings]);
  return JSON.stringify(keys.length > 0 ? keys : (message.id ?? message.parts));
}
