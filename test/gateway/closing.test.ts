/** Calls that reach the gateway of a stopping node, over a connection that is still open. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Gateway } from '../../src/gateway/gateway.ts';
import { call } from '../support/processes.ts';
import { startGateway, user } from './calls/setup.ts';

const { url, stored } = await startGateway();

test('a call after the upstreams were closed is sent to another node, and stores nothing', async (t) => {
  const answer = t.mock.method(Gateway.prototype, 'answer');
  const ask = (text: string) =>
    call(`${url}/v1/contexts/c/chat/completions`, 'POST', { model: 'm', messages: [user(text)] });
  assert.equal((await ask('Q1')).status, 200);
  const before = await stored('c');
  const gateway = answer.mock.calls[0]?.this as Gateway;
  await gateway.close();
  const { status, text } = await ask('Q2');
  assert.equal(status, 503);
  assert.match(text, /This node is stopping/);
  assert.deepEqual(await stored('c'), before);
});
