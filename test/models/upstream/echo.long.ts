/** The upstream `echo`, called by the packages of OpenAI and Anthropic and the AI SDK through a real node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createAnthropic } from '@ai-sdk/anthropic';
import { createOpenAI } from '@ai-sdk/openai';
import Anthropic from '@anthropic-ai/sdk';
import { generateText, streamText } from 'ai';
import OpenAI from 'openai';
import { serve } from '../../support/http-server.ts';
import { call, startCluster, until } from '../../support/processes.ts';
import { user } from '../../gateway/calls/setup.ts';

const model = 'gpt-5-mini';
const [FACT, QUESTION] = ['My dog is called Rex.', 'What is my dog called?'];
const SECOND_ANSWER = `This is echo, not a model. It was sent 3 messages.
First (user): "${FACT}"
Last (user): "${QUESTION}"`;

// A proxy could not reach the stand-in. This one refuses every call.
const proxy = await serve(null, (_request, out) => out.writeHead(403).end());
const cluster = await startCluster(1, {
  FASTPACA_UPSTREAM_URL: 'echo',
  NODE_USE_ENV_PROXY: '1',
  HTTP_PROXY: proxy,
});
const root = `${cluster.node(0).url}/v1`;
const clientAt = (baseURL: string, options = {}) =>
  new OpenAI({ baseURL, apiKey: 'none', maxRetries: 0, ...options });
const sdkAt = (baseURL: string) => createOpenAI({ baseURL, apiKey: 'none' });
const claudeAt = (baseURL: string) =>
  new Anthropic({ baseURL, apiKey: 'none', authToken: null }).messages;
/** Its calls are only passed on. */
const plain = clientAt(root);

async function chat(client: OpenAI, messages: OpenAI.ChatCompletionMessageParam[]) {
  const { choices } = await client.chat.completions.create({ model, messages });
  return choices[0]?.message.content ?? '';
}

const WAYS: Record<string, (url: string, text: string) => PromiseLike<string | null>> = {
  'Chat Completions': (url, text) => chat(clientAt(url), [user(text)]),
  'streamed Chat Completions': (url, text) =>
    clientAt(url)
      .chat.completions.stream({ model, messages: [user(text)] })
      .finalContent(),
  Responses: async (url, input) =>
    (await clientAt(url).responses.create({ model, input })).output_text,
  async 'streamed Responses'(url, input) {
    const stream = clientAt(url).responses.stream({ model, input });
    let text = '';
    stream.on('response.output_text.delta', ({ delta }) => (text += delta));
    assert.equal((await stream.finalResponse()).status, 'completed');
    return text;
  },
  async Messages(url, text) {
    const [block] = (await claudeAt(url).create({ model, max_tokens: 100, messages: [user(text)] }))
      .content;
    return block?.type === 'text' ? block.text : null;
  },
  'streamed Messages': (url, text) =>
    claudeAt(url)
      .stream({ model, max_tokens: 100, messages: [user(text)] })
      .finalText(),
  "the AI SDK's streamed messages": (url, prompt) =>
    streamText({ model: createAnthropic({ baseURL: `${url}/v1`, apiKey: 'none' })(model), prompt })
      .text,
  "the AI SDK's chat": async (url, prompt) =>
    (await generateText({ model: sdkAt(url).chat(model), prompt })).text,
  "the AI SDK's streamed chat": (url, prompt) =>
    streamText({ model: sdkAt(url).chat(model), prompt }).text,
  "the AI SDK's responses": async (url, prompt) =>
    (await generateText({ model: sdkAt(url).responses(model), prompt })).text,
  "the AI SDK's streamed responses": (url, prompt) =>
    streamText({ model: sdkAt(url).responses(model), prompt }).text,
};

for (const [index, [name, ask]] of Object.entries(WAYS).entries()) {
  test(`with ${name}, the second answer shows the first question, and costs nothing`, async () => {
    const url = `${root}/contexts/way-${index}`;
    await ask(url, FACT);
    assert.equal(await ask(url, QUESTION), SECOND_ANSWER);
    const { json } = await call(`${url}/costs?include=usd`);
    const calls = json['calls'] as { provider: string; input_tokens: number; usd: unknown }[];
    assert.deepEqual(
      calls.map(({ provider, input_tokens, usd }) => [provider, input_tokens > 0, usd]),
      [
        ['echo', true, 0],
        ['echo', true, 0],
      ],
    );
  });
}

test('a system prompt is mentioned, and does not hide the first message', async () => {
  const expected = `This is echo, not a model. It was sent a system prompt and 1 message.
First (user): "${FACT}"`;
  const instructions = 'Be brief.';
  const system = { role: 'system', content: instructions } as const;
  assert.equal(await chat(plain, [system, user(FACT)]), expected);
  const response = await plain.responses.create({ model, instructions, input: FACT, store: false });
  assert.equal(response.output_text, expected);
});

