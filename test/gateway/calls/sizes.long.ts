/** The sizes that calls teach, and the budgets that their contexts get. Each test has a model of its own. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { json, say, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startGateway, textsOf, tooLong, user } from './setup.ts';

const { model, url, get } = await startGateway();
const ROOT_KEY = 'a-key-of-thirty-two-characters-or-more';
const words = (count: number) => 'word '.repeat(count);
const tokensOf = (messages: unknown) => textsOf(messages).join(' ').split(/ +/).length;
const budgetOf = async (id: string) => Number((await get(id))['token_budget']);
const lastTexts = () => textsOf(model.seen.at(-1)?.body['messages']);

function answer(seen: Seen, read = tokensOf(seen.body['messages'])): void {
  say(seen, 'A', { model: undefined, tokens: { input_tokens: read, output_tokens: 1 } });
}

/** Serves all calls by `script`. Returns a function that asks, and the statuses of the upstream. */
function serve(name: string, script: (seen: Seen) => void) {
  const statuses: number[] = [];
  const always = (seen: Seen): void => {
    model.next.push(always);
    script(seen);
    statuses.push(seen.out.statusCode);
  };
  model.next.splice(0, Infinity, always);
  const ask = async (id: string, content: unknown, headers = {}, more = {}) => {
    const body = { model: name, messages: [{ role: 'user', content }], ...more };
    return (await call(`${url}/v1/contexts/${id}/chat/completions`, 'POST', body, headers)).status;
  };
  const grow = async (id: string, turns: number, headers = {}) => {
    for (let turn = 0; turn < turns; turn++)
      assert.equal(await ask(id, `Q${turn} ${words(400)}`, headers), 200);
  };
  return { ask, grow, refusals: () => statuses.filter((status) => status !== 200).length };
}

const takes =
  (size: number, message: (sent: number) => string, status = 400) =>
  (seen: Seen) => {
    const sent = tokensOf(seen.body['messages']);
    return sent <= size ? answer(seen) : json(seen, { error: { message: message(sent) } }, status);
  };
const stating = (size: number) => takes(size, (sent) => tooLong(size, sent));
const silent = (size: number) => takes(size, () => 'The input exceeds the context window.');

for (const [name, script] of [
  ['stated', stating(3000)],
  ['unstated', silent(3000)],
] as const) {
  test(`a size that is ${name} is learnt once for all conversations`, async () => {
    const { grow, refusals } = serve(name, script);
    await grow(`${name}-1`, 14);
    await grow(`${name}-2`, 14);
    assert.equal(refusals(), 1);
    for (const id of [`${name}-1`, `${name}-2`]) {
      const budget = await budgetOf(id);
      assert.ok(budget > 2200 && budget <= 2500, `${budget}`);
    }
  });
}

test('a history of many times the size is answered, although the refusal names none', async () => {
  const { ask } = serve('far', silent(2000));
  const messages = Array.from({ length: 401 }, (_, i) => ({
    role: i % 2 ? 'assistant' : 'user',
    content: `${i} ${words(100)}`,
  }));
  assert.equal(await ask('far', '', {}, { messages }), 200);
  const budget = await budgetOf('far');
  assert.ok(budget > 900 && budget < 2000, `${budget}`);
});

test('a model that drops messages silently gets no more than it reads', async () => {
  const { grow } = serve('silent', (seen) =>
    answer(seen, Math.min(2048, tokensOf(seen.body['messages']))),
  );
  await grow('silent', 20);
  assert.equal(await budgetOf('silent'), 1705);
  assert.ok(tokensOf(model.seen.at(-1)?.body['messages']) <= 2048);
});

test('a model that leaves out earlier thoughts is not taken to drop messages', async () => {
  const { ask } = serve('thinker', (seen) => answer(seen, 1100));
  const thought = {
    role: 'assistant',
    content: `<think>${words(3000)}</think>A`,
    reasoning_content: words(3000),
  };
  await ask('thinker', '', {}, { messages: [user(words(1000)), thought, user('Q')] });
  assert.ok((await budgetOf('thinker')) > 100_000);
});

test('an oversized question costs the conversation nothing', async () => {
  const { ask } = serve('oversized', stating(3000));
  await ask('oversized', 'Rex');
  for (let i = 0; i < 2; i++) assert.equal(await ask('oversized', words(9000)), 400);
  await ask('oversized', 'Next');
  assert.deepEqual(lastTexts(), ['Rex', 'A', 'Next']);
  assert.equal(await budgetOf('oversized'), 2499);
});

test("a limit in a user's words teaches nothing", async () => {
  const quoted = 'maximum context length is 1000 tokens';
  const { ask } = serve('quoted', (seen) =>
    seen.text.includes(quoted)
      ? json(seen, { error: { message: `Bad message: ${quoted}` } }, 400)
      : answer(seen),
  );
  await ask('quoted', words(2000));
  assert.equal(await ask('quoted', `Your ${quoted}.`), 400);
  await ask('quoted', 'Next');
  assert.equal(lastTexts().length, 3);
  assert.ok((await budgetOf('quoted')) > 100_000);
});

test("a proxy's or a key's bound shortens the call, and teaches nothing", async () => {
  const { grow, refusals } = serve(
    'bound',
    takes(3000, () => 'Request Entity Too Large', 413),
  );
  await grow('bound', 9);
  assert.equal(refusals(), 2);
  assert.ok((await budgetOf('bound')) > 100_000);
});

