/** The record of a call through the gateway. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { formerKey, RecordedRequests, requestKeysOf, Source } from '../../src/contexts/index.ts';
import { Recorder } from '../../src/gateway/end/recorder.ts';
import { assistant, startApps, system } from '../gateway/apps/setup.ts';
import { user } from '../gateway/calls/setup.ts';
import { json, say } from '../support/model/index.ts';
import { call } from '../support/processes.ts';

const { model, url, node, last, get } = await startApps();
const words = (length: number) => randomBytes(length).toString('base64url').replaceAll('_', ' ');
const toolsOf = (count: number) =>
  Array.from({ length: count }, (_, i) => ({
    type: 'function',
    function: { name: `tool_${i}`, description: words(600) },
  }));

let answers = 0;

/** Makes a call, and returns its answer with the path of its record. */
async function ask(path: string, body: object, headers = {}, text = words(150)) {
  const id = `chatcmpl-${++answers}`;
  const message = assistant(text);
  const usage = { prompt_tokens: 20, completion_tokens: 5 };
  if (path.endsWith('completions') && !('stream' in body))
    model.next.push((seen) =>
      json(seen, { id, choices: [{ message, finish_reason: 'stop' }], usage }),
    );
  else model.next.push((seen) => say(seen, text));
  const answer = await call(`${url}/v1/${path}`, 'POST', { model: 'gpt-4o', ...body }, headers);
  assert.equal(answer.status, 200, answer.text);
  const context = answer.headers.get('fastpaca-context') ?? '';
  const answerId = /"id":"(.+?)"/.exec(answer.text)?.[1];
  return {
    context,
    id: answerId,
    message,
    sent: last().body,
    record: `${context}/calls/${answerId}`,
  };
}

type Asked = Awaited<ReturnType<typeof ask>>;

async function assertRecorded(calls: readonly Asked[]): Promise<void> {
  for (const { record, sent } of calls) assert.deepEqual((await get(record))['request'], sent);
}

/** The sizes of the rows of a context's requests, from the first key on. */
function rowBytes(context: string): number[] {
  const rows = node.machine.rowsOf(context);
  const { end } = requestKeysOf(rows.header(context) ?? assert.fail());
  return Array.from(
    { length: end - 1 },
    (_, i) => rows.get('request', context, i + 1)?.length ?? 0,
  );
}

/** A program that keeps its history, and builds each request of it. */
async function chat(
  app: string,
  turns: number,
  bodyOf: (history: object[], turn: number) => object,
) {
  const [history, calls] = [[] as object[], [] as Asked[]];
  for (let turn = 0; turn < turns; turn++) {
    history.push(user(words(200)));
    const asked = await ask(`apps/${app}/chat/completions`, bodyOf(history, turn));
    history.push(asked.message);
    calls.push(asked);
  }
  assert.equal(new Set(calls.map(({ context }) => context)).size, 1);
  return { calls, context: calls[0]?.context ?? '' };
}

test('a plain turn stores none of its words again', async () => {
  const rules = system(words(3000));
  const { calls, context } = await chat('plain', 5, (history) => ({
    messages: [rules, ...history],
  }));
  await assertRecorded(calls);
  assert.ok(Math.max(...rowBytes(context)) < 100, String(rowBytes(context)));
});

test('a changing date, a memory and tools that take turns are stored once', async () => {
  const [rules, memory, tools] = [words(11_000), words(2000), [toolsOf(30), toolsOf(20)]];
  const { calls, context } = await chat('dated', 8, (history, turn) => ({
    messages: [
      system(`${rules.slice(0, 900)} Today is day ${turn}. ${rules.slice(900)}`),
      ...(turn === 0 ? [] : [system(`${memory} ${turn}`)]),
      ...history,
    ],
    tools: tools[turn % 2],
  }));
  await assertRecorded(calls);
  assert.ok(Math.max(...rowBytes(context).slice(2)) < 500, String(rowBytes(context)));
});

test('the log keeps a prompt whose date changes as a difference too', async () => {
  const rules = `${words(3000)} größe`;
  const prompts = [1, 2, 30, 4, 4, 5].map((day) => `Für ${'é'.repeat(day)}ß, Tag ${day}. ${rules}`);
  const { context } = await chat('former', prompts.length, (history, turn) => ({
    messages: [system(prompts[turn] ?? ''), ...history],
  }));
  const { messages } = await get(`${context}/messages?include=all&to_seq=1`);
  const texts = (messages as { parts: { text: string }[] }[]).map(({ parts }) => parts[0]?.text);
  assert.deepEqual(texts, [...new Set(prompts)]);
  const rows = node.machine.rowsOf(context);
  const sizes = [1, 2, 3].map(
    (number) => rows.get('former', context, formerKey(1, number))?.length,
  );
  assert.ok(
    sizes.every((size = Infinity) => size < 200),
    String(sizes),
  );
});

