/** Calls that the upstream refused stay out of `model_calls`, and hold up none of the others. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { user } from '../gateway/calls/setup.ts';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { json, startModel } from '../support/model/index.ts';
import { queryOnce } from '../support/postgres/postgres.ts';
import { call, until } from '../support/processes.ts';

const model = await startModel();
const { cluster, postgres: database } = await startArchivedCluster(1, {
  FASTPACA_UPSTREAM_URL: model.url,
});
const context = `${cluster.node(0).url}/v1/contexts/c`;

test('SQL counts the calls that the API sums', async () => {
  const chat = async (content: string): Promise<number> => {
    const body = { model: 'gpt-4o', messages: [user(content)] };
    return (await call(`${context}/chat/completions`, 'POST', body)).status;
  };
  const isArchived = async (): Promise<boolean> => {
    const { json: info } = await call(context);
    return info['archived_seq'] === info['last_seq'];
  };
  model.next.push((seen) => json(seen, { error: { code: 'rate_limit_exceeded' } }, 429));
  assert.equal(await chat('one'), 429);
  await until('a flush with only the refused call', isArchived);
  assert.equal(await chat('two'), 200);

  const archived = () => queryOnce(database.url, 'SELECT unmeasured FROM model_call_messages');
  await until('the paid call', async () => (await archived()).some((row) => !row['unmeasured']));
  assert.deepEqual(await archived(), [{ unmeasured: false }]);
  const { text } = await call(`${context}/costs?include=failed`);
  assert.match(text, /"status":"failed","error":\{"status":429,"code":"rate_limit_exceeded"\}/);
});

test('SQL has the amount that the upstream charged', async () => {
  const choices = [{ index: 0, message: { role: 'assistant', content: 'A' } }];
  const usage = { prompt_tokens: 20, completion_tokens: 5, cost: 0.0114 };
  model.next.push((seen) => json(seen, { choices, usage }));
  await call(`${context}/chat/completions`, 'POST', { model: 'own', messages: [user('three')] });
  const archived = () =>
    queryOnce(database.url, 'SELECT charged_usd FROM model_call_messages ORDER BY version');
  await until('the second paid call', async () => (await archived()).length === 2);
  assert.deepEqual(await archived(), [{ charged_usd: null }, { charged_usd: '0.0114' }]);
});
