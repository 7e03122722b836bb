/** The records of the gateway's calls, and calls that come late, twice, or during an erasure. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { delta, event, json, say, type Seen } from '../../support/model/index.ts';
import { call, until } from '../../support/processes.ts';
import { startGateway, user } from './setup.ts';

const { model, url, client, stored, get, counted, node } = await startGateway();
const post = (id: string, body: unknown, headers = {}) =>
  call(`${url}/v1/contexts/${id}/chat/completions`, 'POST', body, headers);
const ask = (text: string, more = {}) => ({ model: 'gpt-4o', messages: [user(text)], ...more });
const system = { role: 'system', content: 'S' };
const records = async (id: string, query = '') =>
  (await get(`${id}/costs${query}`))['calls'] as Record<string, unknown>[];
const drafts = async (id: string) =>
  (await get(`${id}/drafts`))['drafts'] as { draft: string; offset: number }[];
/** The next call of the model, which gets no answer yet. */
const nextCall = () => new Promise<Seen>((resolve) => model.next.push(resolve));

test('a turn is two commands, and its record is stored before its end', async () => {
  for (const stream of [false, true]) {
    const before = node.host.stats.proposals;
    await post('two', ask(`Q ${stream}`, { stream }));
    assert.equal(node.host.stats.proposals - before, 2);
    const record = (await records('two')).at(-1);
    assert.partialDeepStrictEqual(record, { status: 'completed', input_tokens: 20 });
    assert.ok(Number(record?.['first_token_ms']) <= Number(record?.['duration_ms']));
    assert.partialDeepStrictEqual(counted.at(-1), {
      model: 'gpt-4o',
      status: 'completed',
      outputTokens: 5,
    });
  }
});

test('a model of unknown size lifts the budget only if it answers', async () => {
  const mistype = async (id: string) => {
    model.next.push((seen) => json(seen, { error: { message: 'No such model' } }, 404));
    assert.equal((await post(id, ask('Q2', { model: 'gtp-4o' }))).status, 404);
    return get(id);
  };
  await post('typo', ask('Q'));
  const { token_budget, model_fit } = await get('typo');
  const former = { model: 'gpt-4o', token_budget, model_fit };
  assert.partialDeepStrictEqual(await mistype('typo'), former);
  assert.equal((await mistype('first-typo'))['token_budget'], 8000);
  for (const id of ['typo', 'first-typo']) {
    await post(id, ask('Q3', { model: 'gtp-4o' }));
    assert.ok(Number((await get(id))['token_budget']) > 9_000_000);
    assert.ok(Number((await mistype(id))['token_budget']) > 9_000_000);
  }
});

test('a failed call of an unknown model leaves a model that was set meanwhile', async () => {
  await post('reset', ask('Q'));
  const arriving = nextCall();
  const mistyped = post('reset', ask('Q2', { model: 'gtp-4o' }));
  const seen = await arriving;
  assert.equal((await call(`${url}/v1/contexts/reset`, 'PUT', { model: 'gpt-5' })).status, 200);
  json(seen, { error: { message: 'No such model' } }, 404);
  assert.equal((await mistyped).status, 404);
  assert.equal((await get('reset'))['model'], 'gpt-5');
});

test('a refusal is recorded with its code and without its text, and is in no sum', async () => {
  model.next.push((seen) =>
    json(seen, { error: { message: 'Private', code: 'rate_limit_exceeded' } }, 429),
  );
  await post('refusal', ask('Q'));
  assert.partialDeepStrictEqual(await get('refusal/costs'), { total: { calls: 0 } });
  assert.deepEqual(await records('refusal'), []);
  const failed = await records('refusal', '?include=failed');
  assert.partialDeepStrictEqual(failed, [
    { status: 'failed', error: { status: 429, code: 'rate_limit_exceeded' } },
  ]);
  assert.doesNotMatch(JSON.stringify(failed), /Private/);
  assert.equal(counted.at(-1)?.status, 'failed');
});

test('a 200 without an answer is passed on, and recorded as failed', async () => {
  const ways = [
    ['chat/completions', 'messages', { other: 1 }],
    ['chat/completions', 'messages', { choices: [] }],
    ['responses', 'input', { other: 1 }],
    ['v1/messages', 'messages', { other: 1 }],
  ] as const;
  for (const [i, [path, member, body]] of ways.entries()) {
    model.next.push((seen) => json(seen, body));
    const request = { model: 'gpt-4o', [member]: [user('Q')] };
    const answer = await call(`${url}/v1/contexts/empty${i}/${path}`, 'POST', request);
    assert.partialDeepStrictEqual(answer, { status: 200, json: body });
    assert.partialDeepStrictEqual(await records(`empty${i}`), [{ status: 'failed' }]);
  }
});

