/** The reading half of `fastpaca import`, which needs no node: order, ids, times and refusals. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { Refusal, type ForeignMessage } from '../../../cli/src/formats/index.ts';
import { readTime } from '../../../cli/src/formats/times.ts';
import type { ImportOptions } from '../../../cli/src/import/index.ts';
import { Plan } from '../../../cli/src/import/plan.ts';
import { readFile } from '../../../cli/src/import/read-files.ts';
import { Spool } from '../../../cli/src/files/spool.ts';
import '../../support/seed.ts';
import { fileText, SAMPLES, TIME, type Sample } from './import-samples.ts';
import { save } from '../files-fixtures.ts';

const user = (content: string, more = {}): object => ({ role: 'user', content, ...more });

/** The spool is small, so that most of it is on the disk. */
async function planned(
  records: Sample['records'],
  options: ImportOptions = {},
): Promise<Record<string, ForeignMessage[]>> {
  const plan = new Plan(options, new Spool(512));
  try {
    await readFile(save(fileText(records), 'file'), plan, options);
    return Object.fromEntries(
      [...plan.conversations()].map((each) => [each.id, [...plan.messages(each)]]),
    );
  } finally {
    plan.close();
  }
}

async function texts(
  records: Sample['records'],
  options?: ImportOptions,
): Promise<Record<string, string>> {
  const all = Object.entries(await planned(records, options));
  return Object.fromEntries(
    all.map(([id, messages]) => [id, messages.map(({ parts }) => parts[0]?.['text']).join(' ')]),
  );
}

test('rows in any order are grouped and sorted', async () => {
  const rows = Array.from({ length: 12 }, (_, i) =>
    user(String(i), { chat_id: i % 3, created_at: `2025-03-14 09:30:00.0001${10 + i}+00` }),
  );
  await fc.assert(
    fc.property(fc.shuffledSubarray(rows, { minLength: rows.length }), async (shuffled) => {
      assert.deepEqual(await texts([{ messages: shuffled }]), {
        0: '0 3 6 9',
        1: '1 4 7 10',
        2: '2 5 8 11',
      });
    }),
    { numRuns: 20 },
  );
});

const [a, b, c] = [user('a'), user('b'), user('c')];
const NAMED = [a, user('b', { session_id: 's' }), c];
const CLAUDE = { parentUuid: null, sessionId: 's', type: 'user', message: a };
const CSV = 'ticket,role,content,date\n1,agent,a,01/02/2025\n1,user,b,02/01/2025\n2,user,c,\n';
const TICKETS = { groupBy: 'Ticket', role: new Map([['agent', 'assistant']]) };
const dated = (day: number) => user(String(day), { created_at: `2025-03-0${day}` });
const inChat = (text: string, more: object) => user(text, { chatId: 1, ...more });

test('records give their conversations, under their names and in their order', async () => {
  const cases: [Sample['records'], Record<string, string>, ImportOptions?][] = [
    [NAMED, { file: 'a b c' }],
    [[{ messages: NAMED }], { file: 'a b c' }],
    [[{ messages: [a] }, { messages: [b] }], { file: 'a', 'file-2': 'b' }],
    [[[a], [a, b]].map((messages) => ({ id: 'c', messages })), { c: 'a b' }],
    [['user', 'assistant', 'user'].map((type) => ({ ...CLAUDE, type })), { s: 'a a a' }],
    [[{ ...CLAUDE, isSidechain: true, agentId: 'x' }], { 's~agent-x': 'a' }],
    [[user('a', { conversation_id: 1 }), user('b', { thread_id: 2 })], { 1: 'a', 2: 'b' }],
    [[2, 1, 3].map((seq) => inChat(String(seq), { seq })), { 1: '1 2 3' }],
    [[{ messages: [2, 1, 3].map(dated) }], { file: '2 1 3' }],
    [[{ messages: [3, 2, 1].map(dated) }], { file: '1 2 3' }],
    [[{ messages: [3, 2, 1].map(dated) }], { file: '3 2 1' }, { order: 'oldest-first' }],
    ['id,chat_id,role,content\n10.0,7.0,user,2.0\n9.0,7,user,1.0\n', { 7: '1.0 2.0' }],
    [CSV, { 1: 'b a', 2: 'c' }, { ...TICKETS, dates: 'day-first' }],
    [CSV, { 1: 'a b', 2: 'c' }, { ...TICKETS, dates: 'month-first' }],
    [CSV, { 1: 'b a', 2: 'c' }, { ...TICKETS, dates: 'ignore', order: 'newest-first' }],
    ['id,role,content\n1,user,yes\n1,user,yes\n', { 1: 'yes yes' }, { groupBy: 'id' }],
    [[{ prompt: 'q', chosen: 'a', rejected: 'b' }], { file: 'q a' }, { branches: false }],
    [[{ custom_id: 'anthropic', params: { messages: [a] } }], { anthropic: 'a' }],
    [[{ key: 'gemini', request: { contents: [{ parts: [{ text: 'a' }] }] } }], { gemini: 'a' }],
    [[{ recordId: 'bedrock', modelInput: { messages: [a] } }], { bedrock: 'a' }],
  ];
  for (const [records, expected, options] of cases) {
    assert.deepEqual(await texts(records, options), expected, JSON.stringify(records));
  }
});

