/** `fastpaca export` of model calls, and the import of their records into another node. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { startModel } from '../../support/model/index.ts';
import { save } from '../files-fixtures.ts';
import { startLocalNode } from '../local-node.ts';
import { outputOf } from '../setup.ts';
import {
  asking,
  assistant,
  first,
  firstAnswer,
  KEY,
  linesOf,
  recordChat,
  recordsOf,
  second,
  SEED,
  tools,
  user,
} from './recorded-chat.ts';

const model = await startModel();
const { url, client, cli, output } = await startLocalNode(KEY, {
  FASTPACA_UPSTREAM_URL: model.url,
});
const ask = asking(url, model);
const ids = await recordChat(ask);
const LINES = [
  { messages: [...first, assistant('First')], tools },
  { messages: [...second, assistant('Poor')], tools },
  { messages: [...second, assistant('Good')], tools },
];

test('each call is a line for fine-tuning, and labels and votes select', async () => {
  await client.context('chat').patchMessageMetadata(ids[2] ?? '', { vote: 'up' });
  const selected = async (...args: string[]) => linesOf(await output('export', '--calls', ...args));
  assert.deepEqual(await selected('chat'), LINES);
  assert.deepEqual(await selected('--label', 'prompt=v2'), LINES.slice(1));
  assert.deepEqual(await selected('chat', '--answer', 'vote=up', '--since', '1h'), LINES.slice(2));
});

test('--with-parameters keeps the whole request, and an interrupted file begins again', async () => {
  const file = save('', 'replay.jsonl');
  save('{"messages":[]}\n', 'replay.jsonl.calls.part');
  assert.match(
    await output('export', 'chat', '--calls', '--with-parameters', '-o', file),
    /^Saved 3 calls/,
  );
  const text = readFileSync(file, 'utf8');
  assert.ok(text.includes(`"seed":${SEED}`));
  assert.deepEqual(linesOf(text)[0], {
    model: 'gpt-4o',
    seed: Number(SEED),
    tools,
    messages: [...first, firstAnswer],
  });
});

test('a line has the answer as the provider wrote it, in any API, and omissions are counted', async () => {
  await ask('contexts/apis/responses', { input: 'Hi' }, 'Hello');
  await ask(
    'contexts/apis/v1/messages',
    { messages: [user('Again')], max_tokens: 9 },
    'Still here',
  );
  await ask('contexts/apis', { messages: [user('Title?')] }, 'Hi', { 'fastpaca-task': 'title' });
  await client.context('apis').usage({ id: 'of-an-adapter', input_tokens: 5 });
  await client.context('apis').replace(2, assistant('Edited'));
  const ended = await cli('export', 'apis', '--calls');
  const [responses, messages, other] = linesOf(outputOf(ended));
  assert.partialDeepStrictEqual(responses, {
    model: 'gpt-4o',
    input: [{ role: 'user' }, { type: 'message', role: 'assistant', content: [{ text: 'Hello' }] }],
  });
  assert.partialDeepStrictEqual(messages.messages.at(-1), {
    role: 'assistant',
    content: [{ text: 'Still here' }],
  });
  assert.equal(other, undefined);
  assert.match(ended.err, /left out 2 calls whose request was not recorded/);
});

test('records follow an import into another node, which can be repeated and continued', async () => {
  const other = await startLocalNode(KEY, { FASTPACA_UPSTREAM_URL: model.url });
  const file = save(await output('export', 'chat'), 'chat.jsonl');
  const imported = await other.cli('import', file, '--id', 'copy');
  assert.deepEqual([imported.code, imported.err], [0, '']);
  await other.output('import', file, '--id', 'copy');
  assert.deepEqual(await recordsOf(other.client, 'copy'), await recordsOf(client, 'chat'));
  const stored = await Array.fromAsync(
    other.client.context('copy').calls(),
    (each) => each.answer_seqs,
  );
  assert.deepEqual(stored, [[3], [], [5]]);
  const copied = await other.cli('export', 'copy', '--calls', '--with-parameters');
  assert.ok(copied.out.includes(`"seed":${SEED}`));
  assert.match(copied.err, /left out 1 call without a whole answer/);
  // Its labels become the base of the copy's next call.
  await asking(other.url, model, 'other')('contexts/copy', { messages: [user('Title?')] }, 'Hi', {
    'fastpaca-task': 'title',
    'fastpaca-labels': 'a=b',
  });
  await ask('contexts/chat', { messages: [...second, assistant('Good'), user('Three')] }, 'Last');
  await other.output('import', save(await output('export', 'chat'), 'chat.jsonl'), '--id', 'copy');
  assert.deepEqual(
    (await recordsOf(other.client, 'copy')).toSpliced(3, 1),
    await recordsOf(client, 'chat'),
  );
  assert.equal((await other.client.context('copy').costs()).total.calls, 5);
});
