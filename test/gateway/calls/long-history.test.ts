/** A long history at a context's URL is compared by a digest, with the results of reading it. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { LogDigests } from '../../../src/gateway/find/log-digest.ts';
import { say } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { assistant, system, type Message } from '../apps/setup.ts';
import { startGateway, user } from './setup.ts';

const { model, url, node, get, stored } = await startGateway();
const OPENING = Array.from({ length: 40 }, (_, i) => [user(`Q${i}`), assistant(`A${i}`)]).flat();
const EDIT = { message: user('Edited') };

class Chat {
  id: string;
  history: Message[] = [system('Be brief.'), ...OPENING];
  /** The messages that the model got in each call. */
  readonly prompts: unknown[] = [];

  constructor(id: string) {
    this.id = id;
  }

  async send(method: string, path: string, body?: object): Promise<void> {
    const { status, text } = await call(`${url}/v1/contexts/${this.id}${path}`, method, body);
    assert.ok(status < 300, text);
  }

  async ask(whileAnswering = async () => {}): Promise<void> {
    const turn = this.prompts.length;
    model.next.push(async (seen) => {
      this.prompts.push(seen.body['messages']);
      await whileAnswering();
      say(seen, `Answer ${turn}`);
    });
    this.history.push(user(`Question ${turn}`));
    await this.send('POST', '/chat/completions', { model: 'gpt-4o', messages: this.history });
    this.history.push(assistant(`Answer ${turn}`));
  }
}

type Change = (chat: Chat) => unknown;

const CHANGES: Record<string, Change> = {
  'no change': () => {},
  'an edit': (chat) => chat.send('PUT', '/messages/4', EDIT),
  'an edit during an answer': (chat) => chat.ask(() => chat.send('PUT', '/messages/4', EDIT)),
  'a removal': (chat) => chat.send('DELETE', '/messages/4'),
  'an erasure': (chat) => chat.send('DELETE', '/messages/4?erase=true'),
  'an append': (chat) => chat.send('POST', '/messages', EDIT),
  'a rewind': (chat) => chat.send('POST', '/rewind', { to_seq: 83 }),
  'a smaller budget': (chat) => chat.send('PUT', '', { token_budget: 200 }),
  'a fork of an edited log': async (chat) => {
    await chat.send('PUT', '/messages/4', EDIT);
    await chat.send('POST', '/fork', { id: `${chat.id}-fork` });
    chat.id += '-fork';
  },
  'an edit by the program': ({ history }) => history.splice(3, 1, user('Edited')),
  'a step back': ({ history }) => history.splice(-2),
  'another prompt': ({ history }) => history.splice(0, 1, system('Be kind.')),
  'a longer prompt': ({ history }) => history.unshift(system('Be kind.')),
  'a dropped prompt': ({ history }) => history.shift(),
};

async function play(t: TestContext, id: string, change: Change) {
  const chat = new Chat(id);
  await chat.ask();
  await chat.ask();
  await change(chat);
  await chat.ask();
  const { mock } = t.mock.method(node.store.typed, 'tail');
  await chat.ask();
  const readCount = mock.calls.reduce((sum, { arguments: [, { limit }] }) => sum + limit, 0);
  mock.restore();
  const { version } = await get(chat.id);
  return { readCount, result: { version, log: await stored(chat.id), prompts: chat.prompts } };
}

for (const [index, [name, change]] of Object.entries(CHANGES).entries()) {
  test(`after ${name}, the results are those of reading the whole log`, async (t) => {
    const digested = await play(t, `digested-${index}`, change);
    t.mock.method(LogDigests, 'of', () => null);
    const read = await play(t, `read-${index}`, change);
    assert.deepEqual(digested.result, read.result);
    assert.ok(read.readCount > OPENING.length);
    assert.equal(digested.readCount, 16);
  });
}
