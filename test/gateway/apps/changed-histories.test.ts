/** A summary is of the history as the program last sent it, and so are recalled passages. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { summaryOf } from '../../../cli/src/diagnostics/why-text.ts';
import { tracePhrase } from '../../../cli/src/diagnostics/why.ts';
import { createClient } from '../../../sdk/src/index.ts';
import { say, type Api, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startSummaries } from './summariser.ts';

const { model, url, writer, summarise, step, stored, get } = await startSummaries();
/** Facts are words such as `q3x`, for the third question. The summariser keeps all that it reads. */
const factsIn = (text: string) => new Set(text.match(/\b[a-z]\d+[xy]\b/g));
let hold: ((answer: () => void) => void) | undefined;
writer.next.push(function write(seen) {
  writer.next.push(write);
  const text = `GIST ${[...factsIn(seen.text)].join(' ')} END`;
  (hold ?? ((answer) => answer()))(() => say(seen, text, { tokens: undefined }));
});

interface Exchange {
  question: string;
  tool?: { id: string; input: string; result: string };
  answer?: string;
}

const PATHS = { chat: 'chat/completions', responses: 'responses', messages: 'v1/messages' };

function toolMessages(api: Api, { id, input, result }: NonNullable<Exchange['tool']>): object[] {
  const named = { name: 'look', arguments: JSON.stringify({ input }) };
  if (api === 'responses') {
    return [
      { type: 'function_call', call_id: id, ...named },
      { type: 'function_call_output', call_id: id, output: result },
    ];
  }
  if (api === 'chat') {
    return [
      { role: 'assistant', tool_calls: [{ id, type: 'function', function: named }] },
      { role: 'tool', tool_call_id: id, content: result },
    ];
  }
  return [
    { role: 'assistant', content: [{ type: 'tool_use', id, name: 'look', input: { input } }] },
    { role: 'user', content: [{ type: 'tool_result', tool_use_id: id, content: result }] },
  ];
}

let chats = 0;

/** A program that keeps its history. Its third exchange has used a tool. */
class Chat {
  history: Exchange[] = [];
  system = 'You advise gardeners. s0x';
  headers: Record<string, string> = { 'fastpaca-budget': '1000', 'fastpaca-policy': 'summary' };
  id = '';
  /** False in a room, whose window has other people's facts. */
  isAlone = true;
  turns = 0;
  readonly #api: Api;
  readonly #base: string;

  constructor(api: Api = 'chat', at: 'apps' | 'contexts' = 'apps') {
    this.#api = api;
    this.#base = `${url}/v1/${at}/chat-${++chats}`;
  }

  /** Returns the model's prompt, which must have no fact that the request lacks. */
  async turn({ summarises = true, question = '' } = {}): Promise<string> {
    const n = ++this.turns;
    const tool = { id: 'c3', input: 'i3x', result: 'r3x' };
    const exchange: Exchange = {
      question: `Question q${n}x? ${question}`,
      ...(n === 3 && { tool }),
    };
    this.history.push(exchange);
    const body = this.#body();
    const answer = `Answer a${n}x, on the matter that was asked about.${' word'.repeat(150)}`;
    const arrived = new Promise<Seen>((resolve) => model.next.push(resolve));
    const response = call(`${this.#base}/${PATHS[this.#api]}`, 'POST', body, this.headers);
    const seen = await arrived;
    say(seen, answer, { tokens: undefined });
    this.id = (await response).headers.get('fastpaca-context') ?? '';
    exchange.answer = answer;
    if (summarises && 'fastpaca-policy' in this.headers) await summarise(this.id);
    const added = factsIn(seen.text).difference(factsIn(JSON.stringify(body)));
    if (this.isAlone) assert.deepEqual([...added], []);
    return seen.text;
  }

  async play(turns: number): Promise<string> {
    for (let n = 1; n < turns; n++) await this.turn();
    return this.turn();
  }

  /** Asserts that the next prompt has a summary, and all facts of the history. */
  async assertRemembered(): Promise<void> {
    const all = factsIn(JSON.stringify(this.history));
    const prompt = await this.turn();
    assert.match(prompt, /GIST/);
    assert.deepEqual([...all.difference(factsIn(prompt))], []);
  }

  replace(fact: string, by: string): void {
    this.history = JSON.parse(JSON.stringify(this.history).replace(fact, by));
  }

  #body() {
    const api = this.#api;
    const messages = this.history.flatMap(({ question, tool, answer }) => [
      { role: 'user', content: question },
      ...(tool ? toolMessages(api, tool) : []),
      ...(answer === undefined ? [] : [{ role: 'assistant', content: answer }]),
    ]);
    const { system } = this;
    if (api === 'messages') return { model: 'gpt-4o', max_tokens: 9, system, messages };
    const all = [{ role: 'system', content: system }, ...messages];
    return { model: 'gpt-4o', [api === 'chat' ? 'messages' : 'input']: all };
  }
}

