/** A call reads no more of a log than its request and its window justify, and plans as before. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { say } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { assistant, system, telling, type Message } from '../apps/setup.ts';
import { startGateway, textsOf, user } from '../calls/setup.ts';

const { model, url, node, get, stored } = await startGateway();
const MIB = 1024 * 1024;
const OPENING = [user('Q1'), assistant('A1'), user('Q2'), assistant('A2')];
const ENDING = [user('Q8'), assistant('A8'), user('Q9'), assistant('A9')];
const REPORTS = 12;

/** Each word is one token. A run of one letter would take far longer to count. */
const prose = (bytes: number): string => ' information'.repeat(Math.ceil(bytes / 12));

async function append(id: string, messages: readonly object[]): Promise<void> {
  const body = { create: true, messages };
  const { status, text } = await call(`${url}/v1/contexts/${id}/messages`, 'POST', body);
  assert.equal(status, 201, text);
}

/** 2.4 MB, followed by short messages. Only those fit the window. */
async function addReports(id: string): Promise<void> {
  await call(`${url}/v1/contexts/${id}`, 'PUT', { token_budget: 500 });
  const report = { ...user(`R${prose(200_000)}`), token_count: 50_000 };
  await append(id, [...Array.from({ length: REPORTS }, () => report), ...ENDING]);
}

/** Makes a call that is answered `answer`, and checks the bytes that it has read. */
async function ask(t: TestContext, path: string, body: object, answer = 'B') {
  const { reads } = node.store;
  const read = reads.read.bind(reads);
  let bytes = 0;
  const { mock } = t.mock.method(reads, 'read', async (...given: Parameters<typeof read>) => {
    const result = await read(...given);
    bytes += result.body.length;
    return result;
  });
  model.next.push((seen) => say(seen, answer));
  const reply = await call(`${url}/v1/${path}`, 'POST', { model: 'gpt-4o', ...body });
  mock.restore();
  assert.equal(reply.status, 200, reply.text);
  assert.ok(bytes > 0 && bytes < MIB, `the call has read ${bytes} bytes`);
  return reply;
}

async function logOf(id: string): Promise<string> {
  const words = (await stored(id)).map((text) => text.split(/[ ,]/)[0]);
  return words.join(' ').replace('R '.repeat(REPORTS), '… ');
}

const REQUESTS: Record<string, [messages: readonly Message[], log: string]> = {
  'last turns with a changed answer': [
    [...ENDING.slice(0, 3), assistant('A9b'), user('Q')],
    'Q1 A1 Q2 A2 … Q8 A8 Q9 A9b Q B',
  ],
  'a notice': [[assistant('N'), user('Q')], 'Q1 A1 Q2 A2 … Q8 A8 Q9 A9 N Q B'],
  'an early edit': [[...OPENING.slice(0, 2), user('Q')], 'Q1 A1 Q B'],
  'a history without the reports': [
    [...OPENING, ...ENDING, user('Q')],
    'Q1 A1 Q2 A2 … Q8 A8 Q9 A9 Q B',
  ],
  'a first system prompt': [[system('S'), user('Q')], 'Q1 A1 Q2 A2 … Q8 A8 Q9 A9 Q B'],
};

for (const [index, [name, [messages, log]]] of Object.entries(REQUESTS).entries()) {
  test(`a call with ${name} reads little of a large log`, async (t) => {
    const id = `large-${index}`;
    await append(id, OPENING);
    await addReports(id);
    await ask(t, `contexts/${id}/chat/completions`, { messages });
    assert.equal(await logOf(id), log);
  });
}

test('a call after a rewind reads few of the removed messages', async (t) => {
  await append('rewound', OPENING);
  await addReports('rewound');
  await call(`${url}/v1/contexts/rewound/rewind`, 'POST', { to_seq: 4 });
  await ask(t, 'contexts/rewound/chat/completions', { messages: [user('Q')] });
  assert.equal(await logOf('rewound'), 'Q1 A1 Q2 A2 Q B');
});

test('the search for a system prompt ends at the first question', async (t) => {
  await append('asked', [system('S'), ...OPENING.slice(0, 1)]);
  await append('asked', [{ ...assistant(prose(2 * MIB)), token_count: 50_000 }]);
  await addReports('asked');
  await ask(t, 'contexts/asked/chat/completions', { messages: [system('T'), user('Q')] });
  assert.equal((await stored('asked'))[0], 'T');
});

test('a response from before the reports is continued', async (t) => {
  const { json } = await ask(t, 'contexts/earlier/responses', { input: 'Q1' }, 'A1');
  await addReports('earlier');
  await ask(t, 'contexts/earlier/responses', { input: 'Q', previous_response_id: json['id'] });
  assert.deepEqual(textsOf(model.seen.at(-1)?.body['input']), ['Q1', 'A1', 'Q']);
  assert.equal(await logOf('earlier'), 'Q1 A1 Q B');
});

test('a history of references reaches into the middle of a large log', async () => {
  const turns = Array.from({ length: 100 }, (_, i) => ({ question: user(`Q${i}`), id: `a${i}` }));
  const answer = { ...assistant(prose(20_000)), token_count: 5000 };
  await append(
    'referred',
    turns.flatMap(({ question, id }) => [question, { ...answer, id }]),
  );
  await call(`${url}/v1/contexts/referred`, 'PUT', { token_budget: 8000 });
  const history = turns.flatMap(({ question, id }) => [question, { type: 'item_reference', id }]);
  const body = { model: 'gpt-4o', input: [...history.slice(0, 100), user('Q')] };
  const { status, text } = await call(`${url}/v1/contexts/referred/responses`, 'POST', body);
  assert.equal(status, 200, text);
  assert.partialDeepStrictEqual(await get('referred'), { message_count: 102 });
});

test("at an application's URL, a request from before the reports forks", async (t) => {
  const path = 'apps/shop/chat/completions';
  const first = [user(telling('Q1'))];
  const { headers } = await ask(t, path, { messages: first, user: 'ada' }, telling('A1'));
  const id = headers.get('fastpaca-context') ?? '';
  await addReports(id);
  const messages = [...first, assistant(telling('A1')), user('Q')];
  const copy = (await ask(t, path, { messages, user: 'ada' })).headers.get('fastpaca-context');
  assert.partialDeepStrictEqual(await get(copy ?? ''), { forked_from: { id } });
  assert.equal(await logOf(copy ?? ''), 'Q1 A1 Q B');
  assert.equal(await logOf(id), 'Q1 A1 … Q8 A8 Q9 A9');
});
