/** A request at an application's URL is cut only if it must be. Each test has a model of its own. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { chatMessage, encodeChat, json, say, send, type Seen } from '../../support/model/index.ts';
import { textsOf, tooLong, user } from '../calls/setup.ts';
import { assistant, startApps, system, telling, type Message } from './setup.ts';

const { model, post, last } = await startApps();
const words = (count: number) => 'word '.repeat(count).trim();
const tokensOf = (messages: unknown) =>
  textsOf(messages).join(' ').split(' ').length + 2 * Object(messages).length;
const got = () => last().body['messages'] as Message[];

/** Plays a chat against a model of `size` tokens. `refuse` answers a longer request. */
function play(
  name: string,
  size: number,
  refuse: (seen: Seen, sent: number) => void,
  { headers = {}, questionWords = 200 } = {},
) {
  const state = { history: [system('S'), user('Rules')], refusals: 0, turns: 0 };
  const serve = (seen: Seen): void => {
    model.next.push(serve);
    const sent = tokensOf(seen.body['messages']);
    if (sent > size) state.refusals++;
    if (sent > size) refuse(seen, sent);
    else answer(seen, sent);
  };
  const answer = (seen: Seen, read: number) =>
    say(seen, telling(`A${state.turns}`), { tokens: { input_tokens: read, output_tokens: 9 } });
  model.next.splice(0, Infinity, serve);
  const turn = async (): Promise<{ status: number; isWhole: boolean }> => {
    const request = [...state.history, user(`Q${++state.turns} ${words(questionWords)}`)];
    const { status } = await post(name, { model: name, messages: request }, headers);
    const own = new Set(request.map((message) => JSON.stringify(message)));
    assert.ok(got().every((message) => own.has(JSON.stringify(message))));
    assert.deepEqual([got()[0], got()[1], got().at(-1)], [request[0], request[1], request.at(-1)]);
    state.history = [...request, assistant(telling(`A${state.turns}`))];
    return { status, isWhole: got().length === request.length };
  };
  return { state, turn, answer };
}

const stating = (size: number) => (seen: Seen, sent: number) =>
  json(seen, { error: { message: tooLong(size, sent) } }, 400);
const wordless = (seen: Seen) => json(seen, { error: { code: 'context_length_exceeded' } }, 400);

for (const [name, size, refuse, questionWords] of [
  ['stated', 4000, stating(4000), 200],
  ['unstated', 4000, wordless, 200],
  ['large', 40_000, stating(40_000), 2000],
] as const) {
  test(`a chat goes whole until it is refused once, and then keeps a stable beginning (${name})`, async () => {
    const { state, turn } = play(name, size, refuse, { questionWords });
    const beginnings = new Set<string>();
    for (let n = 0; n < 45; n++) {
      const { status, isWhole } = await turn();
      assert.deepEqual([status, isWhole], [200, state.refusals === 0]);
      if (!isWhole) beginnings.add(JSON.stringify(got().slice(0, 5)));
      if (!isWhole) assert.ok(tokensOf(got()) > size / 4, `${tokensOf(got())} tokens`);
    }
    assert.equal(state.refusals, 1);
    assert.ok(beginnings.size <= 6, `${beginnings.size} beginnings`);
  });
}

test('an agent that sends its outputs as the user keeps its task, and goes on', async () => {
  const { state, turn } = play('agent', 2000, stating(2000));
  state.history = [system('S'), user('Task'), assistant(telling('A0'))];
  let cuts = 0;
  for (let n = 0; n < 12; n++) {
    const { status, isWhole } = await turn();
    assert.deepEqual([status, got()[1]], [200, user('Task')]);
    if (!isWhole) cuts++;
  }
  assert.ok(cuts > 0);
});

test('a listed size cuts nothing, so that a program can compact near it', async () => {
  const { state, turn } = play('small', 4000, stating(4000));
  while (tokensOf(state.history) < 3700) assert.ok((await turn()).isWhole);
});

test('a history that its program has compacted goes whole again', async () => {
  const { state, turn } = play('compacts', 3000, stating(3000));
  while ((await turn()).isWhole);
  state.history = [...state.history.slice(0, 2), user('Summary'), ...state.history.slice(-4)];
  while (tokensOf(state.history) < 2700) assert.ok((await turn()).isWhole);
});

