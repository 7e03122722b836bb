/** The table of the ways through the gateway: each URL, API, streamed or whole, small or large. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { say, type Script } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startGateway } from '../calls/setup.ts';

const URLS = ['contexts', 'apps'] as const;
const APIS = {
  chat: { path: 'chat/completions', member: 'messages' },
  responses: { path: 'responses', member: 'input' },
  messages: { path: 'v1/messages', member: 'messages' },
} as const;
/** Added to the first question. A large body is above 64 KiB. */
const PADDING = { small: '', large: `\n${'internationalization '.repeat(3300)}` };

const WAYS = URLS.flatMap((url) =>
  Object.entries(APIS).flatMap(([api, wire]) =>
    [false, true].flatMap((stream) =>
      Object.entries(PADDING).map(([size, padding]) => {
        const name = [url, api, stream ? 'streamed' : 'whole', size].join('-');
        return { name, url, api, ...wire, stream, padding };
      }),
    ),
  ),
);

export const gateway = await startGateway();
let rules = 0;

/** Tests the rule in each way, with a chat of its own. */
export function rule(name: string, check: (chat: Chat, t: TestContext) => Promise<void>): void {
  const number = ++rules;
  for (const way of WAYS) {
    test(`${name} (${way.name})`, (t) => {
      gateway.model.seen.length = 0;
      gateway.model.next.length = 0;
      return check(new Chat(`${number}-${way.name}`, way), t);
    });
  }
}

/** A program that sends its whole history: texts of the user and of the model in turn. */
export class Chat {
  /** Of its context or application. */
  readonly name: string;
  readonly way: (typeof WAYS)[number];

  constructor(name: string, way: Chat['way']) {
    this.name = name;
    this.way = way;
  }

  messagesOf(texts: readonly string[]) {
    return texts.map((text, i) => ({
      role: i % 2 === 0 ? 'user' : 'assistant',
      content: i === 0 ? text + this.way.padding : text,
    }));
  }

  send(texts: readonly string[], script: Script, headers = {}) {
    const { url, path, member, stream } = this.way;
    const body = { model: 'gpt-4o', stream, [member]: this.messagesOf(texts) };
    gateway.model.next.push(script);
    return call(`${gateway.url}/v1/${url}/${this.name}/${path}`, 'POST', body, headers);
  }

  /** Asserts that the program gets this answer of the model. */
  async ask(texts: readonly string[], answer: string, headers = {}) {
    const response = await this.send(texts, (seen) => say(seen, answer), headers);
    assert.equal(response.status, 200, response.text);
    assert.ok(response.text.includes(answer), response.text);
    assert.doesNotMatch(response.text, /"error":\s*\{/);
    return response;
  }

  async contexts(): Promise<string[]> {
    if (this.way.url === 'contexts') return [this.name];
    const { json } = await call(`${gateway.url}/v1/contexts?metadata.app=${this.name}`);
    return (json['contexts'] as { id: string }[]).map(({ id }) => id);
  }

  /** The texts of each of its conversations, without the padding. */
  async stored(): Promise<string[][]> {
    const all = await Promise.all((await this.contexts()).map(gateway.stored));
    return all.map((texts) => texts.map((text) => text.replace(this.way.padding, '')));
  }
}
