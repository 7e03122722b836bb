/** The records of calls in exports and imports: further cases, beside calls.test.ts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createClient } from '../../../sdk/src/index.ts';
import { json, startModel } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { save } from '../files-fixtures.ts';
import { outputOf, run, startNode } from '../setup.ts';
import {
  asking,
  assistant,
  KEY,
  linesOf,
  recordChat,
  recordsOf,
  system,
  tool,
  user,
} from './recorded-chat.ts';

const model = await startModel();
const { node, env, cli, output } = await startNode(KEY, { FASTPACA_UPSTREAM_URL: model.url });
const client = createClient({ baseUrl: node.url, apiKey: KEY });
const ask = asking(node.url, model);
await recordChat(ask);

test('--since selects calls, and --label needs --calls', async () => {
  assert.equal(await output('export', '--calls', 'chat', '--since', '2999-01-01'), '');
  assert.equal((await cli('export', 'chat', '--label', 'a=b')).code, 2);
});

test('--app selects the calls of one application', async () => {
  await ask('apps/shop', { messages: [user('Price?')] }, 'Low');
  await ask('apps/desk', { messages: [user('Help?')] }, 'Yes');
  const lines = linesOf(await output('export', '--calls', '--app', 'shop'));
  assert.deepEqual(lines, [{ messages: [user('Price?'), assistant('Low')] }]);
});

test('an answer that the model has not finished is only exported for a replay', async () => {
  const question = { messages: [user('Count')], max_tokens: 1 };
  const choices = (reason: string) => [{ message: assistant('One, t'), finish_reason: reason }];
  const content = (type: string) => [{ type, text: 'One, t' }];
  const items = [{ type: 'message', role: 'assistant', content: content('output_text') }];
  const incomplete = { status: 'incomplete', incomplete_details: { reason: 'max_output_tokens' } };
  const calls = [
    ['chat/completions', question, { choices: choices('length') }],
    ['chat/completions', question, { choices: choices('content_filter') }],
    ['v1/messages', question, { content: content('text'), stop_reason: 'max_tokens' }],
    ['responses', { input: 'Count' }, { output: items, ...incomplete }],
  ] as const;
  for (const [index, [path, body, response]] of calls.entries()) {
    model.next.push((seen) => json(seen, { id: `short-${index}`, ...response }));
    const url = `${node.url}/v1/apps/short/${path}`;
    await call(url, 'POST', { model: 'gpt-4o', ...body }, { authorization: `Bearer ${KEY}` });
  }
  const { out, err } = await cli('export', '--calls', '--app', 'short');
  assert.equal(out, '');
  assert.match(err, /left out 4 calls without a whole answer/);
  const replay = await cli('export', '--calls', '--app', 'short', '--with-parameters');
  assert.equal(linesOf(replay.out).length, 4);
});

test('a line that is too large to be read at once keeps its records', async () => {
  const line = JSON.parse(await output('export', 'chat'));
  const parts = [{ type: 'text', text: 'word '.repeat(40_000) }];
  const more = Array.from({ length: 90 }, (_, i) => ({
    ...line.messages.at(-1),
    seq: 100 + i,
    parts,
    metadata: {},
  }));
  const large = { ...line, id: 'large', messages: [...line.messages, ...more] };
  const imported = await cli('import', save(JSON.stringify(large)));
  assert.deepEqual([imported.code, imported.err], [0, '']);
  assert.deepEqual(await recordsOf(client, 'large'), await recordsOf(client, 'chat'));
});

test('a damaged record is refused before anything is stored', async () => {
  const line = { ...JSON.parse(await output('export', 'chat')), id: 'damaged', calls: [{}] };
  const { code, err } = await cli('import', save(JSON.stringify(line)));
  assert.equal(code, 1);
  assert.match(err, /call 1: it is not as an export writes it.*Nothing was stored/s);
});

test("a person's export has the records of her own conversations, and only with a key", async () => {
  const as = (name: string) => ({ 'fastpaca-user': name });
  await ask('contexts/hers', { messages: [user('Mine')], temperature: 0.25 }, 'Yours', as('ada'));
  await client.forUser('bob').context('room').append(user('Secret'));
  await ask('contexts/room', { messages: [user('Shared')] }, 'Ours', as('ada'));
  await client.deleteContext('hers');
  const text = await output('export', '--user', 'ada');
  assert.deepEqual(
    linesOf(text).map(({ id, calls }) => [id, calls?.length]),
    [
      ['hers', 1],
      ['room', undefined],
    ],
  );
  assert.deepEqual(linesOf(await output('export', '--user', 'ada', '--calls')), [
    { messages: [user('Mine'), assistant('Yours')] },
  ]);
  const file = save(text, 'ada.jsonl');
  await output('import', file, '--prefix', 'again-');
  await output('import', file, '--prefix', 'again-');
  assert.equal((await client.context('again-hers').info()).status, 'tombstoned');
  assert.deepEqual(await recordsOf(client, 'again-hers'), await recordsOf(client, 'hers'));
  const { token } = await client.context('chat').token();
  const withToken = (...args: string[]) => run(args, { ...env, FASTPACA_API_KEY: token });
  assert.equal(JSON.parse(outputOf(await withToken('export', 'chat'))).calls, undefined);
  assert.match((await withToken('export', 'chat', '--calls')).err, /only keys reach the records/);
});

test("other tools' formats have each prompt before its first question, and the tools", async () => {
  const called = {
    role: 'assistant',
    content: null,
    tool_calls: [{ id: 'c1', type: 'function', function: { name: 'find', arguments: '{}' } }],
  };
  const history = [user('One'), called, { role: 'tool', tool_call_id: 'c1', content: 'Found' }];
  await ask(
    'contexts/agent',
    { messages: [system('A'), user('One')], tools: [tool('find'), tool('unused')] },
    called,
  );
  await ask(
    'contexts/agent',
    { messages: [system('A'), ...history], tools: [tool('book')] },
    'Done',
  );
  // A longer prompt makes the gateway store the history again.
  const later: object[] = [system('B'), system('Memory'), user('Two')];
  await ask(
    'contexts/agent',
    { messages: later.toSpliced(2, 0, ...history, assistant('Done')) },
    'Again',
  );
  const lines = new Map();
  for (const format of ['openai', 'responses', 'langchain', 'ai-sdk'])
    lines.set(format, {
      ...JSON.parse(await output('export', 'agent', '--format', format)),
      id: format,
    });
  assert.deepEqual(lines.get('openai').messages, [
    system('A'),
    ...history,
    assistant('Done'),
    ...later,
    assistant('Again'),
  ]);
  assert.deepEqual(lines.get('openai').tools, [tool('book'), tool('find')]);
  assert.deepEqual(lines.get('langchain').tools, lines.get('openai').tools);
  assert.deepEqual(lines.get('responses').tools[0], {
    type: 'function',
    ...tool('book').function,
    strict: false,
  });
  assert.deepEqual(lines.get('ai-sdk').tools.book, {
    description: 'About book',
    inputSchema: { type: 'object' },
  });
  await output('import', save([...lines.values()].map((line) => JSON.stringify(line)).join('\n')));
  for (const format of lines.keys()) {
    const roles = await Array.fromAsync(client.context(format).messages(), ({ role }) => role);
    assert.deepEqual([roles[0], ...roles.slice(-4, -2)], ['system', 'system', 'system'], format);
  }
});
