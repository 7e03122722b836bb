/**
 * The messages that a model gets in place of a request's. The log has each message as it was first
 * spelt, but a program may spell it otherwise in each request, as when it moves its cache marks.
 * So the request's own spelling counts, as far as the window has the same messages.
 */
import { elementTexts, isObject, type JsonObject } from '../../base/json.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { WindowParts } from '../../service/index.ts';
import { itemsOf } from '../plan/history.ts';
import { isSystem } from '../plan/named.ts';
import { MARK, withValidMarks } from './cache-marks.ts';

interface Request {
  /** Its list of messages, if it still has one. */
  readonly sent: unknown;
  /** Its other members. */
  readonly others: JsonObject;
  readonly messageOf: (message: JsonObject) => ItemMessage;
}

/** A message of the window, and the same one in the request. */
interface Pair {
  readonly shown: number;
  readonly sent: number;
}

/** The JSON of the list. */
export function windowMessages(window: WindowParts, request: Request): Buffer {
  const sent = Array.isArray(request.sent) ? request.sent.filter(isObject) : [];
  // A request of one message has no history that could differ.
  const mayDiffer = sent.length > 1 && window.fields.changed !== undefined;
  const hasMarks = window.messages.includes(`"${MARK}":`);
  if (!mayDiffer && !hasMarks) return window.messages;
  const texts = elementTexts(String(window.messages));
  const shown = mayDiffer ? new Respelling(window, texts, { ...request, sent }).run() : texts;
  const isPrompt = (message: JsonObject) => isSystem(request.messageOf(message));
  const marked = hasMarks ? withValidMarks(shown, { others: request.others, isPrompt }) : shown;
  const isSame = marked.length === texts.length && marked.every((text, i) => text === texts[i]);
  return isSame ? window.messages : Buffer.from(`[${marked.join(',')}]`);
}

/** Pairs the messages before the first answer from the start, and the other messages from the end. */
class Respelling {
  readonly #texts: readonly string[];
  readonly #sent: readonly JsonObject[];
  readonly #messageOf: Request['messageOf'];
  readonly #changed: ReadonlySet<number>;
  /** A dialect needs what a program may drop from an answer, such as its reasoning. */
  readonly #keepsAnswers: boolean;
  readonly #sentTexts: string[] = [];

  constructor(
    { fields }: WindowParts,
    texts: readonly string[],
    { sent, messageOf }: Request & { readonly sent: readonly JsonObject[] },
  ) {
    this.#texts = texts;
    this.#sent = sent;
    this.#messageOf = messageOf;
    this.#changed = new Set(fields.changed);
    this.#keepsAnswers = fields.dialect !== undefined;
  }

  run(): string[] {
    const prompt = this.#promptPairs();
    const tail = this.#tailPairs(prompt.length);
    const result: (string | null)[] = [...this.#texts];
    // Between the pairs is the reasoning that the program has dropped.
    if (!this.#keepsAnswers) result.fill(null, tail.at(-1)?.shown ?? result.length);
    for (const { shown, sent } of [...prompt, ...tail]) {
      const isKept = this.#keepsAnswers && this.#sentAt(sent).role === 'assistant';
      if (!isKept) result[shown] = this.#sentText(sent);
    }
    return result.filter((text) => text !== null);
  }

  #promptPairs(): Pair[] {
    const pairs: Pair[] = [];
    for (let i = 0; i < Math.min(this.#texts.length, this.#sent.length); i++) {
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
    for (let shown = this.#texts.length - 1; shown >= start && sent >= start; shown--) {
      if (this.#changed.has(shown)) break;
      if (this.#isSame({ shown, sent })) pairs.push({ shown, sent: sent-- });
      else if (!this.#isSilent(shown)) break;
    }
    // Reasoning needs the item after it as the model wrote it.
    while (pairs.length > 0 && this.#isSilent((pairs.at(-1)?.shown ?? 0) - 1)) pairs.pop();
    return pairs;
  }

  #isSame({ shown, sent }: Pair): boolean {
    if (this.#texts[shown] === this.#sentText(sent)) return true;
    return keyOf(this.#shownAt(shown)) === keyOf(this.#sentAt(sent));
  }

  /** Whether a message of the window has no text, call or result. */
  #isSilent(index: number): boolean {
    return index >= 0 && itemsOf([this.#shownAt(index)]).length === 0;
  }

  #shownAt(index: number): ItemMessage {
    return this.#messageOf(JSON.parse(this.#texts[index] ?? '{}'));
  }

  #sentAt(index: number): ItemMessage {
    return this.#messageOf(this.#sent[index] ?? {});
  }

  #sentText(index: number): string {
    return (this.#sentTexts[index] ??= JSON.stringify(this.#sent[index]));
  }
}

function keyOf(message: ItemMessage): string {
  const keys = itemsOf([message]).map(({ key }) => key);
  return JSON.stringify(keys.length > 0 ? keys : (message.id ?? message.parts));
}