test('a chat that was cut for one model goes whole to another that takes it', async () => {
  const { state, turn, answer } = play('switches', 3500, stating(3500));
  while ((await turn()).isWhole);
  model.next.splice(0, Infinity, (seen) => answer(seen, tokensOf(seen.body['messages'])));
  const messages = [...state.history, user('Next')];
  // With a key, the conversation is read before the model is called.
  const key = { 'idempotency-key': 'k' };
  const { status } = await post('switches', { model: 'small', messages }, key);
  assert.deepEqual([status, got().length], [200, messages.length]);
});

test('Fastpaca-Budget cuts above it, and none never cuts', async () => {
  const bounded = play('bounded', 9000, stating(9000), { headers: { 'fastpaca-budget': '1500' } });
  for (let n = 0; n < 20; n++) {
    const { isWhole } = await bounded.turn();
    assert.ok(tokensOf(got()) <= 1500 && (isWhole || n > 4));
  }
  const { turn } = play('uncut', 1000, stating(1000), { headers: { 'fastpaca-budget': 'none' } });
  for (let n = 0; n < 6; n++)
    assert.deepEqual(await turn(), { status: n < 4 ? 200 : 400, isWhole: true });
});

test('a model that drops messages silently shows that too', async () => {
  const { state, turn, answer } = play('silent', 2048, (seen) => answer(seen, 2048));
  for (let n = 0; n < 30; n++) await turn();
  const { refusals } = state;
  for (let n = 0; n < 10; n++) await turn();
  assert.equal(state.refusals, refusals);
});

test('a cut fits although the window has shortened results that the request has whole', async () => {
  const messages: object[] = [system('S'), user('Task')];
  let refusals = 0;
  for (let step = 1; step <= 15; step++) {
    const calling = chatMessage({ name: 'read', arguments: {} }, String(step));
    const serve = (seen: Seen): void => {
      const sent = tokensOf(seen.body['messages']);
      const tokens = { input_tokens: sent, output_tokens: 9 };
      if (sent <= 8000) return send(seen, encodeChat(calling, { id: '1', tokens }));
      refusals++;
      model.next.push(serve);
      stating(8000)(seen, sent);
    };
    model.next.splice(0, Infinity, serve);
    assert.equal((await post('results', { model: 'results', messages })).status, 200);
    messages.push(calling, {
      role: 'tool',
      tool_call_id: `call_${step}`,
      content: words(step % 3 === 0 ? 5000 : 200),
    });
  }
  assert.equal(refusals, 1);
});

test('a cut for Gemma has no two questions in a row', async () => {
  const messages = [user('Q0'), assistant(telling('A0'))];
  for (let n = 1; n <= 12; n++)
    messages.push(user(`Q${n} ${words(200)}`), assistant(telling(`A${n}`)));
  model.next.length = 0;
  await post(
    'gemma',
    { model: 'gemma-2-2b-it', messages: [...messages, user('Last')] },
    { 'fastpaca-budget': '1500' },
  );
  assert.match(
    got()
      .map(({ role }) => role[0])
      .join(''),
    /^(?:ua){1,7}u$/,
  );
});

test('a result that is too large for the model leaves only once it has been answered', async () => {
  const { state, turn } = play('spoilt', 3000, stating(3000));
  const calling = {
    ...assistant(''),
    tool_calls: [{ id: 'call_1', type: 'function', function: { name: 'read', arguments: '{}' } }],
  };
  const result = { role: 'tool', tool_call_id: 'call_1', content: words(9000) };
  const before = [...state.history];
  state.history.push(calling, result);
  assert.equal((await turn()).status, 400);
  state.history = [...before, calling, result, assistant('That file is too long.')];
  assert.equal((await turn()).status, 200);
});

test('a set budget holds although the history has longer questions than the log', async () => {
  const history: Message[] = [];
  model.next.length = 0;
  for (let n = 0; n < 24; n++) {
    const answer = telling(`A${n}`);
    model.next.push((seen) => say(seen, answer, { tokens: undefined }));
    const messages = [...history, user(`Short form ${n}`)];
    await post('rewriting', { model: 'gpt-4o', messages }, { 'fastpaca-budget': '2000' });
    assert.ok(tokensOf(got()) <= 2000, `${tokensOf(got())} tokens in turn ${n}`);
    history.push(user(`Q${n} ${words(170)}`), assistant(answer));
  }
  assert.ok(tokensOf(got()) > 1000, `${tokensOf(got())} tokens`);
});
