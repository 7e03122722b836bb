/** The signs of a request that is too long, and whose window they shrink. Each chat has its own model. */
import assert from 'node:assert/strict';
import * as model from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { tooLong } from '../calls/setup.ts';
import { gateway, rule, type Chat } from './ways.ts';

const OVERFLOW = 'model_context_window_exceeded';
const tokensOf = ({ text }: model.Seen) => text.match(/abc/g)?.length ?? 0;
const history = (count: number) =>
  Array.from({ length: count }, (_, i) => `${i} ${'abc '.repeat(100)}`);

function answer(seen: model.Seen): void {
  model.say(seen, 'Answer', { tokens: { input_tokens: tokensOf(seen), output_tokens: 1 } });
}

function serve(size: number, refuse: model.Script): void {
  const script = (seen: model.Seen) => {
    gateway.model.next.push(script);
    return tokensOf(seen) > size ? refuse(seen) : answer(seen);
  };
  gateway.model.next.splice(0, Infinity, script);
}

async function ask(chat: Chat, texts: string[], { id = '', fields = {}, headers = {} } = {}) {
  const { url, path, member, stream } = chat.way;
  const messages = texts.map((content, i) => ({ role: i % 2 ? 'assistant' : 'user', content }));
  const body = { model: chat.name, stream, [member]: messages, ...fields };
  const address = `${gateway.url}/v1/${url}/${chat.name}${id}/${path}`;
  const { text } = await call(address, 'POST', body, headers);
  return { text, attempts: gateway.model.seen.splice(0).map(tokensOf) };
}

/** Status 200, with the overflow as the reason to stop. */
function stop(seen: model.Seen, text = ''): void {
  const api = model.apiOf(seen);
  const fields = { status: 'incomplete', incomplete_details: { reason: OVERFLOW } };
  const wire =
    api === 'responses'
      ? model.encodeResponse(text ? [model.outputItem(text, '1')] : [], { id: '1', fields })
      : model.encode(api, text, { id: '1' });
  const stopped = JSON.stringify(wire).replaceAll(/"(?:stop|end_turn)"/g, `"${OVERFLOW}"`);
  model.send(seen, JSON.parse(stopped));
}

/** A large way has more than 64 KiB of messages. */
const countOf = ({ way }: Chat) => (way.padding === '' ? 41 : 161);

rule('an overflow as the reason to stop is a refusal, unless words came', async (chat) => {
  serve(3000, stop);
  const { text } = await ask(chat, history(countOf(chat)), { id: '-long' });
  assert.ok(text.includes('Answer') && !text.includes(OVERFLOW), text);

  const hopeless = await ask(chat, ['abc '.repeat(4000)]);
  assert.ok(hopeless.text.includes(OVERFLOW), hopeless.text);
  assert.deepEqual((await chat.stored()).flat(), []);

  serve(0, (seen) => stop(seen, 'Some words'));
  const begun = await ask(chat, history(5), { id: '-begun' });
  assert.deepEqual([begun.text.includes('Some words'), begun.attempts], [true, [500]]);
});

rule('a count that stops at the limit still leads to an answer', async (chat) => {
  const words =
    "This model's maximum context length is 2500 tokens. However, you requested 500 output " +
    'tokens and your prompt contains at least 2001 input tokens.';
  serve(2000, (seen) => model.refuse(seen, words));
  const fields = { [chat.way.api === 'responses' ? 'max_output_tokens' : 'max_tokens']: 500 };
  const { text, attempts } = await ask(chat, history(countOf(chat)), { fields });
  assert.deepEqual([text.includes('Answer'), attempts.length], [true, 2]);
});

rule('a conversation shrinks only after its own refusal', async (chat) => {
  // With a budget, an application's URL cuts before any refusal too.
  const headers = { 'fastpaca-budget': '50000' };
  const texts = history(21);
  const goOn = async () => {
    texts.push('Answer', `Question ${texts.length}`);
    return (await ask(chat, texts, { headers })).attempts;
  };
  const serveUpTo = (size: number) =>
    serve(size, (seen) => model.refuse(seen, tooLong(size, tokensOf(seen))));
  serveUpTo(50_000);
  await ask(chat, texts, { headers });
  serveUpTo(1000);
  await ask(chat, history(15), { id: '-other' });
  const pinned = { id: '-pinned', headers, fields: { provider: { only: ['large'] } } };
  assert.equal((await ask(chat, history(15), pinned)).attempts[0], 1500);
  assert.equal((await goOn())[0], 2100);
  assert.equal((await goOn()).length, 1);
});