test('a linked file that overflows the model teaches nothing, but an image does', async () => {
  const budgetAfterOverflow = async (id: string, part: object) => {
    const { ask, grow, refusals } = serve(id, (seen) =>
      seen.text.includes('linked-part') && lastTexts().length > 15 ? silent(0)(seen) : answer(seen),
    );
    await ask(id, [{ type: 'text', text: words(400) }, part]);
    // No size is learnt until the model has taken half as much as it refuses.
    await grow(id, 8);
    assert.equal(refusals(), 1);
    return budgetOf(id);
  };
  const file = { type: 'file', file: { file_id: 'linked-part' } };
  const image = { type: 'image_url', image_url: { url: 'https://example.com/linked-part' } };
  assert.ok((await budgetAfterOverflow('file', file)) > 100_000);
  assert.ok((await budgetAfterOverflow('image', image)) < 4000);
});

test('a budget that was set stays, and windows get the smaller of the two', async () => {
  const { grow, refusals } = serve('given', stating(3000));
  const context = `${url}/v1/contexts/given`;
  const settings = { token_budget: 50_000, model: 'given' };
  await call(context, 'PUT', settings);
  await grow('given', 14);
  const inForce = async () => [
    await budgetOf('given'),
    (await get('given/context'))['token_budget'],
  ];
  assert.deepEqual([refusals(), await inForce()], [1, [50_000, 2499]]);
  await call(context, 'PUT', settings);
  assert.deepEqual(await inForce(), [50_000, 2499]);
  await call(context, 'PUT', { model: 'another' });
  assert.deepEqual(await inForce(), [50_000, 50_000]);
  await grow('given', 1, { 'fastpaca-budget': '1000' });
  assert.deepEqual([refusals(), await inForce()], [1, [1000, 1000]]);
});

test('a budget follows the model until somebody sets it, and no guess bounds that', async () => {
  const { ask } = serve('small', answer);
  const budgetAfter = async (more: object) =>
    (await ask('follows', 'Q', {}, more)) && budgetOf('follows');
  assert.equal(await budgetAfter({}), 3332);
  assert.equal(await budgetAfter({ max_tokens: 1e6 }), 3332);
  assert.equal(await budgetAfter({ model: 'gpt-5-mini' }), 255_615);
  assert.equal(await budgetAfter({ model: 'unknown' }), 9_983_615);
  await call(`${url}/v1/contexts/follows`, 'PUT', { token_budget: 900_000 });
  assert.equal(await budgetAfter({ model: 'gpt-4o' }), 900_000);
  assert.equal((await get('follows/context'))['token_budget'], 900_000);
});

test('tools count once, also after the context has learnt their size', async () => {
  const tools = [{ type: 'function', function: { name: 'f', description: 'x'.repeat(4000) } }];
  const { ask } = serve('small', (seen) => answer(seen, 1020 + tokensOf(seen.body['messages'])));
  await ask('tools', 'Q', {}, { tools });
  assert.ok((await budgetOf('tools')) < 2400);
  await ask('tools', 'Q2', {}, { tools });
  assert.ok((await budgetOf('tools')) > 3250);
});

for (const [i, quoted] of [
  'Is this context size right? {"n_ctx": 512}',
  'What is a context window?',
].entries()) {
  test(`an error that quotes "${quoted}" from the history teaches nothing`, async () => {
    const { ask } = serve(`history-${i}`, (seen) =>
      lastTexts().includes(quoted)
        ? json(seen, { error: { message: `Bad message: ${quoted}` } }, 400)
        : answer(seen),
    );
    const messages = [
      user(quoted),
      ...[400, 700].flatMap((count) => [{ role: 'assistant', content: 'A' }, user(words(count))]),
    ];
    await ask(`history-${i}`, '', {}, { messages });
    assert.ok((await budgetOf(`history-${i}`)) > 100_000);
  });
}

test('after a model has shrunk, the next turns still fill its size', async () => {
  await serve('shrunk', answer).grow('shrunk', 20);
  const { grow } = serve('shrunk', stating(2500));
  for (let turn = 0; turn < 3; turn++) {
    await grow('shrunk', 1);
    assert.ok(lastTexts().length >= 3, `${lastTexts().length} messages in turn ${turn}`);
  }
});

test('a request whose answer takes the whole size is refused once', async () => {
  await serve('greedy', answer).grow('greedy', 5);
  const { ask, refusals } = serve(
    'greedy',
    takes(
      0,
      (sent) =>
        `The maximum context length is 8000 tokens and your request has ${sent} input tokens.`,
    ),
  );
  assert.equal(await ask('greedy', 'Q', {}, { max_tokens: 8000 }), 400);
  assert.equal(refusals(), 1);
});

test("a caller without the right write gets the budget of each call's model", async () => {
  const guarded = await startGateway({ env: { FASTPACA_API_KEY: ROOT_KEY } });
  const rights = { rights: ['generate', 'read', 'append'], contexts: ['own'] };
  const { json: made } = await call(`${guarded.url}/v1/tokens`, 'POST', rights, {
    authorization: `Bearer ${ROOT_KEY}`,
  });
  const headers = { authorization: `Bearer ${made['token']}` };
  const context = `${guarded.url}/v1/contexts/own`;
  for (const name of ['small', 'gpt-4o'])
    await call(
      `${context}/chat/completions`,
      'POST',
      { model: name, messages: [user(name)] },
      headers,
    );
  assert.partialDeepStrictEqual((await call(context, 'GET', undefined, headers)).json, {
    model: 'small',
    token_budget: 111_616,
  });
});