test('a file, a moving cache mark and a cut add no copy of the history', async () => {
  const png = Buffer.concat([Buffer.from('89504e470d0a1a0a', 'hex'), randomBytes(500_000)]);
  const source = { type: 'base64', media_type: 'image/png', data: png.toString('base64') };
  const [history, calls] = [[] as { role: string; content: object[] }[], [] as Asked[]];
  for (let turn = 0; turn < 8; turn++) {
    const text = { type: 'text', text: words(600) };
    const files = turn === 1 ? [{ type: 'image', source }] : [];
    const marked = {
      role: 'user',
      content: [...files, { ...text, cache_control: { type: 'ephemeral' } }],
    };
    const body = { max_tokens: 10, system: 'Be brief.', messages: [...history, marked] };
    const asked = await ask('apps/marks/messages', body, { 'fastpaca-budget': '3000' });
    const said = [{ type: 'text', text: asked.message.content }];
    history.push({ role: 'user', content: [...files, text] }, { role: 'assistant', content: said });
    calls.push(asked);
  }
  assert.ok((last().body['messages'] as unknown[]).length < 15);
  const context = calls[0]?.context ?? '';
  const listed = (await get(`${context}/calls`))['calls'] as { id: string }[];
  await assertRecorded(
    calls.map((each, i) => ({ ...each, record: `${context}/calls/${listed[i]?.id}` })),
  );
  assert.ok(Math.max(...rowBytes(context)) < 300, String(rowBytes(context)));
});

test('where the store keeps the history, a record has the window, also after an edit', async () => {
  const calls = [];
  for (const input of ['Hello', [user(words(100))], words(100)])
    calls.push(await ask('contexts/kept/responses', { input, instructions: 'Be brief.' }));
  const edit = { message: { role: 'user', parts: [{ type: 'text', text: words(100) }] } };
  assert.equal((await call(`${url}/v1/contexts/kept/messages/3`, 'PUT', edit)).status, 200);
  await call(`${url}/v1/contexts/kept/rewind`, 'POST', { to_seq: 2 });
  await assertRecorded(calls);
  assert.partialDeepStrictEqual(await get(calls[1]?.record ?? ''), {
    api: 'responses',
    answer_seqs: [4],
  });
});

test('the digest of a prompt follows its words and tools, in any conversation', async () => {
  const tools = toolsOf(2);
  const promptOf = async (rules: unknown, more = {}) => {
    const messages = [{ role: 'system', content: rules }, user(words(30))];
    return (
      await get((await ask('apps/digest/chat/completions', { messages, tools, ...more })).record)
    )['prompt'];
  };
  const first = await promptOf('Be brief.');
  assert.match(String(first), /^[0-9a-f]{16}$/);
  assert.equal(await promptOf([{ type: 'text', text: 'Be brief.' }], { temperature: 1 }), first);
  assert.notEqual(await promptOf('Be long.'), first);
  assert.notEqual(await promptOf('Be brief.', { tools: tools.slice(1) }), first);
});

test("labels come from the header and the metadata, and the answer's id names its message", async () => {
  const metadata = { arm: 'a', team: 'red', user_id: 'ada', long: 'x'.repeat(600) };
  const body = { messages: [user('Q')], metadata };
  const asked = await ask('apps/labels/chat/completions', body, {
    'fastpaca-labels': 'prompt=v2, arm = b',
  });
  assert.deepEqual((await get(asked.record))['labels'], { prompt: 'v2', arm: 'b', team: 'red' });
  const path = `${url}/v1/contexts/${asked.context}/messages/by-id`;
  const vote = await call(`${path}/${asked.id}/metadata`, 'PATCH', { metadata: { vote: 'up' } });
  assert.equal(vote.json['seq'], 2);
  assert.partialDeepStrictEqual((await call(`${path}/${asked.id}`)).json, {
    metadata: { vote: 'up' },
  });
  assert.equal((await call(`${path}/other`)).json['error'], 'message_not_found');
  for (const header of ['v2', 'a=1, a=2', `a=${'x'.repeat(513)}`]) {
    const refused = await call(`${url}/v1/apps/labels/chat/completions`, 'POST', body, {
      'fastpaca-labels': header,
    });
    assert.deepEqual([refused.status, refused.text.includes('Fastpaca-Labels')], [400, true]);
  }
});

test('a credential in the metadata is in no label', async () => {
  const metadata = { arm: 'a', user_api_key: 's3cr3t' };
  const { record } = await ask('contexts/keyed/chat/completions', {
    messages: [user('Q')],
    metadata,
  });
  assert.deepEqual((await get(record))['labels'], { arm: 'a', user_api_key: '[redacted]' });
});

test('if a server repeats an id, it names the newest answer', async () => {
  for (const question of ['First', 'Second']) {
    model.next.push((seen) => say(seen, `To ${question}`, { id: 'same' }));
    const body = { model: 'gpt-4o', messages: [user(question)] };
    await call(`${url}/v1/contexts/same/chat/completions`, 'POST', body);
  }
  assert.deepEqual((await get('same/calls/chatcmpl-same'))['answer_seqs'], [4]);
  assert.equal((await get('same/messages/by-id/chatcmpl-same'))['seq'], 4);
});

