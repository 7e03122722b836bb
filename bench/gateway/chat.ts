/** A program's conversation by Chat Completions. It checks the text of each answer. */
import { request } from 'undici';
import { textOf } from '../load/text.ts';
import { MESSAGE_BYTES, messageAt, MODEL } from './model.ts';

export const KEY = 'sk-only-for-this-benchmark-0123456789';

export interface Asking {
  /** The whole history, else only the new message. */
  readonly isWhole: boolean;
  readonly stream: boolean;
  readonly onFirstToken?: () => void;
  /** Length of the expected answer, if it is not that of a message. */
  readonly answerBytes?: number;
}

interface ChatOptions {
  /** Messages that the program already has. */
  readonly length?: number;
  /** Of its first message, and even. A message's number decides its text. */
  readonly firstNumber?: number;
  /** Sent with each call. */
  readonly headers?: Readonly<Record<string, string>>;
}

export class WrongAnswer extends Error {
  readonly status: number;

  constructor(url: string, status: number, text: string) {
    super(`${url} answered ${status}: ${text.slice(-300)}`);
    this.status = status;
  }
}

/** Messages of the conversations that begin with the number 0. */
const sharedTexts: string[] = [];

export class Chat {
  /** Messages so far. */
  length: number;
  readonly #baseUrls: readonly string[];
  readonly #headers: Readonly<Record<string, string>>;
  readonly #firstNumber: number;
  readonly #texts: string[];
  #calls = 0;

  /** The calls go to each URL in turn, as behind a load balancer. */
  constructor(baseUrls: readonly string[], options: ChatOptions = {}) {
    const { length = 0, firstNumber = 0, headers = {} } = options;
    this.#headers = {
      'content-type': 'application/json',
      authorization: `Bearer ${KEY}`,
      ...headers,
    };
    this.#baseUrls = baseUrls;
    this.#firstNumber = firstNumber;
    this.#texts = firstNumber === 0 ? sharedTexts : [];
    this.length = length;
  }

  /** Resolves to the milliseconds until the first token and until the end. */
  async ask(asking: Asking): Promise<{ first: number; end: number }> {
    const { isWhole, stream, onFirstToken, answerBytes = MESSAGE_BYTES } = asking;
    const texts = this.#texts;
    while (texts.length <= this.length) texts.push(messageAt(this.#firstNumber + texts.length));
    const messages = texts.slice(isWhole ? 0 : this.length, this.length + 1).join();
    const body = Buffer.from(`{"model":"${MODEL}","messages":[${messages}],"stream":${stream}}`);
    const url = `${this.#baseUrls[this.#calls++ % this.#baseUrls.length]}/chat/completions`;
    const start = performance.now();
    const answer = await request(url, { method: 'POST', headers: this.#headers, body });
    let [text, first] = ['', NaN];
    for await (const bytes of answer.body) {
      text += bytes;
      if (!Number.isNaN(first) || !text.includes('"content"')) continue;
      first = performance.now() - start;
      onFirstToken?.();
    }
    const end = performance.now() - start;
    const said = [...text.matchAll(/"content":"([^"]*)"/g)].map(([, piece]) => piece).join('');
    const expected = textOf(this.#firstNumber + this.length + 1, answerBytes);
    if (said !== expected || (stream && !text.includes('[DONE]')))
      throw new WrongAnswer(url, answer.statusCode, text);
    this.length += 2;
    return { first, end };
  }
}
