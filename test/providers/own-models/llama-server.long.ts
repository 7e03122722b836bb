/** Windows as a real llama-server takes them, in its three formats and under real chat templates. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { call, startCluster, until } from '../../support/processes.ts';
import { ROOT } from '../../support/programs.ts';
import { CONTEXT_TOKENS, MODELS, serveModel, SMOLLM, TEXT, THOUGHT } from './llama-server.ts';
import type { Model } from './llama-server.ts';
import { FORMATS, post, type Format, type Json } from './server-formats.ts';

const cluster = await startCluster(1);

const TURNS = 12;
const COMPACTION_TURN = 11;
const CALIBRATING_CALLS = 4;
/** A template may word the beginning of an answer differently once the answer is history. */
const OPENING_TOKENS_MAX = 4;
/** An answer with two calls, and their results. */
const LOOP_TOKENS_MAX = 600;

const say = (role: string, content: string): Json => ({ role, content });
const question = (turn: number): Json =>
  say(
    'user',
    `This is question ${turn}. ${'I ordered a chain, a lamp and two tyres for my bicycle, and nothing has arrived yet. '.repeat(12)}`,
  );
const RESULT =
  'The parcel left our store on Monday, and the carrier expects to deliver it on Friday. '.repeat(
    10,
  );

/** A context whose windows go to a server. */
class Chat {
  readonly #url = `${cluster.node(0).url}/v1/contexts/${randomUUID()}`;

