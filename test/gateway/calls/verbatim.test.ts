/** The model gets each message as it was spelt, from the request or from the log. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { json, respond, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startGateway, textsOf, user } from './setup.ts';

const { model, url, get } = await startGateway();
const FILE = Buffer.alloc(60_000, 0).toString('base64');
const VIDEO = { type: 'video_url', video_url: { url: `data:video/mp4;base64,${FILE}` } };
const MARK = { cache_control: { type: 'ephemeral' } };
const SMALL = { 'fastpaca-budget': '1000', 'fastpaca-history': 'whole' };
const text = (words: string, more = {}) => ({ type: 'text', text: words, ...more });
const long = (start: string) => `${start} ${'word '.repeat(200)}`;
const toolCall = (id: string) => ({
  id,
  type: 'function',
  function: { name: 'find.it', arguments: ' { "a" : 1.0 } ' },
});
const said = (id: string) => ({
  id,
  type: 'message',
  role: 'assistant',
  status: 'completed',
  phase: 'final_answer',
  content: [{ type: 'output_text', text: id, annotations: [], logprobs: [] }],
});

/** Resolves to the messages that the model got. */
async function chat(
  id: string,
  messages: object[],
  { answer = {}, name = 'gpt-4o', headers = {} } = {},
) {
  const message = { role: 'assistant', content: 'A', ...answer };
  model.next.push((seen) => json(seen, { choices: [{ message, finish_reason: 'stop' }] }));
  return send(`${id}/chat/completions`, { model: name, messages }, headers);
}

async function ask(id: string, input: object[], output: object[], headers = {}) {
  model.next.push((seen) => respond(seen, output));
  return send(`${id}/responses`, { model: 'gpt-4o', input }, headers);
}

async function send(path: string, body: object, headers: Record<string, string>) {
  const answer = await call(`${url}/v1/contexts/${path}`, 'POST', body, headers);
  assert.equal(answer.status, 200, answer.text);
  const got = (model.seen.at(-1) as Seen).body;
  return (got['messages'] ?? got['input']) as object[];
}

test('messages of Chat Completions return from the log with all their parts and fields', async () => {
  const first = [
    { role: 'developer', content: [text('S', MARK)], own: 1 },
    { role: 'system', content: [text('T'), { type: 'image_url', image_url: { url: 'a:b' } }] },
    { role: 'user', content: [text('$0')], name: 'Ada', own: { a: ['$', '$1.text', null] } },
    { role: 'user', content: '' },
    { role: 'user', content: [VIDEO, text(' '), { text: 'no type' }] },
  ];
  const calls = [toolCall('functions.find:0'), toolCall('x'.repeat(80))];
  const answer = { content: null, reasoning_content: 'R', tool_calls: calls, own: 2 };
  await chat('all', first, { answer });
  const results = [
    { role: 'tool', tool_call_id: calls[1]?.id, content: [text('1', MARK)] },
    { role: 'tool', tool_call_id: calls[0]?.id, content: '' },
  ];
  const expected = [...first, { role: 'assistant', ...answer }, ...results];
  assert.deepEqual(await chat('all', results), expected);
  assert.doesNotMatch(JSON.stringify(await get('all/context?for=openai')), /developer|"own"/);
  assert.deepEqual((await chat('all', [user('Q')])).slice(0, -2), expected);
});

test('an answer returns without its empty fields, and not at all if it has only reasoning', async () => {
  const empty = { refusal: null, annotations: [], tool_calls: [], function_call: { name: '' } };
  await chat('empty', [user('1')], { answer: empty });
  await chat('empty', [user('2')], { answer: { content: null, reasoning: 'Hm' } });
  const answer = { role: 'assistant', content: 'A' };
  assert.deepEqual(await chat('empty', [user('3')]), [user('1'), answer, user('2'), user('3')]);
});

test('a legacy function call and its result return as they came', async () => {
  const answer = { content: null, function_call: { name: 'find', arguments: '{ }' } };
  const result = { role: 'function', name: 'find', content: 'R' };
  const history = [user('1'), { role: 'assistant', ...answer }, result];
  await chat('legacy', [user('1')], { answer });
  assert.deepEqual(await chat('legacy', [result]), history);
  await chat('legacy', [...history, { role: 'assistant', content: 'A' }, user('2')]);
  assert.equal((await get('legacy'))['last_seq'], 6);
});

test('a call without a result gets one, and a result without a call becomes text', async () => {
  const answer = { content: null, tool_calls: [toolCall('a.b')] };
  await chat('half', [user('1')], { answer });
  const got = await chat('half', [{ role: 'tool', tool_call_id: 'other', content: 'R' }]);
  const made = {
    role: 'tool',
    tool_call_id: 'a.b',
    content: 'No result was recorded for this call.',
  };
  assert.deepEqual(got.slice(1, 3), [{ role: 'assistant', ...answer }, made]);
  assert.match(JSON.stringify(got[3]), /"user".*without its call/);
});

