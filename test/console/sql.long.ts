/** The console, the API and SQL show one bill. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { Agent, assertCallsAgree, startAgentModel } from '../archiver/traffic.ts';
import { assertShown } from '../service/bill/bill-replay.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { ConsoleBrowser, KEY } from './setup.ts';

const postgres = await PostgresServer.start();
const browser = await ConsoleBrowser.start(1, {
  FASTPACA_ARCHIVER_ENABLED: 'true',
  DATABASE_URL: postgres.url,
  FASTPACA_UPSTREAM_URL: await startAgentModel(),
});
after(() => browser.stop().then(() => postgres.remove()));

test('after forks, failures and retries', async () => {
  const { url } = browser.cluster.node(0);
  const headers = { authorization: `Bearer ${KEY}` };
  const agent = new Agent(url, 'ann', headers);
  for (let turn = 0; turn < 4; turn++) {
    await agent.refund();
    await agent.together();
    await agent.mishaps();
  }
  // Going back by several turns forks the conversation.
  agent.messages.splice(5);
  await agent.mishaps();
  const usage = { id: 'large', model: 'gpt-4o', input_tokens: 900_000, output_tokens: 70_000 };
  await browser.client.context('reported').update({});
  await browser.client.context('reported').usage({ version: 0, ...usage });
  await assertCallsAgree(postgres, url, headers);
  assert.notDeepEqual(await postgres.query('SELECT FROM messages WHERE is_copy'), []);

  const calls = await postgres.query<Parameters<typeof assertShown>[1][number]>(`
    SELECT 1 AS calls, input_tokens::int, cached_tokens::int, cache_write_tokens::int, output_tokens::int, usd::float8
    FROM calls WHERE NOT refused`);
  await browser.inOneView('#/costs', KEY, async (page) => {
    await page.locator('.cost-totals').getByText(`${calls.length} model calls`).waitFor();
    const [cost = '', ...tokens] = await page.locator('.cost-totals strong').allTextContents();
    assertShown([cost, String(calls.length), ...tokens], calls);
  });
});
