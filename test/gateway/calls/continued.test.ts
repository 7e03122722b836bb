/** The log has the answer that its program went on with: a choice, a spoken one, or a fallback's. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import Anthropic, { BetaFallbackState, betaRefusalFallbackMiddleware } from '@anthropic-ai/sdk';
import { groupOf } from '../../../src/base/context-id.ts';
import { erasuresOf } from '../../../src/contexts/records/erasures.ts';
import { chatCompletions } from '../../../src/gateway/protocols/chat-completions.ts';
import { rowsOf } from '../../../src/storage/index.ts';
import { encodeMessage, event, json, say, send, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { assistant, startApps, system, telling } from '../apps/setup.ts';
import { textsOf, user } from './setup.ts';

const { model, url, node, get, client, stored, last, contextsOf, hold } = await startApps();
const KINDS = ['apps', 'contexts'];

const piece = (index: number, delta: object, finish_reason: string | null = null) => ({
  choices: [{ index, delta, finish_reason }],
});
const byId = (id: string) => ({ role: 'assistant', audio: { id } });
const spoken = (id: string) => ({
  role: 'assistant',
  content: null,
  audio: { id, data: btoa(id), transcript: `Words of ${id}` },
});

/** Calls `base`, such as `apps/a`. The model answers with these choices. */
async function ask(base: string, messages: object[], choices: object[], stream = false) {
  model.next.push((seen) =>
    send(seen, {
      body: { choices: choices.map((message, index) => ({ index, message })) },
      events: [...choices.map((message, i) => piece(i, message, 'stop')), '[DONE]'],
    }),
  );
  const body = { model: 'gpt-4o', n: choices.length, stream, messages };
  const { status, text } = await call(`${url}/v1/${base}/chat/completions`, 'POST', body);
  assert.equal(status, 200, text);
}

/** The texts of each conversation at `base`, the longest first. */
async function logsAt(base: string): Promise<string[][]> {
  const [kind, name = ''] = base.split('/');
  if (kind === 'contexts') return [await stored(name)];
  return (await contextsOf(name)).map(({ texts }) => texts);
}

const offer = (n: number) => ['A', 'B', 'C'].map((letter) => assistant(`${letter}${n}`));

for (const kind of KINDS) {
  test(`at ${kind}, the log has each choice that was taken`, async () => {
    for (const stream of [false, true]) {
      const base = `${kind}/taken-${stream}`;
      const history = [];
      for (const [n, taken] of [2, 0, 1].entries()) {
        history.push(user(`Q${n}`));
        await ask(base, history, offer(n), stream);
        history.push(offer(n)[taken] ?? assert.fail());
      }
      history.push(user('Q3'));
      await ask(base, history, [assistant('A3')], stream);
      assert.deepEqual(await logsAt(base), [['Q0', 'C0', 'Q1', 'A1', 'Q2', 'B2', 'Q3', 'A3']]);
    }
  });

  test(`at ${kind}, a choice is found in the last turns, and outlasts a failure and a regeneration`, async () => {
    const base = `${kind}/tail`;
    const [first, second] = [assistant(telling('A')), assistant(telling('B'))];
    await ask(base, [user('Q0'), assistant('A0'), user('Q1')], [first, second]);
    const messages = [user('Q1'), second, user('Q2')];
    model.next.push((seen) => json(seen, {}, 503));
    await call(`${url}/v1/${base}/chat/completions`, 'POST', { model: 'gpt-4o', messages });
    await ask(base, messages, [assistant('Regenerated')]);
    await ask(base, messages, [assistant('A2')]);
    assert.deepEqual(await logsAt(base), [['Q0', 'A0', 'Q1', second.content, 'Q2', 'A2']]);
  });

  test(`at ${kind}, a spoken answer that returns as its id keeps its words`, async () => {
    for (const stream of [false, true]) {
      const base = `${kind}/voice-${stream}`;
      const history: object[] = [];
      for (const [n, ids] of [['a'], ['b'], ['other', 'c'], ['d']].entries()) {
        history.push(user(`Q${n}`));
        await ask(base, history, ids.map(spoken), stream);
        assert.deepEqual(last().body['messages'], history);
        history.push(byId(ids.at(-1) ?? ''));
      }
      const said = ['a', 'b', 'c', 'd'].flatMap((id, n) => [`Q${n}`, `Words of ${id}`]);
      assert.deepEqual(await logsAt(base), [said]);
    }
  });
}