  static async create(settings: object): Promise<Chat> {
    const chat = new Chat();
    assert.ok((await call(chat.#url, 'PUT', settings)).status < 300);
    await chat.append(say('system', 'You help the customers of a bicycle shop.'));
    return chat;
  }

  send(path: string, body?: object): Promise<Json> {
    return post(this.#url + path, body);
  }

  append(...messages: Json[]): Promise<Json> {
    return this.send('/messages', { messages });
  }
}

/** Plays a support chat, and checks each call. With calls in the script, two of three turns use tools. */
async function play(server: string, model: Model, format: Format): Promise<void> {
  const chat = await Chat.create({ model: model.name, token_budget: 3600 });
  const hasTools = model.script.length > 1;
  const thinks = model.script[0]?.includes(THOUGHT);
  let previous = { version: -1, tokens: Number.POSITIVE_INFINITY, isQuestion: true };
  const seen = { calls: 0, hits: 0 };
  const errors: number[] = [];

  /** `isQuestion`: the user spoke last. Returns the ids of the answer's calls. */
  async function answer(calls: number, isQuestion: boolean): Promise<string[]> {
    const window = await chat.send(`/context?for=${format.name}`);
    const where = `call ${++seen.calls}: ${JSON.stringify(window)}`;
    const request = format.request(window, { hasTools, tokensMax: 1 + calls });
    const { message, ids, tokens, cached } = format.read(await post(server + format.path, request));
    const { version, used_tokens: used, stable_since_version: stableSince } = window;
    if (seen.calls > CALIBRATING_CALLS) errors.push(Math.abs(used / tokens - 1));
    const isRewritten = model.forgets && isQuestion && !previous.isQuestion;
    const kept = previous.tokens - (isRewritten ? LOOP_TOKENS_MAX : OPENING_TOKENS_MAX);
    const isHit = cached >= kept;
    assert.equal(isHit, stableSince <= previous.version, `${cached} of ${kept} cached in ${where}`);
    if (isHit) seen.hits += 1;
    if (thinks && !isQuestion) assert.ok(JSON.stringify(request).includes(THOUGHT), where);
    assert.equal(ids.length, calls);
    await chat.append(message);
    await chat.send('/usage', { version, input_tokens: tokens, cached_tokens: cached });
    previous = { version, tokens, isQuestion };
    return ids;
  }

  for (let turn = 1; turn <= TURNS; turn++) {
    if (turn % 5 === 0) await chat.append(say('system', `It is now ${turn} o'clock.`));
    const { seq } = await chat.send('/messages', { message: question(turn) });
    // The user asks again before an answer has come.
    if (turn % 7 === 0) await chat.append(say('user', 'Hello?'));
    if (turn === COMPACTION_TURN) {
      const replacement = [
        say('system', 'You help customers.'),
        say('user', 'Summary: no parcel.'),
      ];
      await chat.send('/compact', { replacement, keep_from_seq: seq - 8 });
    }
    const ids = await answer(Math.min(turn % 3, model.script.length - 1), true);
    if (ids.length === 0) continue;
    await chat.append(...format.results(ids, RESULT));
    const hasNote = turn === 4;
    if (hasNote) await chat.append(say('system', 'Answer briefly.'));
    await answer(0, hasNote);
  }
  const rules = (await chat.send('/compactions'))['compactions'].map(({ rule }: Json) => rule);
  assert.deepEqual(new Set(rules), new Set(['last_n', 'compact']));
  assert.ok(seen.hits >= seen.calls * 0.6, `${seen.hits} hits in ${seen.calls} calls`);
  assert.ok(Math.max(...errors) <= 0.05, errors.join());
}

for (const model of MODELS) {
  test(`${model.name}: windows are accepted, counted closely, and cached while stable`, async (t) => {
    const server = await serveModel(t, model);
    for (const format of FORMATS) await t.test(format.name, () => play(server, model, format));
  });
}

test('after "context too long", one report makes the next window fit', async (t) => {
  const server = await serveModel(t, SMOLLM);
  const [format = assert.fail()] = FORMATS;
  const bengali = 'আমি আমার সাইকেলের জন্য একটি চেইন এবং একটি বাতি অর্ডার করেছি, কিন্তু এখনও কিছুই আসেনি। ';
  for (const englishTurns of [0, 8]) {
    const chat = await Chat.create({ model: SMOLLM.name, token_budget: CONTEXT_TOKENS - 16 });
    const ask = async (): Promise<{ version: number; status: number; json: Json }> => {
      const window = await chat.send('/context?for=openai');
      const request = format.request(window, { hasTools: false, tokensMax: 1 });
      return { version: window['version'], ...(await call(server + format.path, 'POST', request)) };
    };
    // An imported conversation has no reports yet.
    if (englishTurns === 0)
      for (let i = 0; i < 20; i++)
        await chat.append(say('user', bengali), say('assistant', bengali));
    let refusals = 0;
    for (let turn = 0; turn < englishTurns + 12; turn++) {
      await chat.append(turn < englishTurns ? question(turn) : say('user', bengali.repeat(6)));
      let { version, status, json } = await ask();
      if (status === 400) {
        refusals += 1;
        await chat.send('/usage', {
          version,
          input_tokens: json['error'].n_prompt_tokens,
          refused: true,
        });
        ({ version, status, json } = await ask());
      }
      assert.equal(status, 200, JSON.stringify(json));
      const { message, tokens } = format.read(json);
      await chat.append(message);
      await chat.send('/usage', { version, input_tokens: tokens });
    }
    assert.ok(refusals >= 1 && refusals <= 3, `${refusals} refusals`);
  }
});

test('a model with a context of 2,048 tokens summarises a conversation of 50,000', async (t) => {
  // Like a small real model, it writes more than it was asked for.
  const server = await serveModel(t, { ...SMOLLM, script: [RESULT.repeat(10)] }, 2048);
  const own = await startCluster(1, { FASTPACA_UPSTREAM_URL: `${server}/v1` }, t);
  const [chat, budget] = [`${own.node(0).url}/v1/contexts/long`, 2000];
  await call(chat, 'PUT', { token_budget: budget, policy: { strategy: 'summary' } });
  await post(`${chat}/messages`, { message: say('system', 'You help customers.') });
  /** The server counts the window too. */
  async function readWindow(): Promise<void> {
    const { messages, used_tokens: used } = await post(`${chat}/context?for=openai`);
    const { prompt } = await post(`${server}/apply-template`, { messages });
    const { tokens } = await post(`${server}/tokenize`, { content: prompt });
    assert.ok(Math.max(used, tokens.length) <= budget, `${used} and ${tokens.length} tokens`);
  }

  let total = 0;
  while (total < 50_000) {
    // The model always says the same. A summary with new facts would rightly wait for a better one.
    const messages = [question(1), say('assistant', RESULT)];
    const added = await post(`${chat}/messages`, { messages });
    for (const { token_estimate: tokens } of added['messages']) total += tokens;
    await readWindow();
  }
  await until('the summary', async () => !(await post(chat))['needs_compaction']);
  await readWindow();
  const { messages, segments } = await post(`${chat}/context`);
  assert.match(messages[1].parts[0].text, /^Summary of the conversation so far.*\nThe parcel left/);
  const summary = segments.find(({ type }: Json) => type === 'summary');
  assert.equal(summary.to_seq + 1, messages[2].seq);
  // The bill has the server's own counts, so it shows that the model has read what has left.
  const { calls } = await post(`${chat}/costs?limit=1000`);
  const read = calls.reduce((sum: number, one: Json) => sum + one['input_tokens'], 0);
  assert.ok(read >= total - budget, `the model has read ${read} of ${total} tokens`);
});

test('the turn of docs/frameworks/own-models.md runs as printed', async (t) => {
  const page = readFileSync(join(ROOT, 'docs/frameworks/own-models.md'), 'utf8');
  const script = /^```sh\n(CHAT=.*?)^```/ms.exec(page)?.[1] ?? assert.fail('no turn');
  const { url } = cluster.node(0);
  const env = { PATH: process.env['PATH'], OPENAI_BASE_URL: `${await serveModel(t, SMOLLM)}/v1` };
  const command = script.replaceAll('http://localhost:4000', url);
  await promisify(execFile)('bash', ['-eo', 'pipefail', '-c', command], { env });
  const { messages } = await post(`${url}/v1/contexts/local/context?for=openai`);
  assert.deepEqual(messages.at(-1), say('assistant', TEXT));
  assert.equal((await post(`${url}/v1/contexts/local/costs`)).calls.length, 1);
});
