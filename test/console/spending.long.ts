/** Where the bill alone would mislead: a daily limit that is reached, and the cost of a person. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { bearer } from '../access/setup.ts';
import { newDirectory } from '../storage/stores.ts';
import { json, say, startModel } from '../support/model/index.ts';
import { call } from '../support/processes.ts';
import { ConsoleBrowser, KEY } from './setup.ts';

const model = await startModel();
const apps = join(newDirectory(), 'apps.json');
await writeFile(apps, JSON.stringify({ '*': { max_usd_per_day: 5 } }));
const browser = await ConsoleBrowser.start(1, {
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_APPS_FILE: apps,
});
after(() => browser.stop());
const { client } = browser;
const { url } = browser.cluster.node(0);

/** `cost` null: the model sends no usage. Resolves to the status. */
async function ask(base: string, cost: number | null, user?: string): Promise<number> {
  const choices = [{ message: { role: 'assistant', content: 'Hello' }, finish_reason: 'stop' }];
  model.next.splice(0, 1, (seen) =>
    cost === null ? json(seen, { choices }) : say(seen, 'Hello', { usage: { cost } }),
  );
  const body = { model: 'gpt-4o', user, messages: [{ role: 'user', content: `Hi for ${cost}` }] };
  return (await call(`${url}/v1/${base}/chat/completions`, 'POST', body, bearer(KEY))).status;
}

test('a limit is shown as reached when calls are refused, also below it by the bill', async () => {
  for (const cost of [4.999_999, null]) assert.equal(await ask('apps/hasty', cost), 200);
  assert.equal(await ask('apps/hasty', 0), 429);
  for (const cost of [4, null, 0]) assert.equal(await ask('apps/calm', cost), 200);
  await browser.inAllViews('limit', '#/applications', async (page) => {
    const rowOf = (name: string) => page.getByRole('row', { name }).innerText();
    assert.match(await rowOf('hasty'), /Limit reached.*1 unmeasured call/s);
    assert.doesNotMatch(await rowOf('calm'), /Limit reached/);
  });
});

test("a person's cost has all her own conversations, and no call of a shared room", async () => {
  await client.context('named').update({ metadata: { user_id: 'ada' } });
  await ask('contexts/named', 1);
  // Only the store knows whose these are. They fill more than one page of the list.
  const message = { role: 'user', parts: [{ type: 'text', text: 'Hello' }] };
  const headers = { 'fastpaca-user': 'ada' };
  const chats = Array.from({ length: 60 }, async (_, i) => {
    const path = `/contexts/own-${i}/messages`;
    await client.request({ method: 'POST', path, body: { message, create: true }, headers });
    await client.context(`own-${i}`).usage({ version: 1, model: 'gpt-4o', input_tokens: 40_000 });
  });
  await Promise.all(chats);
  await client.deleteContext('own-0');
  await client.deleteContext('own-1', { purge: true });
  await client.context('room').update({ metadata: { title: 'General' } });
  await ask('contexts/room', 100, 'ada');
  await ask('contexts/room', 200, 'bob');

  await browser.inAllViews('person-cost', '#/conversations?user=ada', async (page) => {
    const line = await page.getByRole('status').filter({ hasText: 'Cost of' }).innerText();
    assert.match(line, /^Cost of ada: \$6\.90, for 60 model calls\. This leaves out erased/);
  });
  await browser.inOneView('#/conversations?user=ada', KEY, async (page) => {
    await page.getByRole('link', { name: '$6.90' }).click();
    assert.match(await page.locator('.cost-totals').innerText(), /\$6\.90\s+60 model calls/);
    await page.goto(`${url}/console/#/conversations?user=bob`);
    await page.getByText('Cost of bob: $0.00, for 0 model calls.').waitFor();
  });
});
