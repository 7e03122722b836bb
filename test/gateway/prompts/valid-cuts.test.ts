/** The gateway's cuts neither end a chat nor hide a history that the model would take. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { clock } from '../../http/tables.ts';
import { json, say, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startGateway, textsOf, tooLong, user } from '../calls/setup.ts';

type Message = { role: string; content: unknown };

const { model, url } = await startGateway();
const words = (count: number) => 'word '.repeat(count);
const tokensOf = (messages: Message[]) => textsOf(messages).join(' ').split(/ +/).length;
const got = () => model.seen.at(-1)?.body['messages'] as Message[];
const alternates = (messages: Message[]) =>
  messages.every(({ role }, i) => role === (i % 2 ? 'assistant' : 'user'));

interface Model {
  readonly size?: number;
  readonly count?: (tokens: number) => number;
  /** The status and words with which it refuses roles that do not alternate. */
  readonly roleError?: readonly [number, string];
}

/** Returns a function that asks. At an application's URL it sends the whole history. */
function chat(place: string, { size = 1e6, count = (tokens) => tokens, roleError }: Model) {
  const history: Message[] = [];
  const reply = () => `A${history.length} ${words(250)}`;
  const serve = (seen: Seen): void => {
    model.next.push(serve);
    const messages = seen.body['messages'] as Message[];
    const sent = count(tokensOf(messages));
    if (roleError && !alternates(messages))
      return json(seen, { error: { message: roleError[1] } }, roleError[0]);
    if (sent > size) return json(seen, { error: { message: tooLong(size, sent) } }, 400);
    say(seen, reply(), { model: undefined, tokens: { input_tokens: sent, output_tokens: 250 } });
  };
  model.next.splice(0, Infinity, serve);
  return async (question: string) => {
    clock.now += 1000;
    history.push(user(question));
    const messages = place.startsWith('apps') ? history : history.slice(-1);
    const body = { model: place.replace('/', '-'), messages };
    const { status } = await call(`${url}/v1/${place}/chat/completions`, 'POST', body);
    history.push({ role: 'assistant', content: reply() });
    return status;
  };
}

for (const place of ['apps', 'contexts']) {
  test(`a model with a compact tokenizer is not cut (${place})`, async () => {
    const ask = chat(`${place}/compact`, { count: (tokens) => Math.ceil(0.6 * tokens) });
    for (let turn = 0; turn < 18; turn++) await ask(`Q${turn} ${words(30)}`);
    assert.equal(got().length, 35);
  });

  test(`a question that fits only alone is answered after an earlier cut (${place})`, async () => {
    const ask = chat(`${place}/late`, { size: 3000 });
    for (let turn = 0; turn < 13; turn++) await ask(`Q${turn} ${words(30)}`);
    assert.equal(await ask(`Last ${words(2800)}`), 200);
  });

  for (const roleError of [
    [400, 'Bad request.'],
    [500, 'Jinja Exception: Conversation roles must alternate user/assistant/user/assistant/...'],
  ] as const) {
    test(`a cut alternates for a model that says ${roleError[0]} otherwise (${place})`, async () => {
      const ask = chat(`${place}/roles-${roleError[0]}`, { size: 1500, roleError });
      for (let turn = 0; turn < 9; turn++) {
        assert.equal(await ask(`Q${turn} ${words(20)}`), 200);
        assert.match(textsOf(got()).at(-1) ?? '', new RegExp(`Q${turn} `));
      }
      assert.ok(got().length < 17);
    });
  }
}

test("a program's own history that does not alternate gets the model's refusal", async () => {
  chat('apps/own', { roleError: [400, 'Conversation roles must alternate.'] });
  const body = { model: 'own', messages: [user('One'), user('Two')] };
  assert.equal((await call(`${url}/v1/apps/own/chat/completions`, 'POST', body)).status, 400);
});
