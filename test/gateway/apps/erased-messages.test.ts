/** A chat goes on in its conversation after one of its messages was erased. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { clock } from '../../http/tables.ts';
import { say } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { user } from '../calls/setup.ts';
import { assistant, telling, type Message } from './setup.ts';
import { startSummaries } from './summariser.ts';

const { model, url, post, last, get, contextsOf, writer, summarise } = await startSummaries();
const CARD = 'My card is CARD-4111';
const ADA = { 'fastpaca-user': 'ada' };

async function ask(app: string, messages: Message[], answer: string, headers: object) {
  clock.now += 1000;
  model.next.push((seen) => say(seen, answer, { tokens: undefined }));
  const { status, text } = await post(app, { messages }, headers);
  assert.equal(status, 200, text);
  return [...messages, assistant(answer)];
}

/** A chat of four exchanges, whose question at `index` has the card and is then erased. */
async function erasedChat(app: string, index: number, headers: object = ADA) {
  let history: Message[] = [];
  for (let n = 0; n < 4; n++) {
    const question = user(2 * n === index ? CARD : `Q${n}`);
    history = await ask(app, [...history, question], telling(`A${n}`), headers);
  }
  const id = (await contextsOf(app))[0]?.id ?? assert.fail();
  const erased = await call(`${url}/v1/contexts/${id}/messages/${index + 1}?erase=true`, 'DELETE');
  assert.equal(erased.status, 200, erased.text);
  return { id, history };
}

/** The records of a context's calls, as text. */
const recordsOf = async (id = '') => JSON.stringify(await get(`${id}/calls`));

const PROGRAMS: Record<string, (history: Message[], index: number) => Message[]> = {
  'still sends it': (history) => history,
  'has edited it': (history, index) => history.with(index, user('My card is hidden')),
  'has dropped it': (history, index) => history.toSpliced(index, 1),
  'has dropped its exchange': (history, index) => history.toSpliced(index, 2),
};

for (const [name, change] of Object.entries(PROGRAMS)) {
  test(`a chat goes on without an erased question if the program ${name}`, async () => {
    for (const index of [0, 2, 6]) {
      const headers = index === 2 ? {} : ADA;
      const app = `${name.replaceAll(' ', '-')}-${index}`;
      const chat = await erasedChat(app, index, headers);
      let history = change(chat.history, index);
      for (const n of [4, 5]) {
        history = await ask(app, [...history, user(`Q${n}`)], telling(`A${n}`), headers);
        assert.deepEqual(last().body['messages'], history.slice(0, -1), app);
      }
      const [only, ...others] = await contextsOf(app);
      assert.deepEqual([only?.id, others], [chat.id, []], app);
      assert.deepEqual(only?.texts.slice(-4), ['Q4', telling('A4'), 'Q5', telling('A5')], app);
      assert.ok(!only.texts.includes(CARD), app);
      const records = await recordsOf(chat.id);
      assert.ok(!records.includes(CARD), app);
      if (name.endsWith('its exchange')) assert.ok(records.includes('"Q5"'), app);
    }
  });
}

test('an erased question stays out of the records if another has the same text', async () => {
  let history: Message[] = [];
  for (const question of ['Q0', 'Yes', 'Q2', 'Yes'])
    history = await ask('twin', [...history, user(question)], telling(`A${history.length}`), ADA);
  const id = (await contextsOf('twin'))[0]?.id;
  await call(`${url}/v1/contexts/${id}/messages/3?erase=true`, 'DELETE');
  await ask('twin', [...history, user('Q4')], telling('B'), ADA);
  const [only, ...others] = await contextsOf('twin');
  assert.deepEqual([only?.texts.filter((text) => text === 'Yes'), others], [['Yes'], []]);
  assert.ok(!(await recordsOf(id)).includes('"Yes"'));
});

test('a fork after the erased question leaves it out, and is purged with its chat', async () => {
  const { id, history } = await erasedChat('fork', 0);
  await ask('fork', [...history.slice(0, 4), user('Edited')], telling('B'), ADA);
  const fork = (await contextsOf('fork')).find((context) => context.id !== id);
  assert.deepEqual(fork?.texts, [telling('A0'), 'Q1', telling('A1'), 'Edited', telling('B')]);
  assert.ok(!(await recordsOf(fork.id)).includes(CARD));
  await call(`${url}/v1/contexts/${fork.id}?purge=true`, 'DELETE');
  assert.deepEqual(await contextsOf('fork'), []);
});

test('a fork from before the erased question is purged with its chat', async () => {
  const { id, history } = await erasedChat('early-fork', 2);
  await ask('early-fork', [...history.slice(0, 3), user('Edited')], telling('B'), ADA);
  assert.equal((await contextsOf('early-fork')).length, 2);
  await call(`${url}/v1/contexts/${id}?purge=true`, 'DELETE');
  assert.deepEqual(await contextsOf('early-fork'), []);
});

test("an erasure takes the records of the chat's other conversations, which lack the message", async () => {
  let history: Message[] = [];
  for (const question of ['Q0', 'Q1', CARD])
    history = await ask('kin', [...history, user(question)], telling(`A${history.length}`), ADA);
  const id = (await contextsOf('kin'))[0]?.id;
  const labelled = { ...ADA, 'fastpaca-labels': `about=${CARD}` };
  await ask('kin', [...history.slice(0, 2), user('Edited')], telling('B'), labelled);
  const fork = (await contextsOf('kin')).find((context) => context.id !== id) ?? assert.fail();
  assert.ok((await recordsOf(fork.id)).includes(CARD));
  await call(`${url}/v1/contexts/${id}/messages/5?erase=true`, 'DELETE');
  assert.ok(!(await recordsOf(fork.id)).includes(CARD));
  assert.equal((await get(fork.id))['message_count'], fork.texts.length);
});

test('no summary is made of an erased question that the program still sends', async () => {
  writer.next.push(function write(seen) {
    writer.next.push(write);
    say(seen, 'The gist.', { tokens: undefined });
  });
  const headers = { ...ADA, 'fastpaca-budget': '1500', 'fastpaca-policy': 'summary' };
  const chat = await erasedChat('summary', 2, headers);
  let { history } = chat;
  for (let n = 4; n < 14; n++) {
    const question = user(`Q${n}${' word'.repeat(200)}`);
    history = await ask('summary', [...history, question], telling(`A${n}`), headers);
    await summarise(chat.id);
  }
  assert.ok(writer.seen.some(({ text }) => text.includes(telling('A1'))));
  assert.ok(writer.seen.every(({ text }) => !text.includes(CARD)));
  assert.match(last().text, /The gist\./);
  assert.equal((await contextsOf('summary')).length, 1);
});