const CHANGES: Record<string, (chat: Chat) => unknown> = {
  'an edited question': (chat) => chat.replace('q2x', 'q2y'),
  'an edited answer': (chat) => chat.replace('a2x', 'a2y'),
  'an edited tool result': (chat) => chat.replace('r3x', 'r3y'),
  'an edited tool input': (chat) => chat.replace('i3x', 'i3y'),
  'a deleted exchange': (chat) => chat.history.splice(1, 1),
  'a shortened newest question': (chat) => chat.replace(`q${chat.turns}x`, ''),
  'a shortened newest answer': (chat) => chat.replace(`a${chat.turns}x`, ''),
  'an edited system prompt': (chat) => (chat.system = 'You advise gardeners. s0y'),
};

for (const api of ['chat', 'responses', 'messages'] as const) {
  for (const at of ['apps', 'contexts'] as const) {
    test(`summaries follow one change after another (${api}, ${at})`, async () => {
      const chat = new Chat(api, at);
      await chat.play(7);
      for (const change of Object.values(CHANGES)) {
        await chat.assertRemembered();
        change(chat);
        await chat.play(2);
      }
      await chat.assertRemembered();
    });
  }
}

for (const at of ['apps', 'contexts'] as const) {
  test(`changes before the first summary never enter it (${at})`, async () => {
    const chat = new Chat('chat', at);
    await chat.play(3);
    for (const change of Object.values(CHANGES)) change(chat);
    await chat.play(5);
    await chat.assertRemembered();
  });
}

test("a change after the summary's end costs no request its summary", async () => {
  const chat = new Chat();
  await chat.play(9);
  chat.replace('q9x', 'q9y');
  await chat.assertRemembered();
});

test('the log keeps what the program has deleted, and a trimmed front is withheld', async () => {
  const chat = new Chat();
  await chat.play(10);
  chat.history.splice(0, 2);
  await chat.play(2);
  await chat.assertRemembered();
  assert.match((await stored(chat.id)).join(), /q1x.*a2x/);
  const trace = await tracePhrase(createClient({ baseUrl: url }), { id: chat.id, phrase: 'a1x' });
  assert.match(summaryOf(trace).join(' '), /made of the requests/);
});

test("at a conversation's URL, a deleted exchange stays away when the first one follows it", async () => {
  const chat = new Chat('chat', 'contexts');
  await chat.play(4);
  chat.history.splice(1, 1);
  await chat.turn();
  chat.history.shift();
  await chat.play(5);
  await chat.assertRemembered();
});

test("at a conversation's URL, a whole history withholds its trimmed front", async () => {
  const chat = new Chat('chat', 'contexts');
  chat.headers['fastpaca-history'] = 'whole';
  await chat.play(8);
  chat.history.shift();
  await chat.play(2);
  await chat.assertRemembered();
});

