/** A chat with photos in any API, and a model that refuses what a test tells it to. */
import { after } from 'node:test';
import { json, say, serveModel, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startGateway } from '../calls/setup.ts';
import type { Words } from './words.ts';

const APIS = {
  chat: {
    path: 'chat/completions',
    member: 'messages',
    text: 'text',
    image: (url: string) => ({ type: 'image_url', image_url: { url } }),
  },
  responses: {
    path: 'responses',
    member: 'input',
    text: 'input_text',
    image: (url: string) => ({ type: 'input_image', image_url: url }),
  },
  messages: {
    path: 'v1/messages',
    member: 'messages',
    text: 'text',
    image: (url: string) => ({ type: 'image', source: { type: 'url', url } }),
  },
};
const PROGRAMS = [
  { url: 'contexts', sendsHistory: false },
  { url: 'contexts', sendsHistory: true },
  { url: 'apps', sendsHistory: true },
];
export const WAYS = PROGRAMS.flatMap((program) =>
  (['chat', 'responses', 'messages'] as const).flatMap((api) =>
    [false, true].map((stream) => ({ ...program, api, stream })),
  ),
);
export type Way = (typeof WAYS)[number];

let script: (seen: Seen) => void;
const model = await serveModel((seen) => (seen.method === 'GET' ? json(seen, {}) : script(seen)));
after(model.close);
export const gateway = await startGateway({ upstream: model.url });
let chats = 0;

export const photoOf = (turn: number) => `https://files.example/P-${turn}.png`;
/** The questions, photos and answers in a text, such as Q-1, P-1 and A-1. */
export const marksIn = (text = ''): string[] => text.match(/\b[QPA]-\d+/g) ?? [];

export function fail(seen: Seen, { status, message, code }: Words, url = ''): true {
  json(seen, { error: { message: message.replace('URL', url), code } }, status);
  return true;
}

export class PhotoChat {
  readonly name = `photos-${++chats}`;
  model = 'claude-haiku-4-5';
  /** An unanswered question stays in its history. */
  keepsFailures = false;
  /** Returns true if it has answered in the model's place. */
  intercept: (seen: Seen, answer: string) => boolean = () => false;
  readonly #way: Way;
  readonly #history: object[] = [];
  #turn = 0;

  constructor(way: Way) {
    this.#way = way;
  }

  async ask({ hasPhoto = false, headers = {} } = {}) {
    const { url, sendsHistory, api, stream } = this.#way;
    const { path, member, text, image } = APIS[api];
    const turn = ++this.#turn;
    const content = [
      { type: text, text: `This is Q-${turn}.` },
      ...(hasPhoto ? [image(photoOf(turn))] : []),
    ];
    const question = { role: 'user', content };
    const answer = `This is A-${turn}, which is long enough to tell its conversation by.`;
    const attempts: string[] = [];
    script = (seen) => {
      attempts.push(seen.text);
      if (!this.intercept(seen, answer)) say(seen, answer);
    };
    const body = {
      model: this.model,
      stream,
      [member]: [...(sendsHistory ? this.#history : []), question],
    };
    const response = await call(
      `${gateway.url}/v1/${url}/${this.name}/${path}`,
      'POST',
      body,
      headers,
    );
    const isAnswered = response.text.includes(answer);
    if (isAnswered) this.#history.push(question, { role: 'assistant', content: answer });
    else if (this.keepsFailures) this.#history.push(question);
    const got = marksIn(attempts.at(-1));
    const lacks = marksIn(JSON.stringify(this.#history)).filter(
      (mark) => mark !== `A-${turn}` && !got.includes(mark),
    );
    return { response, isAnswered, attempts, lacks };
  }

  async talk(turns: number, { hasPhoto = true } = {}): Promise<this> {
    for (let i = 0; i < turns; i++) await this.ask({ hasPhoto });
    return this;
  }
}