test('other fields become metadata, and files outside the JSON their names', async () => {
  assert.deepEqual((await planned([user('a', { mood: 7 })]))['file']?.[0]?.metadata, { mood: 7 });
  const said = { text: 'a', content: 'a', files: [{ file_name: 'x.pdf', filename: 'x.pdf' }] };
  const message = { author: { role: 'user' }, content: { asset_pointer: 'x.pdf' } };
  for (const record of [
    { uuid: 'c', chat_messages: [{ ...said, sender: 'human' }] },
    { conversationId: 'c', messages: [{ ...said, messageId: 'm', isCreatedByUser: true }] },
    { current_node: 'm', mapping: { m: { parent: null, message } } },
  ]) {
    const [[first] = []] = Object.values(await planned([record]));
    assert.match(JSON.stringify(first?.parts), /x\.pdf/);
  }
});

test('a conversation may have 1,000 other branches', async () => {
  const answer = (id: number) => ({ id, parent_id: 'q', role: 'assistant', content: 'a' });
  const tree = (length: number) => {
    const answers = Array.from({ length }, (_, id) => answer(id));
    return planned([{ messages: [user('q', { id: 'q', parent_id: null }), ...answers] }]);
  };
  assert.equal(Object.keys(await tree(1001)).length, 1001);
  await assert.rejects(tree(1002), /1001 branches; the limit is 1000/);
});