test('a stream that fails after its first words is recorded as failed, and counts', async () => {
  model.next.push((seen) => {
    delta(seen, { content: 'Hel' });
    event(seen, { error: { type: 'server_error', message: 'Private' } });
    seen.out.end();
  });
  await post('half', ask('Q', { stream: true }));
  assert.partialDeepStrictEqual(await records('half'), [
    { status: 'failed', unmeasured: true, error: { status: 200, code: 'server_error' } },
  ]);
});

test('calls that are passed on are counted without a context, also a stream that asks for no usage', async () => {
  const rest = async () =>
    (await call(`${url}/v1/costs`)).json['without_context'] as {
      calls: number;
      input_tokens: number;
    };
  const before = await rest();
  await client(null).chat.completions.create(ask('Q'));
  const chunks = await Array.fromAsync(
    await client(null).chat.completions.create({ ...ask('Q'), stream: true }),
  );
  assert.ok(chunks.every(({ usage }) => !usage));
  await client(null).responses.create({ model: 'gpt-4o', input: 'Q', store: false });
  model.next.push((seen) =>
    json(seen, { data: [{ embedding: [1] }], usage: { prompt_tokens: 7 } }),
  );
  await client('any').embeddings.create({ model: 'e', input: 'x', encoding_format: 'float' });
  model.next.push((seen) => json(seen, {}, 500));
  await assert.rejects(client(null).chat.completions.create(ask('Q')));
  await client(null).models.list();
  const after = await rest();
  assert.deepEqual([after.calls - before.calls, after.input_tokens - before.input_tokens], [4, 67]);
});

test('a server that refuses stream_options gets the request again as it came, also a large one', async () => {
  const body = ask('word '.repeat(20_000), { model: 'strict', stream: true });
  model.next.push((seen) => json(seen, { error: { message: 'Unknown: stream_options' } }, 400));
  assert.match((await post('strict', body)).text, /\[DONE\]/);
  assert.deepEqual(model.seen.at(-1)?.body, body);
});

test("a stop ends a call while the model is silent, and OpenAI's package does not repeat it", async () => {
  const held = nextCall();
  const answer = assert.rejects(
    client('silent', { maxRetries: 2 }).chat.completions.create(ask('Q')),
    { code: 'draft_ended' },
  );
  const closed = once((await held).out, 'close');
  await call(`${url}/v1/contexts/silent/drafts/${(await drafts('silent'))[0]?.draft}/stop`, 'POST');
  await Promise.all([answer, closed]);
  assert.partialDeepStrictEqual(await records('silent'), [{ status: 'stopped', unmeasured: true }]);
});

test('an erasure ends the call under way, whose answer is neither stored nor asked for again', async () => {
  const erasures = { emptied: '?purge=true&keep_id=true', 'one-erased': '/messages/1?erase=true' };
  for (const [id, erasure] of Object.entries(erasures)) {
    await post(id, ask('Secret'));
    const held = nextCall();
    const answer = client(id, { maxRetries: 2 }).chat.completions.create(ask('Sum it up'));
    const ended = assert.rejects(answer, { code: 'draft_ended' });
    const seen = await held;
    await call(`${url}/v1/contexts/${id}${erasure}`, 'DELETE');
    say(seen, 'Secret again');
    await ended;
    assert.doesNotMatch((await stored(id)).join(), /Secret/);
  }
  assert.partialDeepStrictEqual((await records('one-erased')).at(-1), {
    status: 'stopped',
    input_tokens: 20,
  });
});

test('a retry that began before its context was emptied stores nothing, and calls no model', async () => {
  await post('retried', ask('Secret'));
  await call(`${url}/v1/contexts/retried?purge=true&keep_id=true`, 'DELETE');
  const calls = model.seen.length;
  const retry = await post('retried', ask('Secret'), { 'fastpaca-retry-age': '60000' });
  assert.deepEqual([retry.status, await stored('retried'), model.seen.length], [409, [], calls]);
  assert.equal((await post('retried', ask('New'))).status, 200);
});

test('an erasure ends a turn that waits, whose history has the erased text', async (t) => {
  model.next.push((seen) => say(seen, 'A'));
  await post('waiting', ask('Secret'));
  const held = nextCall();
  const first = post('waiting', ask('Second'));
  const seen = await held;
  const polls = t.mock.method(node.store.typed, 'openDrafts');
  const messages = [user('Secret'), { role: 'assistant', content: 'A' }, user('Third')];
  const waiting = post('waiting', { model: 'gpt-4o', messages });
  await until('the wait', () => polls.mock.callCount() > 0);
  await call(`${url}/v1/contexts/waiting/messages/1?erase=true`, 'DELETE');
  say(seen, 'B');
  assert.deepEqual([(await first).status, (await waiting).status], [409, 409]);
  assert.deepEqual(await stored('waiting'), ['A', 'Second']);
});