test('a choice whose first sibling was filtered is the answer', () => {
  const filtered = { message: { content: null }, finish_reason: 'content_filter' };
  const response = { choices: [filtered, { message: assistant('B'), finish_reason: 'stop' }] };
  assert.equal(chatCompletions.hasOutput(response), true);
  assert.partialDeepStrictEqual(chatCompletions.answerOf(response), {
    messages: [{ parts: [{ text: 'B' }] }],
    head: { finish_reason: 'stop' },
  });
});

test('chats with one question each get their own choice, under their own system prompt', async () => {
  const chats = [1, 2, 3].map((n) => [system(n === 3 ? 'T' : 'S'), user('Q')]);
  const offers = [offer(1), offer(2), offer(2)];
  for (const [i, chat] of chats.entries()) await ask('apps/same', chat, offers[i] ?? []);
  for (const [i, chat] of chats.entries())
    await ask('apps/same', [...chat, offers[i]?.[1] ?? {}, user(`R${i}`)], [assistant('End')]);
  assert.deepEqual((await logsAt('apps/same')).map(String).toSorted(), [
    'S,Q,B1,R0,End',
    'S,Q,B2,R1,End',
    'T,Q,B2,R2,End',
  ]);
});

test('a program that goes on with two choices gets a fork for the second', async () => {
  const question = user(telling('Q').repeat(2));
  await ask('apps/both', [question], offer(1));
  for (const taken of ['B1', 'A1'])
    await ask('apps/both', [question, assistant(taken), user('R')], [assistant(`On ${taken}`)]);
  const logs = (await logsAt('apps/both')).map((texts) => texts.slice(1).join());
  assert.deepEqual(logs.toSorted(), ['A1,R,On A1', 'B1,R,On B1']);
});

test('the edit of a stored choice is not undone by a request that has another', async () => {
  await ask('apps/edited', [user('Q')], offer(1));
  const [{ id } = assert.fail()] = await contextsOf('edited');
  const [, { metadata } = assert.fail()] = (await get(`${id}/messages`))['messages'] as {
    metadata: object;
  }[];
  const message = { role: 'assistant', parts: [{ type: 'text', text: 'Redacted' }], metadata };
  const edit = await call(`${url}/v1/contexts/${id}/messages/2`, 'PUT', { message });
  assert.equal(edit.status, 200, edit.text);
  await ask('apps/edited', [user('Q'), assistant('B1'), user('R')], [assistant('End')]);
  assert.deepEqual(await logsAt('apps/edited'), [['Q', 'Redacted', 'R', 'End']]);
});

test('voice chats with equal questions stay apart', async () => {
  const question = user(telling('Q').repeat(2));
  for (const id of ['a', 'b']) await ask('apps/voices', [question], [spoken(id)]);
  for (const id of ['a', 'b'])
    await ask('apps/voices', [question, byId(id), user(id)], [assistant('End')]);
  const logs = (await logsAt('apps/voices')).map((texts) => texts.slice(1).join());
  assert.deepEqual(logs.toSorted(), ['Words of a,a,End', 'Words of b,b,End']);
});

test('a spoken answer has its words when it is stored again, after an edit or beside a running call', async () => {
  await ask('contexts/again', [user('Q')], [spoken('a')]);
  await ask('contexts/again', [user('Edited'), byId('a'), user('R')], [assistant('End')]);
  assert.deepEqual(await stored('again'), ['Edited', 'Words of a', 'R', 'End']);

  await ask('apps/busy', [user('Q')], [spoken('a')]);
  const running = await hold('busy', [user('Q'), { ...byId('a'), content: '' }, user('Side')]);
  await ask('apps/busy', [user('Q'), byId('a'), user('R')], [assistant('End')]);
  await running.end('Title');
  assert.deepEqual((await logsAt('apps/busy')).map(String).toSorted(), [
    'Q,Words of a,R,End',
    'Q,Words of a,Side,Title',
  ]);
});

test('the erasure of a spoken choice reaches the rewound one, whose receipt has its words', async () => {
  for (const [i, taken] of [byId('b'), spoken('b'), assistant('Words of b')].entries()) {
    const id = `erased${i}`;
    await ask(`contexts/${id}`, [user('Q')], ['a', 'b'].map(spoken));
    await ask(`contexts/${id}`, [user('Q'), taken, user('R')], [assistant('End')]);
    await call(`${url}/v1/contexts/${id}/messages/3?erase=true`, 'DELETE');
    const erasures = erasuresOf(rowsOf(node.storage, groupOf(id)), id);
    assert.deepEqual(
      erasures.map(({ fromSeq }) => fromSeq),
      [3, 2],
      JSON.stringify(taken),
    );
  }
});

