/** Decisions of `fastpaca import` that need more than one record: order, repeats and advice. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { Spool } from '../../../cli/src/files/spool.ts';
import { checkMap, parseMap } from '../../../cli/src/formats/map-option.ts';
import type { ImportOptions } from '../../../cli/src/import/index.ts';
import { Plan } from '../../../cli/src/import/plan.ts';
import { readFile } from '../../../cli/src/import/read-files.ts';
import { classifyPart } from '../../../src/messages/tool-parts.ts';
import { save } from '../files-fixtures.ts';

type Records = readonly object[];

/** Each conversation as its texts and call ids, and the number of billed calls. */
async function read(files: readonly Records[], options: ImportOptions = {}) {
  const plan = new Plan(options, new Spool(16_384));
  try {
    for (const [index, records] of files.entries()) {
      const text = records.map((record) => JSON.stringify(record)).join('\n');
      await readFile(save(text, `file${index}`), plan, options);
    }
    const all = [...plan.conversations()];
    const chats = all.map((each) =>
      [...plan.messages(each)]
        .map(({ parts }) =>
          parts.map((part) => part['text'] ?? classifyPart(part).callId).join('+'),
        )
        .join(' '),
    );
    return { chats, billed: all.flatMap(({ calls }) => [...calls.values()].flat()).length };
  } finally {
    plan.close();
  }
}

/** `q1` is a question at position 1, and `a1` an answer at the same position. */
function rows(chat: string, texts: string, field = 'time'): Records {
  return texts.split(' ').map((content) => ({
    chat,
    role: content.startsWith('q') ? 'user' : 'assistant',
    content,
    [field]: 1_780_000_000 + Number(content.slice(1)),
  }));
}

test('messages with one time or turn take the order of their file', async () => {
  const cases: [listed: string, stored: string][] = [
    ['a3 q3|a2 q2 a1 q1', 'q3 a3|q1 a1 q2 a2'],
    ['q3 a3|q2 a2 q1 a1', 'q3 a3|q1 a1 q2 a2'],
    ['a4 q3|a1 q1 a2 q2 a0 q0', 'q3 a4|q0 a0 q1 a1 q2 a2'],
    ['a2 q2|a1 q1', 'q2 a2|q1 a1'],
    ['q2 a2|q1 a1', 'q2 a2|q1 a1'],
    // The assistant greets.
    ['a3 q3|q1 a2', 'a3 q3|q1 a2'],
    ['a2 q1 a1', 'a1 q1 a2'],
  ];
  for (const field of ['time', 'turn']) {
    for (const [listed, stored] of cases) {
      const file = listed.split('|').flatMap((texts, chat) => rows(`c${chat}`, texts, field));
      assert.equal((await read([file])).chats.join('|'), stored, `${field}: ${listed}`);
    }
  }
});

test('the order of a file holds for its lists, and not for another file', async () => {
  const lists = ['a2 q2 a1 q1', 'a3 q3', 'q4 a4'].map((id) => ({ id, messages: rows(id, id) }));
  const { chats } = await read([lists, rows('other', 'a1 q1')]);
  assert.deepEqual(chats, ['q1 a1 q2 a2', 'q3 a3', 'q4 a4', 'a1 q1']);
});

test('a repeated call is stored once, unless it ran again', async () => {
  const block = (word: string): object => {
    const [kind, id, input] = word;
    if (kind === 'c') return { type: 'tool_use', id, name: 'find', input: { input } };
    if (kind === 'r') return { type: 'tool_result', tool_use_id: id, content: 'ok' };
    return { type: 'text', text: word };
  };
  const cases: [logged: string, stored: string][] = [
    ['q c1 c1+c2 r1 r2 a', 'q 1 2 1 2 a'],
    ['q a+c1 a+c1+c2 r1+r2', 'q a+1 2 1+2'],
    ['q c1 c1 r1', 'q 1 1'],
    ['q c1 c1', 'q 1'],
    ['q c1 r1 c1+c2 r2', 'q 1 1 2 2'],
    ['q c1 r1 c1 r1 c1', 'q 1 1 1 1 1'],
    ['q c1 q c1 r1', 'q 1 q 1 1'],
    ['q c1x c1y r1', 'q 1 1 1'],
  ];
  for (const [logged, stored] of cases) {
    const log = logged.split(' ').map((words, n) => {
      const type = /^[qr]/.test(words) ? 'user' : 'assistant';
      const usage = type === 'user' ? undefined : { input_tokens: 5, output_tokens: 1 };
      const message = { id: `m${n}`, role: type, content: words.split('+').map(block), usage };
      return { type, sessionId: 's', uuid: `u${n}`, parentUuid: `u${n - 1}`, message };
    });
    const billed = log.filter(({ type }) => type === 'assistant').length;
    for (const file of [log, log.map(({ message }) => message)]) {
      assert.deepEqual(await read([file]), { chats: [stored], billed }, logged);
    }
  }
});

const EVENT = { type: 'turn_ended', status: 'success' };
const blocks = (text: string): Records => [{ type: 'text', text }];

test('events beside messages are skipped, but not a record that may have content', async () => {
  const said = { role: 'user', message: { content: blocks('q') } };
  assert.deepEqual((await read([[EVENT, said, EVENT]])).chats, ['q']);
  await assert.rejects(read([[said, { type: 'reply', words: 'Yes' }]]), /line 2: found no/);
  await assert.rejects(read([[EVENT]]), /line 1: found no/);
});

/** The options that a shell makes of the advice in a refusal. */
function pasted(refusal: string): ImportOptions {
  const advice = /pass (--map .*) to read it/.exec(refusal)?.[1];
  assert.ok(advice !== undefined, refusal);
  const words = execFileSync('sh', ['-c', `printf '%s\\n' ${advice}`], { encoding: 'utf8' });
  const [fields = '', ...roles] = words.split('\n').filter((word) => word.includes('='));
  const map = parseMap(fields);
  checkMap(map);
  return { map, role: new Map(roles.map((pair) => pair.split('=') as [string, string])) };
}

test('advised options read the whole file when they are pasted', async () => {
  const turn = (row: (role: string, text: string) => object): Records => [
    row('user', 'q'),
    row('assistant', 'a'),
  ];
  const messages = turn((role, text) => ({ info: { sessionID: 's', role }, parts: blocks(text) }));
  const tool = { type: 'tool', tool: 'find', callID: 'a', state: { input: {}, output: 'ok' } };
  const files: Records[] = [
    messages,
    [{ info: { id: 's' }, messages }],
    [{ messages: messages.with(1, { ...messages[1], parts: [tool] }) }],
    [...turn((role, text) => ({ role, payload: { content: blocks(text) } })), EVENT],
    [...turn((type, said) => ({ type, said })), EVENT],
    turn((role, said) => ({ who: role === 'user' ? 'Our customer' : 'Agent', said })),
  ];
  for (const file of files) {
    const refusal = await read([file]).then(JSON.stringify, String);
    assert.deepEqual((await read([file], pasted(refusal))).chats, ['q a'], refusal);
  }
});

test('a refusal says what its map leaves to do', async () => {
  const first = { who: 'user', said: 'q' };
  await assert.rejects(
    read([[first, { who: 'Ada', said: 'a' }]]),
    /not enough.*line 2.*--role ada=/,
  );
  await assert.rejects(read([[first, { total: 1 }]]), /not enough.*line 2.*"total"/);
});