test('an erasure reaches a message that has returned, after a branch or a refusal', async () => {
  const opening = [user('Q'), { role: 'assistant', content: 'A' }];
  for (const text of ['Secret', 'Other', 'Secret'])
    await post('returned', { model: 'gpt-4o', messages: [...opening, user(text)] });
  model.next.push((seen) => json(seen, {}, 400));
  await post('resent', ask('Secret'));
  await post('resent', ask('Secret'));
  for (const [id, [original, copy]] of Object.entries({ returned: [3, 7], resent: [1, 2] })) {
    await call(`${url}/v1/contexts/${id}/messages/${original}?erase=true`, 'DELETE');
    assert.equal((await call(`${url}/v1/contexts/${id}/messages/${copy}`)).status, 404, id);
    assert.doesNotMatch((await stored(id)).join(), /Secret/);
  }
});

test('a call whose connection breaks counts, because the model may have worked', async () => {
  model.next.push(({ out }) => out.destroy());
  await post('reset', ask('Q'));
  assert.partialDeepStrictEqual(await records('reset'), [{ status: 'failed', unmeasured: true }]);
});

test('a call that is passed on shows each piece as it comes, of several choices or in any form', async () => {
  const pieces = {
    'text/event-stream': 'data: {"choices":[{"finish_reason":"stop"}]}\n\n',
    'application/x-ndjson': '{"a":1}\n',
  };
  for (const [type, piece] of Object.entries(pieces)) {
    model.next.push(({ out }) => out.writeHead(200, { 'content-type': type }).write(piece));
    const answer = await client(null)
      .chat.completions.create({ ...ask('Q'), stream: true, n: 2 })
      .asResponse();
    const reader = answer.body?.getReader();
    assert.equal(String(Buffer.from((await reader?.read())?.value ?? [])), piece);
    await reader?.cancel();
  }
});

test('a call that is passed on is repeated as it came after a refusal that names no cause', async () => {
  const body = { ...ask('Q', { model: 'terse' }), stream: true as const };
  model.next.push((seen) => json(seen, { error: 'Bad request' }, 400));
  await Array.fromAsync(await client(null).chat.completions.create(body));
  assert.deepEqual(model.seen.at(-1)?.body, body);
});

test('a body that hides its model from the record is refused', async () => {
  const body = '{"model":"cheap","model":"costly","messages":[]}';
  assert.equal((await call(`${url}/v1/chat/completions`, 'POST', body)).status, 400);
});

test('an erasure also ends a call whose model stays silent', async () => {
  const held = nextCall();
  const answer = post('silent-erased', ask('Q'));
  const closed = once((await held).out, 'close');
  await call(`${url}/v1/contexts/silent-erased?purge=true`, 'DELETE');
  await closed;
  assert.equal((await answer).status, 409);
});

test('an erasure ends an open call aside, and closes its connection to the model', async () => {
  await post('aside', ask('Secret'));
  const held = nextCall();
  const answer = post('aside', ask('A title for: Secret'), { 'fastpaca-task': 'title' });
  const { out } = await held;
  await call(`${url}/v1/contexts/aside/messages/1?erase=true`, 'DELETE');
  const statuses = (await records('aside')).map(({ status }) => status);
  assert.deepEqual(statuses, ['completed', 'stopped']);
  await until('the connection to close', () => out.destroyed);
  assert.partialDeepStrictEqual(await answer, {
    status: 409,
    json: { error: { code: 'draft_ended' } },
  });
});

test('a call that an erasure has ended keeps its times, also without a usage', async () => {
  await post('timed', ask('Secret'));
  const held = nextCall();
  const answer = post('timed', ask('Q', { stream: true }));
  delta(await held, { role: 'assistant', content: 'Half' });
  await call(`${url}/v1/contexts/timed/messages/1?erase=true`, 'DELETE');
  await answer;
  const costs = await get('timed/costs');
  const { status, first_token_ms: first, duration_ms: all } = (await records('timed'))[1] ?? {};
  assert.deepEqual([status, typeof first, typeof all], ['stopped', 'number', 'number']);
  assert.partialDeepStrictEqual(costs['total'], { calls: 2, unmeasured_calls: 1 });
});