test('a result alone is refused if its call is in a choice that the log lacks', async () => {
  const calling = (id: string) => ({
    role: 'assistant',
    tool_calls: [{ id, type: 'function', function: { name: 'look', arguments: `{"v":"${id}"}` } }],
  });
  const result = (id: string) => ({ role: 'tool', tool_call_id: id, content: '42' });
  for (const [id, messages] of [
    ['a', [result('a')]],
    ['b', [calling('b'), result('b')]],
  ] as const) {
    const base = `contexts/result-${id}`;
    await ask(base, [user('Q')], ['a', 'b'].map(calling));
    const body = { model: 'gpt-4o', messages: [result('b')] };
    const { status, text } = await call(`${url}/v1/${base}/chat/completions`, 'POST', body);
    assert.equal(status, 400, text);
    assert.match(text, /Send the chosen answer/);
    await ask(base, [...messages], [assistant('End')]);
    assert.partialDeepStrictEqual(last().body['messages'], [user('Q'), calling(id), result(id)]);
    assert.equal((await stored(`result-${id}`)).length, 4);
  }
});

test('a value of the program that has no number or text is passed on', async () => {
  const odd = { toString: 1 };
  const answer = { ...byId('a'), content: [{ type: 'text', text: odd }] };
  for (const kind of KINDS) {
    model.next.push((seen) => say(seen, 'A'));
    const body = {
      model: 'gpt-4o',
      n: odd,
      stream: true,
      messages: [user('Q'), answer, user('R')],
    };
    const { status, text } = await call(`${url}/v1/${kind}/odd/chat/completions`, 'POST', body);
    assert.equal(status, 200, text);
  }
});

test('a stream that breaks off after its first choice is an error, whether the second has begun or not', async () => {
  for (const id of ['begun', 'due', null]) {
    const pieces = [piece(0, { content: 'Yes' }, 'stop'), piece(1, { content: 'Only if' })];
    model.next.push((seen) => event(seen, ...pieces.slice(0, id === 'due' ? 1 : 2)));
    const request = { model: 'gpt-4o', n: 2, stream: true as const, messages: [user('Q')] };
    const stream = await client(id).chat.completions.create(request);
    last().out.end();
    await assert.rejects(Array.fromAsync(stream), { code: 'upstream_failed' });
  }
});

test('a stream of a server that ignores n is whole', async () => {
  model.next.push((seen) => say(seen, 'A'));
  const request = { model: 'gpt-4o', n: 2, stream: true as const, messages: [user('Q')] };
  await Array.fromAsync(await client('ignored').chat.completions.create(request));
  assert.deepEqual(await stored('ignored'), ['Q', 'A']);
});

const REFUSED = {
  words: [{ type: 'text', text: 'Well' }],
  thinking: [{ type: 'thinking', thinking: 'Hm', signature: 's' }],
  nothing: [],
};

for (const [name, content] of Object.entries(REFUSED)) {
  test(`Anthropic's fallback after ${name} and a refusal sends the same messages`, async () => {
    const { messages } = new Anthropic({
      baseURL: `${url}/v1/contexts/fallback-${name}`,
      apiKey: 'none',
      maxRetries: 0,
      middleware: [betaRefusalFallbackMiddleware([{ model: 'claude-opus-4-8' }])],
    }).beta;
    model.next.push(
      (seen) => say(seen, 'A1'),
      (seen) => send(seen, encodeMessage(content, { id: '2', stopReason: 'refusal' })),
      (seen) => say(seen, 'A2'),
    );
    for (const text of ['Q1', 'Q2']) {
      const request = { model: 'claude-haiku-4-5', max_tokens: 9, messages: [user(text)] };
      await messages.create(request, { fallbackState: new BetaFallbackState() });
    }
    const [first, second] = model.seen.slice(-2).map(({ body }) => body['messages']);
    assert.deepEqual(second, first);
    assert.deepEqual(await stored(`fallback-${name}`), ['Q1', 'A1', 'Q2', 'A2']);
  });
}

