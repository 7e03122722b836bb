/** The user that a file names becomes `user_id` of the conversation, in every layout. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseMap } from '../../../cli/src/formats/map-option.ts';
import type { ImportOptions } from '../../../cli/src/import/index.ts';
import { Plan } from '../../../cli/src/import/plan.ts';
import { readFile } from '../../../cli/src/import/read-files.ts';
import { indexedFields } from '../../../src/contexts/index.ts';
import { save } from '../files-fixtures.ts';

const question = { role: 'user', content: 'Q' };
const answer = { role: 'assistant', content: 'A' };
const messages = [question, answer];
const lines = (...records: object[]): string =>
  records.map((each) => JSON.stringify(each)).join('\n');
const rows = (asked: object, answered: object = {}): string =>
  lines({ chat_id: 'c', ...answer, ...answered }, { chat_id: 'c', ...question, ...asked });
const csv = (header: string, ...cells: string[]): string =>
  `session_id,role,content,${header}\n${cells.map((cell, i) => `c,${messages[i % 2]?.role},text,${cell}\n`).join('')}`;
const call = { id: 'g', traceId: 't', type: 'GENERATION', input: [question], output: answer };

/** The fields that filters match in each conversation, and the notes. */
async function read(text: string, map?: string) {
  const options: ImportOptions = map === undefined ? {} : { map: parseMap(map) };
  const plan = new Plan(options);
  try {
    await readFile(save(text, 'file'), plan, options);
    const fields = [...plan.conversations()].map(({ settings }) =>
      Object.fromEntries(indexedFields(Buffer.from(JSON.stringify(settings.metadata ?? {})))),
    );
    const users = fields.map((each) => each['user_id']);
    return { fields, users, notes: [...plan.notes.keys()].join('\n') };
  } finally {
    plan.close();
  }
}

const LAYOUTS: Readonly<Record<string, string | readonly [text: string, map: string]>> = {
  CSV: csv('user_id', '17', '17'),
  'a heading with a space': csv('User ID', '17', '17'),
  'empty cells of answers': csv('userid', ' 17.0', '', '17', 'NULL', '\\N'),
  'the id of a bot on answers': csv('user_id', '17', '0'),
  'a name beside the id': csv('user,user_id', 'Ada,17', ',', 'Ada L.,17'),
  'JSON in a cell': csv('metadata', '"{""user_id"":17}"'),
  'a flattened column': csv('metadata.user_id', '17'),
  'a number': rows({ userId: 17 }, { userId: null }),
  'only on answers': rows({}, { user_id: 17 }),
  'the metadata of a row': rows({ metadata: { userId: '17' } }),
  'a nested user': rows({ user: { id: 17, name: 'Ada' } }),
  'an ObjectId': lines({ user_id: { $oid: '17' }, messages }),
  'messages of a list': lines({ id: 'c', messages: [{ ...question, user_id: 17 }, answer] }),
  'an empty field beside the list': lines({ user_id: '', messages: [{ ...question, userId: 17 }] }),
  'a conversation': lines({ userId: 17, messages }),
  'many fields': lines({
    ...Object.fromEntries(Array.from({ length: 70 }, (_, i) => [`f${i}`, i])),
    user_id: 17,
    messages,
  }),
  'a wrapper': lines({ user_id: 17, conversations: [{ messages }] }),
  'a wrapper of somebody else': lines({ user_id: 1, chats: [{ userId: 17, messages }] }),
  "LangChain's rows": lines({ session_id: 'c', user_id: 17, type: 'human', data: question }),
  "LangChain's messages": lines([
    { type: 'human', data: { content: 'Q', additional_kwargs: { user_id: 17 } } },
  ]),
  'rows of items': lines({ session_id: 'c', user_id: 17, type: 'message', ...question }),
  'mapped pairs': ['session_id,User ID,q,a\nc,17,Q,A\nc,17,Q,A\n', 'question=q,answer=a'],
  'a mapped pair alone': ['user,q,a\n17,Q,A\n', 'question=q,answer=a'],
  'a question in "user"': ['userId,user,a\n17,Q,A\n', 'question=user,answer=a'],
  'mapped rows': [
    lines({ userId: 17, log: [{ by: 'user', say: 'Q' }] }),
    'rows=log,role=by,text=say',
  ],
  'a request': lines({ custom_id: 'c', body: { user: '17', messages } }),
  'a call of Langfuse': lines({ ...call, userId: '17' }),
  'a trace of Langfuse': lines({ trace: { id: 't', userId: '17' }, observations: [call] }),
  LangSmith: lines({
    run_type: 'chain',
    inputs: {},
    extra: { metadata: { user_id: 17 } },
    child_runs: [{ run_type: 'llm', inputs: { messages: [question] }, outputs: answer }],
  }),
  OpenTelemetry: lines({
    spanId: 's',
    attributes: [
      { key: 'gen_ai.input.messages', value: { stringValue: JSON.stringify([question]) } },
      { key: 'enduser.id', value: { stringValue: '17' } },
    ],
  }),
  'Open WebUI': lines({ user_id: '17', chat: { history: { messages: { m: question } } } }),
  LibreChat: lines({ conversationId: 'c', isCreatedByUser: true, text: 'Q', user: '17' }),
  'Claude.ai': lines({
    uuid: 'c',
    account: { uuid: '17' },
    chat_messages: [{ sender: 'human', text: 'Q' }],
  }),
};

for (const [name, layout] of Object.entries(LAYOUTS)) {
  test(`the user is found: ${name}`, async () => {
    const [text = '', map] = [layout].flat();
    const { users, notes } = await read(text, map);
    assert.deepEqual(users, ['17']);
    assert.doesNotMatch(notes, /several/);
  });
}

test('a long number keeps its digits, and each conversation has its own user', async () => {
  const id = '12345678901234567891';
  const text = `{"user_id":${id},"messages":${JSON.stringify(messages)}}\n${lines({ messages })}`;
  assert.deepEqual((await read(text)).users, [id, undefined]);
});

test('filters also find the spelling of the file, and owners that are no users', async () => {
  const { fields } = await read(csv('userId,customer_id', '17,acme'));
  assert.deepEqual(fields, [{ user_id: '17', userId: '17', customer_id: 'acme' }]);
});

test('several users, or one that no filter can match, give a note with the field', async () => {
  for (const cells of [['17', '', '18', '', '17'], ['x'.repeat(300)]]) {
    const { users, notes } = await read(csv('User ID', ...cells));
    assert.deepEqual(users, [undefined]);
    assert.match(notes, /"User ID".*erase/);
  }
  const { users, notes } = await read(
    lines({ user_id: 17, messages: [{ ...question, user_id: 18 }] }),
  );
  assert.deepEqual(users, ['17']);
  assert.match(notes, /several.*"user_id"/);
});

test("what somebody said names no user, and this store's exports stay as they are", async () => {
  for (const [text = '', map] of [
    ['user,a\nHi,A\n', 'question=user,answer=a'],
    [lines({ data: { user: 'Hi', a: 'A' } }), 'question=data.user,answer=data.a'],
    [lines({ chat_id: 'c', role: 'user', message: '{"user_id":17}' })],
    [lines({ token_budget: 100, metadata: { userId: 17 }, messages })],
  ]) {
    assert.deepEqual((await read(text, map)).users, [undefined], text);
  }
});

test('other names of a person become metadata of the conversation as they are spelt', async () => {
  for (const field of ['uid', 'username', 'User Email', 'author_id', 'senderId']) {
    assert.deepEqual((await read(csv(field, 'ada', 'bot'))).fields, [{ [field]: 'ada' }]);
  }
});