test('a dialect changes only what its template needs', async () => {
  const name = 'Qwen/Qwen3-VL-8B';
  const question = { role: 'user', content: [VIDEO, text('1', MARK)], own: 1 };
  const answer = { role: 'assistant', content: '', reasoning: 'R', tool_calls: [toolCall('a.b')] };
  const result = { role: 'tool', tool_call_id: 'a.b', content: [text('R')] };
  await chat('qwen', [question], { name, answer });
  assert.deepEqual(await chat('qwen', [result], { name }), [question, answer, result]);
  const merged = await chat('qwen', [user('2'), question], { name });
  assert.deepEqual(merged.at(-1), { role: 'user', content: [text('2'), VIDEO, text('1')], own: 1 });
});

test('a window has the messages of its request as the request spells them', async () => {
  const history: object[] = [];
  for (let i = 0; i < 8; i++) {
    const question = { role: 'user', content: [text(long(`${i}`), MARK)] };
    const prompt = { role: 'system', content: 'S', turn: i };
    const sent = [prompt, ...history, question];
    const got = await chat('moved', sent, { headers: SMALL, answer: { content: `A${i}`, own: 1 } });
    // The oldest task may be pinned, so a gap may follow it.
    assert.deepEqual([got[0], got.at(-1)], [prompt, question]);
    assert.deepEqual(got.slice(2), sent.slice(sent.length + 2 - got.length));
    assert.ok(got.length < 10);
    history.push(user(long(`${i}`)), { role: 'assistant', content: [text(`A${i}`)] });
  }
});

test('the cache marks of the log give way, so that a request has at most four', async () => {
  const marked = (words: string, role = 'user') => ({ role, content: [text(words, MARK)] });
  await chat('marks', [marked('S', 'system'), marked('1')]);
  for (const words of ['2', '3', '4']) await chat('marks', [marked(words)]);
  const got = await chat('marks', [marked('5')]);
  const kept = got.filter((message) => JSON.stringify(message).includes('cache_control'));
  assert.deepEqual(textsOf(kept), ['S', '3', '4', '5']);
});

test('an edit of a stored message reaches the model', async () => {
  await chat('edit', [{ role: 'user', content: [text('secret'), text('secret')], own: 1 }]);
  const [{ metadata }] = (await get('edit/messages'))['messages'] as [{ metadata: object }];
  assert.doesNotMatch(JSON.stringify(metadata), /secret/);
  for (const parts of [
    [text('a'), text('b')],
    [text('a'), text('b'), text('c')],
  ]) {
    const message = { role: 'user', parts, metadata };
    await call(`${url}/v1/contexts/edit/messages/1`, 'PUT', { message });
    assert.partialDeepStrictEqual((await chat('edit', [user('Q')]))[0], { content: parts });
  }
});

test('a masked result stays masked, also if the request has it whole', async () => {
  const policy = { strategy: 'last_n', config: { limit: 100, max_result_tokens: 100 } };
  await call(`${url}/v1/contexts/short`, 'PUT', { token_budget: 100_000, policy });
  const answer = { role: 'assistant', content: null, tool_calls: [toolCall('c')] };
  const result = { role: 'tool', tool_call_id: 'c', content: long(long('R')), own: 1 };
  const got = await chat('short', [user('1'), answer, result]);
  assert.partialDeepStrictEqual(got, [user('1'), answer, { tool_call_id: 'c', own: 1 }]);
  assert.ok(JSON.stringify(got[2]).length < result.content.length / 2);
});

test('items of the Responses API return from the log as they came', async () => {
  const input = [
    { role: 'developer', content: 'S' },
    { type: 'message', role: 'system', content: [{ type: 'input_text', text: 'T', ...MARK }] },
    { role: 'user', content: [{ type: 'input_video', video_url: VIDEO.video_url.url }], own: 1 },
    user('1'),
  ];
  const output = [
    { id: 'rs_1', type: 'reasoning', summary: [], encrypted_content: 'E', status: 'completed' },
    { id: 'fc_0', type: 'web_search_call', call_id: '', name: 'web_search', arguments: '{}' },
    { id: 'x_1', type: 'x_search_call', call_id: 'x', status: 'completed' },
    { id: 'n_1', type: 'openrouter:news', items: [1] },
    said('odd-id'),
    { id: 'own', type: 'function_call', call_id: 'a.b', name: 'find.it', arguments: ' {} ' },
  ];
  const result = { type: 'function_call_output', call_id: 'a.b', output: [{ type: 'own' }] };
  await ask('items', input, output);
  assert.deepEqual(await ask('items', [result], [said('msg_2')]), [...input, ...output, result]);
});