test("a member's own history does not replace the summary of a room", async () => {
  const chat = new Chat('chat', 'contexts');
  await chat.play(1);
  const path = `${url}/v1/contexts/${chat.id}/messages`;
  for (const name of ['ada', 'bob']) {
    const message = { role: 'user', content: `From ${name}. n1x` };
    await call(path, 'POST', { message }, { 'fastpaca-user': name });
  }
  chat.headers['fastpaca-user'] = 'bob';
  chat.isAlone = false;
  await chat.play(8);
  chat.history.splice(3, 1);
  assert.doesNotMatch(await chat.play(5), /a4x/);
  assert.match(JSON.stringify(await get(`${chat.id}/context`)), /GIST[^"]*n1x/);
});

test('a summary has the answers that a request gives only by their ids', async () => {
  const headers = { 'fastpaca-budget': '1000', 'fastpaca-policy': 'summary' };
  const input: object[] = [];
  writer.seen.length = 0;
  for (let n = 1; n <= 8; n++) {
    input.push({ role: 'user', content: `Question q${n}x? ${'word '.repeat(150)}` });
    model.next.push((seen) => say(seen, `Answer a${n}x`, { tokens: undefined }));
    const body = { model: 'gpt-4o', input };
    const response = await call(`${url}/v1/apps/ids/responses`, 'POST', body, headers);
    const [item] = response.json['output'] as { id: string }[];
    input.push({ type: 'item_reference', id: item?.id });
    await summarise(response.headers.get('fastpaca-context') ?? '');
  }
  assert.ok(writer.seen.some(({ text }) => text.includes('assistant: Answer a2x')));
});

for (const hasChanged of [false, true]) {
  test(`a summary that was being written during a change is not sent (${hasChanged})`, async () => {
    const chat = new Chat();
    await chat.play(2);
    if (hasChanged) chat.replace('a1x', 'a1y');
    for (let n = 0; n < 5; n++) await chat.turn({ summarises: false });
    const asked = new Promise<() => void>((resolve) => (hold = resolve));
    const writing = step(chat.id);
    const answer = await asked;
    hold = undefined;
    chat.replace('a2x', 'a2y');
    await chat.turn({ summarises: false });
    answer();
    await writing;
    assert.match(JSON.stringify(await get(`${chat.id}/context`)), /GIST[^"]*a2x/);
    await chat.play(2);
    await chat.assertRemembered();
  });
}

test('a copy does not send the summary that it has inherited, if that is outdated', async () => {
  const chat = new Chat();
  await chat.play(12);
  const original = chat.id;
  chat.history.splice(-3);
  chat.replace('a2x', 'a2y');
  await chat.play(2);
  assert.notEqual(chat.id, original);
  await chat.assertRemembered();
});

test('a summary of an edit is not sent once the edit is taken back', async () => {
  const chat = new Chat();
  await chat.play(8);
  chat.replace('a2x', 'a2y');
  await chat.turn();
  chat.history.pop();
  chat.replace('a2y', 'a2x');
  await chat.play(3);
  await chat.assertRemembered();
});

test('retrieved passages that the program drops never enter a summary', async () => {
  const chat = new Chat();
  for (let n = 1; n <= 12; n++) {
    await chat.turn({ question: `p${n}x` });
    chat.replace(`p${n}x`, '');
  }
  await chat.assertRemembered();
});

test('a history that needs several pieces is summarised whole, with its dates', async () => {
  const chat = new Chat();
  await chat.play(2);
  chat.replace('a1x', `a1y ${'long '.repeat(20_000)} z1y`);
  writer.seen.length = 0;
  await chat.play(6);
  await chat.assertRemembered();
  assert.ok(writer.seen.some(({ text }) => text.includes('z1y') && !text.includes('a1y long')));
  assert.ok(writer.seen.some(({ text }) => /\[\w+day \d{4}-/.test(text)));
});

const RESTLESS: Record<string, [(chat: Chat) => unknown, number, ('apps' | 'contexts')[]]> = {
  'trims its oldest turn': [(chat) => chat.history.shift(), 1, ['apps']],
  'stamps its first question': [
    (chat) => chat.replace('Question', 'Question!'),
    1,
    ['apps', 'contexts'],
  ],
  'edits in every second turn': [
    (chat) => chat.turns % 2 === 0 && chat.replace('Question', 'Question!'),
    4,
    ['apps'],
  ],
};

for (const [name, [change, paidMax, places]] of Object.entries(RESTLESS)) {
  for (const at of places) {
    test(`a program that ${name} pays for few summaries (${at})`, async () => {
      const chat = new Chat('chat', at);
      await chat.play(8);
      writer.seen.length = 0;
      for (let n = 0; n < 12; n++) {
        change(chat);
        await chat.turn();
      }
      assert.ok(writer.seen.length <= paidMax, `${writer.seen.length} summaries`);
      assert.match(await chat.play(6), /GIST/);
    });
  }
}

test('a program that masks an older answer in every turn gets a summary of the rest', async () => {
  const chat = new Chat();
  await chat.play(5);
  let sent = 0;
  for (let n = 1; n <= 20; n++) {
    chat.replace(`a${n}x`, `a${n}y`);
    if ((await chat.turn()).includes('GIST') && n > 10) sent++;
  }
  assert.equal(sent, 10);
});

test('an erasure reaches a summary that quotes a message after its end', async () => {
  const chat = new Chat();
  await chat.play(8);
  chat.history.unshift({ question: 'Moved.', answer: 'Answer a8x' });
  await chat.turn();
  assert.match(JSON.stringify(await get(`${chat.id}/context`)), /GIST[^"]*a8x/);
  const seq = (await stored(chat.id)).findIndex((text) => text.includes('a8x')) + 1;
  await call(`${url}/v1/contexts/${chat.id}/messages/${seq}?erase=true`, 'DELETE');
  await summarise(chat.id);
  assert.doesNotMatch(JSON.stringify(await get(`${chat.id}/context`)), /a8x/);
});

for (const at of ['apps', 'contexts'] as const) {
  for (const fact of ['i3x', 'r3x']) {
    test(`recall does not quote ${fact} once the program has changed it (${at})`, async () => {
      const chat = new Chat('chat', at);
      chat.headers = { 'fastpaca-budget': '1500', 'fastpaca-recall': '400' };
      await chat.play(2);
      const tool = { id: 'c', input: 'zebra i3x', result: 'zebra r3x' };
      chat.history.push({ question: 'Look.', tool, answer: 'Done.' });
      chat.turns++;
      await chat.play(10);
      assert.match(await chat.turn({ question: 'zebra' }), new RegExp(`earlier_messages.*${fact}`));
      chat.replace(fact, 'gone');
      await chat.turn({ question: 'zebra' });
    });
  }
}

test("a cut at a conversation's URL has a tool's input as the program last sent it", async () => {
  const chat = new Chat('responses', 'contexts');
  chat.headers = { 'fastpaca-budget': '1000' };
  await chat.play(8);
  const tool = { id: 'c', input: 'i9x', result: 'r9x' };
  chat.history.push({ question: 'Look.', tool, answer: 'Done.' });
  assert.match(await chat.turn(), /i9x/);
  chat.replace('i9x', 'i9y');
  assert.match(await chat.turn(), /^(?!.*a1x).*i9y/);
});