test('tool results are quoted, and a file is not counted by its bytes', async () => {
  const image_url = `data:image/png;base64,${'A'.repeat(100_000)}`;
  const { output_text: text } = await plain.responses.create({
    model,
    store: false,
    input: [
      { role: 'user', content: [{ type: 'input_image', image_url, detail: 'auto' }] },
      { type: 'function_call', call_id: 'c', name: 'weather', arguments: '{}' },
      { type: 'function_call_output', call_id: 'c', output: 'Sunny' },
    ],
  });
  assert.match(text, /3 messages.\nFirst \(user\): "\[file not shown\]"\nLast \(tool\): "Sunny"$/);
});

test('an answer that quotes answers does not grow, and splits no character', async () => {
  const lengths = [];
  let text = `a${'🐕'.repeat(200)}`;
  for (let turn = 0; turn < 4; turn++) {
    text = await chat(plain, [user(text), user(text)]);
    assert.ok(text.isWellFormed(), text);
    lengths.push(text.length);
  }
  assert.ok(Math.max(...lengths) < 250, String(lengths));
});

test('an answer ends at the limit that the request sets', async () => {
  const messages = [user(FACT)];
  const { choices, usage } = await plain.chat.completions.create({
    model,
    messages,
    max_tokens: 3,
  });
  assert.deepEqual(
    [choices[0]?.message.content, choices[0]?.finish_reason, usage?.completion_tokens],
    ['This is echo', 'length', 3],
  );
  const request = { model, input: FACT, max_output_tokens: 3, store: false };
  const { status, incomplete_details } = await plain.responses.stream(request).finalResponse();
  assert.deepEqual([status, incomplete_details], ['incomplete', { reason: 'max_output_tokens' }]);
});

test('the listed size is enforced in the words of OpenAI', async () => {
  const { data } = await plain.models.list();
  assert.partialDeepStrictEqual(data, [{ id: 'echo', context_window: 4096 }]);
  assert.match(await chat(plain, [user('word'.repeat(4000))]), /1 message/);
  const input = 'word'.repeat(5000);
  const refusal = {
    status: 400,
    code: 'context_length_exceeded',
    message: /maximum context length is 4096 tokens\. However, your messages resulted in 5004 /,
  };
  await assert.rejects(chat(plain, [user(input)]), refusal);
  await assert.rejects(plain.responses.create({ model, input, store: false }), refusal);
});

test('a conversation that outgrows it gets a window and a summary', async () => {
  const url = `${root}/contexts/long`;
  const client = clientAt(url, { defaultHeaders: { 'Fastpaca-Policy': 'summary' } });
  let answer = '';
  for (let turn = 1; turn <= 20; turn++) {
    answer = await chat(client, [user(`Turn ${turn}. ${'The weather is fine. '.repeat(60)}`)]);
  }
  assert.ok(Number(/(\d+) messages/.exec(answer)?.[1]) < 30, answer);
  assert.match(answer, /Last \(user\): "Turn 20\./);
  await until('a summary by the stand-in', async () =>
    /This is echo[^"]+\\"<(?:new_messages|summary_so_far)>/.test(
      (await call(`${url}/context`)).text,
    ),
  );
});

test('embeddings are nearer for texts that share words, in both encodings', async () => {
  const input = [FACT, QUESTION, 'Rain tomorrow'];
  const { data, usage } = await plain.embeddings.create({ model, input });
  const [fact = [], question = [], other = []] = data.map(({ embedding }) => embedding);
  const nearness = (to: number[]) => fact.reduce((sum, value, i) => sum + value * (to[i] ?? 0), 0);
  assert.ok(nearness(question) > nearness(other) + 0.3);
  assert.ok(Math.abs(nearness(fact) - 1) < 1e-6 && usage.prompt_tokens > 0);
  const asFloats = { model, input: FACT, encoding_format: 'float' } as const;
  assert.deepEqual((await plain.embeddings.create(asFloats)).data[0]?.embedding, fact);
  const short = await plain.embeddings.create({ ...asFloats, dimensions: 8 });
  assert.equal(short.data[0]?.embedding.length, 8);
});

test('a bad request is refused with its cause', async () => {
  const cases: [path: string, body: object, cause: RegExp][] = [
    ['chat/completions', { model }, /required property 'messages'/],
    ['chat/completions', { model, messages: [] }, /messages must NOT have fewer than 1/],
    ['chat/completions', { model, messages: ['Hi'] }, /messages\/0 must be object/],
    ['chat/completions', { model, messages: [user('Hi')], max_tokens: 0 }, /max_tokens must be/],
    ['responses', { model, store: false }, /required property 'input'/],
    ['embeddings', { model, input: 'Hi', dimensions: 1e9 }, /dimensions must be <= 3072/],
  ];
  for (const [path, body, cause] of cases) {
    const { status, text } = await call(`${root}/${path}`, 'POST', body);
    assert.match(text, cause);
    assert.equal(status, 400);
  }
});

test('short words do not make echo look like a model that drops messages', async () => {
  const client = clientAt(`${root}/contexts/short-words`);
  for (let turn = 0; turn < 4; turn++) await chat(client, [user('I am a cat. '.repeat(150))]);
  const { json } = await call(`${root}/contexts/short-words`, 'GET');
  assert.partialDeepStrictEqual(json['model_fit'], { size: 4096 });
});
