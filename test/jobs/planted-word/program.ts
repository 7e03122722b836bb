/** A program that chats through the gateway, in one of the three APIs. */
import assert from 'node:assert/strict';
import type { Api } from '../../support/model/index.ts';
import { patientCall } from './site.ts';

const PATHS = { chat: 'chat/completions', responses: 'responses', messages: 'v1/messages' };

export interface Message {
  readonly role: 'user' | 'assistant';
  readonly content: unknown;
}

export interface ProgramOptions {
  /** The base URL of an application or of a conversation. */
  readonly url: string;
  readonly api: Api;
  readonly user: string | undefined;
  readonly headers: Record<string, string>;
  /** Otherwise it sends only its new question. */
  readonly sendsHistory: boolean;
}

export class Program {
  history: Message[] = [];
  /** The conversation that the gateway has named last. */
  context = '';
  readonly responseIds: string[] = [];
  readonly options: ProgramOptions;

  constructor(options: ProgramOptions) {
    this.options = options;
  }

  /** Returns the text of the answer. */
  async ask(content: string, headers: Record<string, string> = {}): Promise<string> {
    const question: Message = { role: 'user', content };
    const earlier = this.options.sendsHistory ? this.history : [];
    const answer = await this.#call([...earlier, question], {}, headers);
    const text: string =
      answer.choices?.[0].message.content ?? (answer.output?.[0] ?? answer).content[0].text;
    this.history = [...earlier, question, { role: 'assistant', content: text }];
    return text;
  }

  /** Goes on from Claude's summary, as Anthropic's tool runner does. */
  async compact(): Promise<void> {
    const { content } = await this.#call(this.history, { compaction: { type: 'summarize' } }, {});
    this.history = [{ role: 'assistant', content }];
  }

  async #call(messages: Message[], more: object, headers: Record<string, string>) {
    const { url, api, user } = this.options;
    const body = {
      chat: { model: 'gpt-4o', messages, user },
      responses: { model: 'gpt-4o', input: messages, user },
      messages: { model: 'claude-opus-5-5', max_tokens: 99, messages, metadata: { user_id: user } },
    }[api];
    const all = { ...this.options.headers, ...headers };
    const answer = await patientCall(`${url}/${PATHS[api]}`, 'POST', { ...body, ...more }, all);
    assert.equal(answer.status, 200, answer.text);
    this.context = answer.headers.get('fastpaca-context') ?? this.context;
    if (api === 'responses') this.responseIds.push(String(answer.json['id']));
    return JSON.parse(answer.text);
  }
}