test('an error within an answer keeps its code, also a number', async () => {
  model.next.push((seen) => json(seen, { error: { code: 502, message: 'No provider' } }));
  await post('numbered', ask('Q'));
  assert.partialDeepStrictEqual(await records('numbered', '?include=failed'), [
    { status: 'failed', error: { status: 200, code: '502' } },
  ]);
});

test('a retry with a key is replayed however old its answer is, and stores no erased text', async () => {
  const turn = () => post('keyed', ask('Secret'), { 'idempotency-key': 'k' });
  const first = await turn();
  const later = Array.from({ length: 40 }, (_, i) => user(`${i}`));
  await call(`${url}/v1/contexts/keyed/messages`, 'POST', { messages: later });
  assert.partialDeepStrictEqual((await turn()).json, first.json);
  await call(`${url}/v1/contexts/keyed/rewind?erase=true`, 'POST', { to_seq: 0 });
  const late = await turn();
  assert.deepEqual(
    [late.status, late.headers.get('x-should-retry'), await stored('keyed')],
    [409, 'false', []],
  );
});

test('a retry with a key replaces an answer that broke off', async () => {
  const turn = () => post('broke', ask('Q', { stream: true }), { 'idempotency-key': 'k' });
  model.next.push((seen) => {
    delta(seen, { role: 'assistant', content: 'Hel' });
    seen.out.end();
  });
  await turn();
  assert.deepEqual(await stored('broke'), ['Q', 'Hel']);
  model.next.push((seen) => say(seen, 'Hello'));
  assert.match((await turn()).text, /"content":"Hello"/);
  assert.deepEqual(await stored('broke'), ['Q', 'Hello']);
});

test('a retry that overlaps its first attempt takes its place', async () => {
  const held = nextCall();
  const first = post('overlap', ask('Q'));
  const seen = await held;
  model.next.push((next) => say(next, 'Second'));
  await post('overlap', ask('Q'), { 'x-stainless-retry-count': '1' });
  say(seen, 'First');
  assert.equal((await first).status, 409);
  assert.deepEqual(await stored('overlap'), ['Q', 'Second']);
  // The group's leader counts the lost call, and its own node only the tokens.
  assert.partialDeepStrictEqual(counted.at(-1), { status: null, inputTokens: 20 });
  assert.deepEqual(
    (await records('overlap')).map(({ status }) => status),
    ['lost', 'completed'],
  );
});

test('a message that a new system prompt has moved is erased by its former seq', async () => {
  model.next.push(
    (seen) => say(seen, 'A'),
    (seen) => say(seen, 'B'),
  );
  await post('moved', ask('Secret'));
  await post('moved', { model: 'gpt-4o', messages: [system, user('Thanks')] });
  await call(`${url}/v1/contexts/moved/messages/1?erase=true`, 'DELETE');
  assert.deepEqual(await stored('moved'), ['S', 'A', 'Thanks', 'B']);
});

test('a refused question is taken back, also if its request brought the system prompt', async () => {
  model.next.push(
    (seen) => say(seen, 'A'),
    (seen) => json(seen, {}, 400),
  );
  await post('prompted', ask('Q'));
  await post('prompted', { model: 'gpt-4o', messages: [system, user('Refused')] });
  assert.deepEqual(await stored('prompted'), ['S', 'Q', 'A']);
});

test('a response with thousands of items of input is stored whole, and found again', async () => {
  const input = Array.from(
    { length: 4201 },
    (_, i) => ({ role: i % 2 ? 'assistant' : 'user', content: `${i}` }) as const,
  );
  const { id } = await client('many').responses.create({ model: 'gpt-4o', input });
  await client('many').responses.create({
    model: 'gpt-4o',
    input: 'More',
    previous_response_id: id,
  });
  assert.equal((await get('many'))['last_seq'], 4204);
  assert.equal((await records('many')).length, 2);
});

test('a request whose program has left does not begin', async () => {
  await post('left', ask('Q'));
  const before = {
    texts: await stored('left'),
    calls: model.seen.length,
    proposals: node.host.stats.proposals,
  };
  const body = JSON.stringify(ask('Stale'));
  const head = `POST /v1/contexts/left/chat/completions HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: ${body.length}`;
  await once(
    connect(Number(new URL(url).port), '127.0.0.1')
      .end(`${head}\r\n\r\n${body}`)
      .resume(),
    'close',
  );
  await post('other', ask('Q'));
  assert.deepEqual(await stored('left'), before.texts);
  assert.deepEqual(
    [model.seen.length - before.calls, node.host.stats.proposals - before.proposals],
    [1, 2],
  );
});
