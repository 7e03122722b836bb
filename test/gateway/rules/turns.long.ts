/** Rules of storing and billing that hold in every way through the gateway. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ApiError } from '../../../src/base/errors.ts';
import { refuse } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { textsOf } from '../calls/setup.ts';
import { gateway, rule } from './ways.ts';

const { model, node, url } = gateway;
const FIRST = 'Where is the order that I placed last week, and when will it arrive here?';
const TITLE = { 'fastpaca-task': 'title' };

async function billedCalls(): Promise<number> {
  const { json } = await call(`${url}/v1/costs`);
  return (json['total'] as { calls: number }).calls;
}

rule('the model gets the history, and each message is stored once', async (chat) => {
  await chat.ask([FIRST], 'A1');
  await chat.ask([FIRST, 'A1', 'Q2'], 'A2');
  assert.deepEqual(model.seen[1]?.body[chat.way.member], chat.messagesOf([FIRST, 'A1', 'Q2']));
  const history = [FIRST, 'A1', 'Q2', 'A2'];
  await chat.ask([...history, 'Q3'], 'A3');
  await chat.ask([...history, 'edited'], 'B3');
  assert.deepEqual(await chat.stored(), [[...history, 'edited', 'B3']]);
});

rule('a refused question is taken back', async (chat) => {
  await chat.ask([FIRST], 'A1');
  const { status, text } = await chat.send([FIRST, 'A1', 'Q2'], (seen) => refuse(seen, 'Never.'));
  assert.equal(status, 400);
  assert.match(text, /Never/);
  assert.deepEqual(await chat.stored(), [[FIRST, 'A1']]);
});

rule('a retry with a key gets the stored answer', async (chat) => {
  await chat.ask([FIRST], 'A1', { 'idempotency-key': 'key' });
  await chat.ask([FIRST], 'A1', { 'idempotency-key': 'key' });
  assert.equal(model.seen.length, 1);
  assert.deepEqual(await chat.stored(), [[FIRST, 'A1']]);
});

rule('a marked side request is billed and not stored', async (chat) => {
  const before = await billedCalls();
  await chat.ask([FIRST], 'A1');
  await chat.ask([FIRST, 'A1', 'A title?'], 'T', TITLE);
  assert.deepEqual(await chat.stored(), [[FIRST, 'A1']]);
  assert.equal(await billedCalls(), before + 2);
});

rule('a call outlasts the loss of the reply to its first command', async (chat, t) => {
  const propose = node.router.propose.bind(node.router);
  const { mock } = t.mock.method(node.router, 'propose');
  mock.mockImplementationOnce(async (...proposal) => {
    await propose(...proposal);
    throw new ApiError('timeout', 'The link broke.', { outcome: 'unknown' });
  });
  await chat.ask([FIRST], 'A1');
  assert.deepEqual(await chat.stored(), [[FIRST, 'A1']]);
});

test('a marked side request gets the conversation that it names', async () => {
  const { responses } = gateway.client(null);
  const { id } = await responses.create({ model: 'gpt-4o', input: 'Q1' });
  const request = { model: 'gpt-4o', input: 'A title?', previous_response_id: id };
  await responses.create(request, { headers: TITLE });
  assert.match(textsOf(model.seen.at(-1)?.body['input']).join(), /^Q1,A\d+,A title\?$/);
});
