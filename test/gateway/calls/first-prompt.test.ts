/** A system prompt that the log has no place for harms no older message, at any length of the log. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { json, refuse, say, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { assistant, system } from '../apps/setup.ts';
import { startGateway, textsOf, tooLong, user } from './setup.ts';

const { model, url, get } = await startGateway();
const APIS = ['chat/completions', 'responses', 'v1/messages'];
const PROMPT = 'You advise gardeners.';

interface Stored {
  readonly seq: number;
  readonly inserted_at: string;
  readonly author?: string;
  readonly metadata: { readonly fastpaca_answer?: { differs?: object; held?: { count: number } } };
}

const chatOf = (length: number) =>
  Array.from({ length }, (_, i) => (i % 2 === 0 ? user(`Q${i}`) : assistant(`A${i}`)));

let chatCount = 0;

async function openChat(api: string, messages: readonly object[]) {
  const id = `chat-${chatCount++}`;
  const base = `${url}/v1/contexts/${id}`;
  await call(base, 'PUT', {});
  for (let at = 0; at < messages.length; at += 1000) {
    const body = { messages: messages.slice(at, at + 1000) };
    await call(`${base}/messages`, 'POST', body, { 'fastpaca-user': 'ada' });
  }

  /** Resolves to the texts that the model got. */
  async function ask(prompt: readonly string[], sent: readonly object[], headers = {}) {
    const members =
      api === 'v1/messages'
        ? { system: prompt[0], messages: [...prompt.slice(1).map(system), ...sent] }
        : { [api === 'responses' ? 'input' : 'messages']: [...prompt.map(system), ...sent] };
    const body = { model: `model-of-${id}`, user: 'bob', ...members };
    const { status, text } = await call(`${base}/${api}`, 'POST', body, headers);
    assert.equal(status, 200, text);
    return textsIn(model.seen.at(-1) as Seen);
  }

  const page = async (query = '') => (await get(`${id}/messages?${query}`))['messages'] as Stored[];
  return { id, ask, page };
}

function textsIn({ body }: Seen): string[] {
  const prompt = body['system'] ?? body['instructions'];
  const messages = (body['messages'] ?? body['input']) as object[];
  return textsOf(prompt ? [{ content: prompt }, ...messages] : messages);
}

for (const api of APIS) {
  for (const hasHistory of [false, true]) {
    const name = `${api}, with ${hasHistory ? 'the history' : 'the new message'}`;

    test(`copies keep their times, authors and metadata: ${name}`, async () => {
      const times = ['2026-04-14T09:15:00.000Z', '2026-04-14T09:15:04.000Z'];
      const old = chatOf(2).map((each, i) => ({ ...each, inserted_at: times[i], metadata: { i } }));
      const { ask, page } = await openChat(api, old);
      await ask([PROMPT], [...(hasHistory ? chatOf(2) : []), user('New')]);
      const [prompt, first, second, question] = await page();
      assert.equal(prompt?.inserted_at, times[0]);
      assert.partialDeepStrictEqual(
        [first, second],
        times.map((inserted_at, i) => ({ inserted_at, author: 'ada', metadata: { i } })),
      );
      assert.notEqual(question?.inserted_at.slice(0, 10), '2026-04-14');
    });

    test(`a long log stays, and the model gets the prompt in each call: ${name}`, async () => {
      const history = chatOf(1100);
      const { id, ask, page } = await openChat(api, history);
      for (const question of ['New', 'Newer']) {
        history.push(user(question));
        model.next.push((seen) => say(seen, `Answer to ${question}`));
        const got = await ask([PROMPT], hasHistory ? history : history.slice(-1));
        assert.deepEqual(got, [PROMPT, ...textsOf(history)]);
        history.push(assistant(`Answer to ${question}`));
      }
      assert.partialDeepStrictEqual(await get(id), { last_seq: 1104, version: 1104 });
      const [answer] = await page('from_seq=1104');
      assert.equal(answer?.metadata.fastpaca_answer?.held?.count, 1104);
    });

    test(`the prompt counts towards the budget, and outlasts a refusal: ${name}`, async () => {
      const { ask } = await openChat(api, chatOf(1100));
      const sent = [...(hasHistory ? chatOf(1100) : []), user('New')];
      const budget = { 'fastpaca-budget': '1000' };
      const long = 'word '.repeat(400);
      model.next.push((seen) => refuse(seen, tooLong(900, 1000)));
      const shorter = await ask([long], sent, budget);
      const first = textsIn(model.seen.at(-2) as Seen);
      assert.deepEqual([first[0], shorter[0], shorter.at(-1)], [long, long, 'New']);
      assert.ok(shorter.length < first.length);
      const other = await openChat(api, chatOf(1100));
      assert.ok(first.length < 0.6 * (await other.ask([PROMPT], sent, budget)).length);
    });
  }

  test(`a longer prompt stands in for that of a long log: ${api}`, async () => {
    const { ask, page } = await openChat(api, [system('Old.'), ...chatOf(1100)]);
    const before = await page('limit=2');
    const got = await ask(['One.', 'Two.'], [user('New')]);
    assert.deepEqual(
      got.filter((text) => text.endsWith('.')),
      ['One.', 'Two.'],
    );
    assert.deepEqual(await page('limit=2'), before);
    assert.equal((await ask([], [user('Newer')]))[0], 'Old.');
  });
}

test('a paused turn of a long log resumes with the same prompt', async () => {
  const { ask } = await openChat('v1/messages', [system('Old.'), ...chatOf(1100)]);
  const content = [{ type: 'text', text: 'Wait' }];
  model.next.push((seen) =>
    json(seen, { type: 'message', role: 'assistant', content, stop_reason: 'pause_turn' }),
  );
  const paused = await ask(['One.', 'Two.'], [user('New')]);
  const resumed = await ask(['One.', 'Two.'], [user('New'), { role: 'assistant', content }]);
  assert.deepEqual(resumed, [...paused, 'Wait']);
});