test("Anthropic's fallback continues a refused stream with its words", async () => {
  const { messages } = new Anthropic({
    baseURL: `${url}/v1/contexts/spliced`,
    apiKey: 'none',
    maxRetries: 0,
    middleware: [betaRefusalFallbackMiddleware([{ model: 'claude-opus-4-8' }, { model: 'third' }])],
  }).beta;
  const details = { type: 'refusal', fallback_credit_token: 't', fallback_has_prefill_claim: true };
  const stop = { type: 'message_delta', delta: { stop_reason: 'refusal', stop_details: details } };
  const refuseAfter = (text: string) => (seen: Seen) => {
    const { body, events } = encodeMessage([{ type: 'text', text }], { id: text });
    send(seen, { body, events: events.with(-2, { ...stop, usage: { output_tokens: 1 } }) });
  };
  model.next.push(
    (seen) => say(seen, 'A1'),
    refuseAfter('One'),
    refuseAfter('Two'),
    (seen) => say(seen, 'Three'),
  );
  for (const text of ['Q1', 'Q2']) {
    const request = { model: 'claude-haiku-4-5', max_tokens: 9, messages: [user(text)] };
    const options = { fallbackState: new BetaFallbackState() };
    await Array.fromAsync(await messages.create({ ...request, stream: true }, options));
  }
  const sent = model.seen.slice(-3).map(({ body }) => textsOf(body['messages']).join());
  assert.deepEqual(sent, ['Q1,A1,Q2', 'Q1,A1,Q2,One', 'Q1,A1,Q2,OneTwo']);
  assert.deepEqual(await stored('spliced'), ['Q1', 'A1', 'Q2', 'OneTwo', 'Three']);
});

test("a question that is repeated after a refusal in OpenAI's APIs is stored once", async () => {
  const filtered = { choices: [{ message: assistant('Well'), finish_reason: 'content_filter' }] };
  const refused = { choices: [{ message: { content: null, refusal: 'No' } }] };
  const incomplete = {
    output: [{ type: 'message', ...assistant('Well') }],
    incomplete_details: { reason: 'content_filter' },
  };
  const ways = [
    ['chat/completions', 'messages', filtered],
    ['chat/completions', 'messages', refused],
    ['responses', 'input', incomplete],
  ] as const;
  for (const [i, [path, member, refusal]] of ways.entries()) {
    model.next.push(
      (seen) => json(seen, refusal),
      (seen) => say(seen, 'A'),
    );
    for (const name of ['gpt-4o', 'gpt-4.1']) {
      const body = { model: name, [member]: [user('Q')] };
      await call(`${url}/v1/contexts/repeat${i}/${path}`, 'POST', body);
    }
    assert.deepEqual(await stored(`repeat${i}`), ['Q', 'A']);
  }
});

test('a refused question with a large file is replaced only by one with that file', async () => {
  for (const [fill, count] of [
    [0, 2],
    [1, 4],
  ] as const) {
    const refusal = { role: 'assistant', content: null, refusal: 'No' };
    for (const [byte, answer] of [
      [0, refusal],
      [fill, assistant('A')],
    ] as const) {
      const image = `data:image/png;base64,${Buffer.alloc(99_000, Buffer.of(0, byte)).toString('base64')}`;
      const content = [{ type: 'image_url', image_url: { url: image } }];
      await ask(`contexts/file${fill}`, [{ role: 'user', content }], [answer]);
    }
    assert.equal((await stored(`file${fill}`)).length, count);
  }
});

test('a history with a large picture is stored once, in each API', async () => {
  const data = Buffer.alloc(90_000).toString('base64');
  const link = `data:image/png;base64,${data}`;
  const ways = [
    ['chat/completions', 'messages', { type: 'image_url', image_url: { url: link } }],
    ['responses', 'input', { type: 'input_image', image_url: link }],
    [
      'v1/messages',
      'messages',
      { type: 'image', source: { type: 'base64', media_type: 'image/png', data } },
    ],
  ] as const;
  for (const [i, [path, member, picture]] of ways.entries()) {
    const question = { role: 'user', content: [picture] };
    for (const history of [[question], [question, assistant('A'), user('R')]]) {
      model.next.push((seen) => say(seen, 'A'));
      await call(`${url}/v1/contexts/picture${i}/${path}`, 'POST', {
        model: 'gpt-4o',
        [member]: history,
      });
    }
    assert.equal((await get(`picture${i}`))['last_seq'], 4, path);
  }
});