test('reasoning that the upstream cannot have is left out, with the ids that need it', async () => {
  await ask('bare', [user('1')], [{ id: 'rs_1', type: 'reasoning', summary: [] }, said('msg_1')]);
  assert.doesNotMatch(JSON.stringify(await ask('bare', [user('2')], [])), /rs_1|"id"/);
  const thought = { id: 'rs_1', type: 'reasoning', summary: [], encrypted_content: 'E' };
  for (const seq of [2, 3]) {
    await ask(`removed${seq}`, [user('1')], [thought, said('msg_1')]);
    await call(`${url}/v1/contexts/removed${seq}/messages/${seq}`, 'DELETE');
    assert.doesNotMatch(JSON.stringify(await ask(`removed${seq}`, [user('2')], [])), /"id"/);
  }
});

test('a compaction_trigger holds for its own request', async () => {
  const trigger = { type: 'compaction_trigger' };
  await ask('trigger', [user('1')], [said('msg_1')]);
  assert.deepEqual(await ask('trigger', [trigger], [said('msg_2')]), [
    user('1'),
    said('msg_1'),
    trigger,
  ]);
  assert.doesNotMatch(JSON.stringify(await ask('trigger', [user('2')], [])), /trigger/);
});

test('an item that is named by its id is filled in, and stored once', async () => {
  const thought = { id: 'rs_1', type: 'reasoning', summary: [], encrypted_content: 'E' };
  const image = { id: 'ig_1', type: 'image_generation_call', status: 'completed', result: FILE };
  await ask('named', [user('1')], [thought, image]);
  const named = [
    { id: 'rs_1', type: 'reasoning', summary: [] },
    { id: 'ig_1', type: 'image_generation_call' },
  ];
  const got = await ask('named', [user('1'), ...named, user('2')], [said('msg_1')]);
  assert.deepEqual(got, [user('1'), thought, image, user('2')]);
  assert.equal((await get('named'))['last_seq'], 5);
  const unknown = [user('1'), { id: 'ig_2', type: 'image_generation_call' }];
  assert.deepEqual(await ask('unknown', unknown, []), unknown);
});

test('new messages may have words that the program has written for the assistant', async () => {
  const expected: object[] = [];
  for (const id of ['a', 'b']) {
    const answer = { role: 'assistant', content: null, tool_calls: [toolCall(id)] };
    await chat('own', [user(id)], { answer });
    const added = [
      { role: 'tool', tool_call_id: id, content: 'R' },
      { role: 'assistant', content: 'OK' },
      user('Go on'),
    ];
    expected.push(user(id), answer, ...added);
    assert.deepEqual(await chat('own', added), expected);
    expected.push({ role: 'assistant', content: 'A' });
  }
  const begun = [user('c'), { role: 'assistant', content: '{"c":', partial: true }];
  assert.deepEqual(await chat('own', begun), [...expected, ...begun]);
});

test('reasoning stays with a call that the program has renamed', async () => {
  const thought = { id: 'rs_1', type: 'reasoning', summary: [], encrypted_content: 'E' };
  const called = { id: 'fc_1', type: 'function_call', call_id: 'a', name: 'f', arguments: '{}' };
  const result = { type: 'function_call_output', call_id: 'b', output: 'R' };
  await ask('renamed', [user('1')], [thought, called]);
  const history = [user('1'), thought, { ...called, call_id: 'b' }, result];
  await ask('renamed', history, []);
  assert.deepEqual(await ask('renamed', [user('2')], []), [...history, user('2')]);
});

test('the cut windows of a tool loop have whole steps, as they were spelt', async () => {
  const headers = { 'fastpaca-budget': '1500' };
  const question = { role: 'user', content: [{ type: 'input_text', text: 'Q' }], own: 1 };
  const steps: object[] = [];
  let input: object[] = [question];
  for (let i = 0; i < 12; i++) {
    const thoughts = [
      { id: `rs_${i}`, type: 'reasoning', summary: [], encrypted_content: `E${i}` },
    ];
    const called = {
      id: `fc_${i}`,
      type: 'function_call',
      call_id: `c.${i}`,
      name: 'f',
      arguments: '',
    };
    const output = [...(i % 3 === 0 ? [] : thoughts), called];
    const [first, ...rest] = await ask('loop', input, output, headers);
    assert.deepEqual([first, rest], [question, steps.slice(steps.length - rest.length)]);
    assert.ok(rest.length < 20 && !JSON.stringify(rest[0] ?? '').includes('_output'));
    input = [{ type: 'function_call_output', call_id: `c.${i}`, output: long(`${i}`), own: 1 }];
    steps.push(...output, ...input);
  }
});

test('a history with a large file in an unknown part is stored once', async () => {
  const video = { type: 'input_video', video_url: VIDEO.video_url.url };
  const question = { role: 'user', content: [video] };
  await ask('video', [question], [said('msg_1')]);
  await ask('video', [question, said('msg_1'), user('2')], [said('msg_2')]);
  assert.equal((await get('video'))['last_seq'], 4);
});