test('numbers keep their digits, as ids and in parts', async () => {
  const all = await planned(
    '{"id":9007199254740993,"messages":[{"id":0,"role":"user","parts":[{"type":"n","n":9007199254740995}]}]}',
  );
  assert.match(JSON.stringify(all), /^{"9007199254740993":\[{"id":"0",.*"n":9007199254740995/);
});

test('a repeated row counts once, and a repeated id loses no message', async () => {
  const { c = [] } = await planned(
    ['a', 'a', 'b'].map((text) => user(text, { id: 'm', chatId: 'c' })),
  );
  assert.deepEqual(
    c.map(({ id, metadata }) => [id, metadata?.['id']]),
    [
      ['m', undefined],
      [undefined, 'm'],
    ],
  );
});

test('an object that is streamed gives the conversation of a small one', async () => {
  const messages = ['a', 'b', 'c'].map((text) =>
    user(text, { padding: ' '.repeat(6 * 1024 * 1024) }),
  );
  assert.deepEqual(await texts([{ messages, system: 's', output: 'z', id: 'late' }]), {
    late: 's a b c z',
  });
});

test('times are read in their common spellings, and never guessed', () => {
  const read = (value: unknown): unknown =>
    readTime(value, { options: {}, isCsv: true, note: () => {} });
  for (const value of [
    '2025-03-14T10:30:00+01:00',
    '2025-03-14 09:30:00+00',
    '2025/3/14 9:30',
    '20250314T093000Z',
    '14.03.2025 09:30',
    '3/14/2025, 9:30:00\u202fAM',
    '14/03/2025 09:30',
    '14-Mar-25 09:30',
    'March 14th, 2025 at 3:00 PM UTC+5:30',
    'Fri, 14 Mar 2025 09:30:00 GMT',
    'Fri Mar 14 2025 02:30:00 GMT-0700 (Pacific Daylight Time)',
    1741944600,
    '1741944600000',
    '1741944600000000000',
    '1,741,944,600',
    '1741944600,0',
    '/Date(1741944600000)/',
    { $date: { $numberLong: '1741944600000' } },
    { _seconds: 1741944600, _nanoseconds: 0 },
  ])
    assert.equal(read(value), Date.parse(TIME), JSON.stringify(value));
  for (const value of [
    '01/02/2025',
    '25-03-14',
    '2025-02-30',
    '2025-03-14 25:00',
    '2025-03-14 09:30 CST',
    '1.74E+09',
    45730.4,
    '09:30',
  ]) {
    assert.throws(() => read(value), Refusal, String(value));
  }
});

test('a refusal has the place, what was found, and a remedy', async () => {
  const cases: readonly (readonly [Sample['records'], RegExp])[] = [
    [
      [{ name: 'shop', version: '1.0.0', type: 'module' }],
      /line 1: found no conversation.*"name".*package manifest\. Leave/,
    ],
    [[user('a'), { type: 'click', x: 1 }], /line 2: found no conversation.*"type", "x"/],
    [
      [{ custom_id: 'a', response: { body: { choices: [] } } }],
      /result of an OpenAI batch.*Import the input file/,
    ],
    [
      [{ id: 'o', traceId: 't', type: 'SPAN', input: null, output: null }],
      /export of Langfuse has no messages/,
    ],
    [
      [{ messages: [user('a'), { role: 'user', content: [{ x: 1 }] }] }],
      /message 2: a part of its content is a record with "x"/,
    ],
    [
      ['a', 'b'].map((text) => ({ id: 'c', messages: [user(text)] })),
      /line 2: .*"c" has other messages at .*line 1/,
    ],
    [[{ id: 'a\nb', messages: [] }], /cannot name a conversation/],
    [
      [{ current_node: 'a', mapping: { a: { parent: 'b' }, b: { parent: 'a' } } }],
      /its own ancestor/,
    ],
    [
      'role,content\nuser,a\nagent,b\n',
      /3: the role "agent" is unknown\. Pass --role agent=assistant/,
    ],
    [
      'role,content,date\nuser,a,01/02/2025\n',
      /2: the date "01\/02\/2025" is ambiguous\. Pass --dates/,
    ],
    ['chat,role,content\n1,user,a\n,user,b\n2,user,c\n', /line 3 names no conversation/],
    ['chat,role,content\n1.2E+17,user,a\n', /has rounded the id/],
    ['room,role,content\n1,user,a\n2,user,b\n', /several conversations\. Pass --group-by "room"/],
  ];
  for (const [records, expected] of cases) await assert.rejects(planned(records), expected);
});

test('a sample with a wrong value is read or refused, but causes no crash', async () => {
  const samples = fc.constantFrom(...SAMPLES.map(({ records }) => records).filter(Array.isArray));
  const wrong = fc.constantFrom<unknown>(undefined, null, '', 'x', 7, true, [], [null], [[]], {}, [
    {},
  ]);
  await fc.assert(
    fc.property(samples, fc.nat(60), wrong, async (records, index, value) => {
      let count = -2;
      const changed: unknown[] = JSON.parse(
        JSON.stringify(records, (_key, old: unknown) => (count++ === index ? value : old)),
      );
      await planned(changed).catch((error: unknown) => {
        if (!(error instanceof Refusal)) throw error;
      });
    }),
    { numRuns: 100 },
  );
});

const entry = (uuid: string, content: string, more = {}): object => ({
  sessionId: 's',
  type: 'user',
  uuid,
  message: user(content),
  ...more,
});

test('a record that only links others may follow a row', async () => {
  const link = { sessionId: 's', type: 'system', subtype: 'x', uuid: 'b', parentUuid: 'a' };
  assert.deepEqual(await texts([entry('a', 'Hi'), link]), { s: 'Hi' });
});

test('advice covers all sessions below a user, and a table without a header', async () => {
  const sessions = { s1: { messages: [user('a')] }, s2: { messages: [user('b')] } };
  await assert.rejects(texts([{ ann: sessions }]), /pass --map rows=ann to/);
  const table = save('user,How are you?\nassistant,I am fine.\n', 'file');
  const plan = new Plan({});
  await assert.rejects(readFile(table, plan, {}), /add a header row/);
  plan.close();
});

test('a span of the AI SDK around a model call is no second conversation', async () => {
  const call = { type: 'GENERATION', input: [user('Hi')], output: 'Hello', traceId: 't' };
  const observations = [
    { ...call, id: 'outer', name: 'ai.generateText' },
    { ...call, id: 'inner', name: 'ai.generateText.doGenerate', parentObservationId: 'outer' },
  ];
  assert.deepEqual(await texts([{ trace: { id: 't' }, observations }]), { inner: 'Hi Hello' });
});

test('the tags of Open WebUI become metadata', async () => {
  const chat = { history: { messages: { a: user('Hi') } } };
  const plan = new Plan({});
  await readFile(save(fileText([{ id: 'c', chat, meta: { tags: ['work'] } }]), 'file'), plan, {});
  assert.deepEqual([...plan.conversations()][0]?.settings.metadata, { tags: ['work'] });
  plan.close();
});