test("an answer's id names a call that was stored without a record, as by 0.5.0", async (t) => {
  const recording = t.mock.method(Recorder.prototype, 'recordOf', async () => undefined);
  const old = await ask('contexts/old/chat/completions', { messages: [user('First')] });
  await ask('contexts/old/chat/completions', { messages: [user('Second')] });
  recording.mock.restore();
  const expected = { request_missing: 'not_recorded', api: null, answer_seqs: [2] };
  assert.partialDeepStrictEqual(await get(old.record), expected);
  assert.equal((await get(`old/messages/by-id/${old.id}`))['seq'], 2);
});

test('a request with over 1 MiB that the store lacks keeps only its labels', async () => {
  const path = 'contexts/large/chat/completions';
  const body = { messages: [user('Q')], metadata: { arm: 'a' } };
  const large = await ask(path, { ...body, tools: toolsOf(1400) });
  const expected = { request_missing: 'not_recorded', labels: { arm: 'a' } };
  assert.partialDeepStrictEqual(await get(large.record), expected);
  await assertRecorded([await ask(path, { messages: [user('Next')], tools: toolsOf(1200) })]);
});

test('a first request is recorded with a large prompt outside its messages', async () => {
  const prompt = 'Be exact about the delivery. '.repeat(40_000);
  const messages = [user('Q')];
  await assertRecorded([
    await ask('contexts/system/v1/messages', { system: prompt, messages, max_tokens: 10 }),
    await ask('apps/large/v1/messages', { system: prompt, messages, max_tokens: 10 }),
  ]);
});

test('a text that many calls have copied from is read once', async (t) => {
  await ask('contexts/copied/chat/completions', { messages: [user('Q')], tools: toolsOf(1) });
  const requests = new RecordedRequests(node.machine.rowsOf('copied'), 'copied');
  const reads = t.mock.method(requests, 'row');
  const copies = [{ source: Source.textOf(1), offset: 0, length: 1 }];
  for (const version of [1, 2, 3]) assert.ok(requests.json({ key: version + 1, version, copies }));
  assert.equal(reads.mock.callCount(), 1);
});

test('a stream names its conversation, and a side request has no request', async () => {
  const streamed = await ask('apps/stream/chat/completions', {
    messages: [user('Q')],
    stream: true,
  });
  await assertRecorded([streamed]);
  const path = `contexts/${streamed.context}/chat/completions`;
  const aside = await ask(path, { messages: [user('Title?')] }, { 'fastpaca-task': 'title' });
  assert.partialDeepStrictEqual(await get(aside.record), {
    request_missing: 'not_recorded',
    api: 'chat',
  });
});

test('any erasure takes the earlier requests and their labels, and later calls have theirs', async () => {
  const body = (question: string) => ({
    messages: [user(question)],
    metadata: { topic: question },
  });
  const before = await ask('contexts/erased/chat/completions', body('First'));
  await ask('contexts/erased/chat/completions', body('Second'));
  await call(`${url}/v1/contexts/erased/messages/4?erase=true`, 'DELETE');
  const { request, request_missing: missing, labels } = await get(before.record);
  assert.deepEqual([request, missing, labels], [undefined, 'erased', {}]);
  await assertRecorded([await ask('contexts/erased/chat/completions', body('Third'))]);
});

test('listed calls are imported with their requests, once', async () => {
  const tools = toolsOf(3);
  const { calls, context } = await chat('moved', 4, (history, turn) => ({
    messages: [system(`Rules ${turn}`), ...history],
    tools,
    metadata: turn === 2 ? { arm: 'b' } : undefined,
  }));
  const { messages } = (await get(`${context}/messages`)) as {
    messages: Record<string, unknown>[];
  };
  const copies = messages.map(({ role, parts }) => ({ role, parts }));
  await call(`${url}/v1/contexts/copy/messages`, 'POST', { messages: copies, create: {} });
  const listed = (await get(`${context}/calls`))['calls'] as Record<string, unknown>[];
  const all = listed.map(({ saved, answer_seqs, difference }) => ({
    saved,
    answer_seqs,
    difference,
  }));
  const add = (some: object[]) => call(`${url}/v1/contexts/copy/calls`, 'POST', { calls: some });
  assert.equal((await add(all.slice(1))).json['error'], 'conflict');
  assert.deepEqual((await add(all.slice(0, 2))).json, { added: 2 });
  assert.deepEqual((await add(all)).json, { added: 2 });
  for (const { record } of calls) {
    const { version: _, cause: _c, extra_tokens: _e, ...original } = await get(record);
    assert.partialDeepStrictEqual(await get(record.replace(context, 'copy')), original);
  }
  assert.ok(Math.max(...rowBytes('copy').slice(1)) < 150, String(rowBytes('copy')));
});
