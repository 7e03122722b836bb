/** Authors, a person's export and erasure, and an application's failed calls in the console. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import type { Page, Route } from 'playwright-core';
import { startModel } from '../programs/model.ts';
import { lastTextOf } from '../programs/requests.ts';
import { newDirectory } from '../storage/stores.ts';
import { call, until } from '../support/processes.ts';
import { ConsoleBrowser, KEY } from './setup.ts';

const ADA = '<b>ada</b>&x=1';
const REFUSED = 'Can I pay in two parts?';

const model = await startModel();
const apps = join(newDirectory(), 'apps.json');
await writeFile(apps, JSON.stringify({ batch: { ttl_seconds: 2_592_000, max_usd_per_day: 5 } }));
const browser = await ConsoleBrowser.start(1, {
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_APPS_FILE: apps,
});
after(() => browser.stop());
const { client } = browser;
const { url } = browser.cluster.node(0);
const AUTH = { authorization: `Bearer ${KEY}` };

async function say(id: string, user: string | null, content: string): Promise<void> {
  const message = {
    role: user === null ? 'assistant' : 'user',
    parts: [{ type: 'text', text: content }],
  };
  const headers = user === null ? {} : { 'fastpaca-user': user };
  await client.request({
    method: 'POST',
    path: `/contexts/${id}/messages`,
    body: { message, create: true },
    headers,
  });
}

await client.context('room').update({ metadata: { title: "Bob's plans" } });
await say('room', 'bob', 'Bob asks first.');
await say('room', null, 'The answer to Bob.');
await say('room', ADA, 'My IBAN is DE02.');
await say('room', null, 'Noted: DE02.');
await client.context('room').patchMessageMetadata(2, { vote: 'up' });
await client.context('room').patchMessageMetadata(4, { vote: 'down' });
for (const id of ['own', 'deleted']) {
  await client
    .context(id)
    .update({ metadata: { user_id: ADA, app: 'shop' }, ttl_seconds: 2_592_000 });
  await say(id, ADA, `Words in ${id}.`);
}
await client.context('own').update({ metadata: { title: 'A new title' } });
await client.deleteContext('deleted');

const LIST = `#/conversations?${new URLSearchParams({ user: ADA })}`;

async function erase(page: Page): Promise<void> {
  await page.getByRole('button', { name: 'Erase …' }).click();
  await page.getByRole('button', { name: 'Erase', exact: true }).click();
}

test('a room shows its authors and votes', async () => {
  await browser.inAllViews('authors', '#/conversations/room', async (page) => {
    await page.getByText('voted down').waitFor();
    const headers = (await page.locator('.message > header').allInnerTexts()).join('|');
    assert.match(headers, /by bob.*voted up.*by <b>ada<\/b>&x=1.*voted down/s);
    assert.doesNotMatch(headers, /metadata changed|edited/);
    await page.getByText('shared, no owner').waitFor();
  });
});

test('a conversation shows its retained user and application, and its retention', async () => {
  await browser.inAllViews('retained', '#/conversations/own', async (page) => {
    const facts = page.getByRole('complementary');
    assert.match(await facts.innerText(), /x=1 \(retained\).*shop \(retained\).*30 days/s);
    await facts.getByRole('link', { name: ADA }).click();
    await page.getByRole('row').filter({ hasText: 'Words in deleted.' }).waitFor();
    await page.getByPlaceholder('Ask a question within the filters').waitFor();
  });
});

test("an author leads to her export, which has nobody else's words", async () => {
  await browser.inOneView('#/conversations/room', KEY, async (page) => {
    await page.getByRole('link', { name: ADA }).click();
    const saved = page.waitForEvent('download');
    await page.getByRole('button', { name: 'Export' }).click();
    const text = await readFile(await (await saved).path(), 'utf8');
    assert.match(text, /Words in deleted.*\n.*Words in own.*\n.*My IBAN.*Noted: DE02.*\n$/);
    assert.doesNotMatch(text, /bob/i);
    await page.getByText('Exported 3 conversations.').waitFor();
  });
});

test("a search on a person's list finds her words in a room, and not in others' chats", async () => {
  await say('other-iban', 'bob', 'My IBAN is secret.');
  await browser.inAllViews('person-search', LIST, async (page) => {
    const box = page.getByLabel('Search everything');
    // A question goes to recall, a phrase to the scan.
    for (const q of ['What is her IBAN?', '"IBAN is"']) {
      await box.fill(q);
      await box.press('Enter');
      await page.getByRole('heading', { name: q }).waitFor();
      await page.locator('.search-hit', { hasText: 'My IBAN is DE02.' }).waitFor();
      assert.doesNotMatch(await page.locator('main').innerText(), /secret/);
    }
  });
});

test("a person's page links to her costs", async () => {
  await browser.inAllViews('person', LIST, (page) => page.getByText('Words in own.').waitFor());
  await browser.inOneView(LIST, KEY, async (page) => {
    await page.getByRole('link', { name: 'Costs of this person' }).click();
    await page.getByRole('heading', { name: 'Costs' }).waitFor();
    await page.getByRole('button', { name: `user_id: ${ADA}` }).waitFor();
  });
});

test("an erased person's messages leave the pages that are open", async () => {
  for (const id of ['hall', 'closed-hall']) await say(id, 'bob', 'Bob stays.');
  const ids = ['eve-live', 'eve-paused', 'hall', 'closed-hall'];
  for (const id of ids) await say(id, 'eve', 'I live in Quokka Lane.');
  await client.deleteContext('closed-hall');
  await browser.inOneView('', KEY, async (first) => {
    const pages: Page[] = [];
    // Only the last two tabs keep a stream.
    const links = ['eve-paused', 'closed-hall', 'hall/window?version=2'];
    for (const link of [...links, 'eve-live', 'hall?seq=2']) {
      const page = await first.context().newPage();
      await page.goto(`${url}/console/#/conversations/${link}`);
      await page.getByText('Quokka').waitFor();
      if (link === 'eve-paused') await page.getByRole('button', { name: 'Pause' }).click();
      pages.push(page);
    }
    await client.eraseContexts({ user: 'eve' });
    for (const page of pages) await page.getByText('Quokka').waitFor({ state: 'detached' });
    await pages.at(-1)?.getByText('Bob stays.').waitFor();
  });
});

test("an erased person's words leave a search and a trace that are open", async () => {
  await say('yard', 'bob', 'Bob has seen a numbat.');
  for (const id of ['fay-own', 'yard']) await say(id, 'fay', 'My numbat is called Wombat.');
  await say('porch', 'fay', 'Wombat is in the title.');
  await say('porch', 'bob', 'A numbat on the porch.');
  await browser.inOneView('#/search?q=numbat', KEY, async (search) => {
    await search.getByRole('link', { name: 'Wombat is in the title.' }).waitFor();
    const why = await search.context().newPage();
    await why.goto(`${url}/console/#/conversations/yard/why?q=numbat`);
    for (const page of [search, why]) await page.getByText('is called Wombat').first().waitFor();
    await client.eraseContexts({ user: 'fay' });
    for (const page of [search, why]) {
      await page.getByText('Wombat').first().waitFor({ state: 'detached' });
      await page.getByText('Bob has seen').first().waitFor();
    }
  });
});

test('a search that cannot be repeated shows the error in place of its results, until it can', async () => {
  await say('shed', 'gil', 'The bilby sleeps.');
  await browser.inOneView('#/search?q=bilby', KEY, async (page) => {
    await page.getByRole('link', { name: 'Message #1' }).waitFor();
    const json = { error: 'invalid_request', message: 'No search now.' };
    await page.route('**/v1/search/recent*', (route) => route.fulfill({ status: 400, json }));
    await say('shed', 'gil', 'It wakes.');
    await page.getByText('No search now.').waitFor();
    assert.equal(await page.getByText('sleeps').count(), 0);
    await page.unroute('**/v1/search/recent*');
    await page.getByRole('link', { name: 'Message #1' }).waitFor();
  });
});

test('further results appear even if the search is repeated while they load', async () => {
  await say('old-burrow', 'gil', 'A wombat digs.');
  await say('new-burrow', 'gil', 'A wombat grazes.');
  await browser.inOneView('#/search?q=wombat', KEY, async (page) => {
    const searches = '**/v1/search/recent*';
    await page.route(searches, (route) =>
      route.continue({
        url: route
          .request()
          .url()
          .replace(/limit=\d+/, 'limit=1'),
      }),
    );
    await page.reload();
    await page.getByText('No match').waitFor();
    const messages = page.locator('section', { hasText: 'grazes' });
    await messages.waitFor();
    const held = Promise.withResolvers<Route>();
    await page.route(searches, held.resolve, { times: 1 });
    await messages.getByRole('button', { name: 'Search further back' }).click();
    const route = await held.promise;
    await say('new-burrow', 'gil', 'The wombat rests.');
    await messages.getByText('rests').waitFor();
    await route.fallback();
    await messages.getByText('digs').first().waitFor();
  });
});

test('an erasure says what goes whole and what in part, whatever the filters, and counts both', async () => {
  await browser.inAllViews('erasure-question', `${LIST}&prefix=ow`, async (page) => {
    await page.getByRole('button', { name: 'Erase …' }).click();
    assert.match(
      await page.getByRole('dialog').innerText(),
      /Whole: 2 conversations.*deleted.*A new title.*In part: 1 shared conversation.*Bob's plans/s,
    );
  });
  await browser.inAllViews('erased', LIST, async (page) => {
    await erase(page);
    await page
      .getByText('The erasure is complete: 2 conversations erased whole, 1 in part.')
      .waitFor();
    await page.getByText('No conversation matches.').waitFor();
  });
  const left = JSON.stringify(await Array.fromAsync(client.context('room').messages()));
  assert.match(left, /Bob asks first.*The answer to Bob/);
  assert.doesNotMatch(left, /DE02/);
});

test('an erasure that may have missed something shows the warning, and no success', async () => {
  await browser.inAllViews('erasure-warning', LIST, async (page) => {
    // Only a store with data of an earlier release sends it.
    const headers = { 'fastpaca-warning': 'Some conversations are older.' };
    await page.route(/purge=true/, (route) => route.fulfill({ status: 204, headers }));
    await erase(page);
    await page.getByRole('alert').getByText('Some conversations are older.').waitFor();
    assert.equal(await page.getByText('is complete').count(), 0);
  });
});

test('"Failed today" leads to those calls, also if a later one succeeded', async () => {
  model.play({
    answer: () => 'Hello',
    limitOf: ({ body }) => (lastTextOf(body) === REFUSED ? 'insufficient_quota' : undefined),
  });
  const chats = { fine: ['Hi'], mixed: [REFUSED, 'Hi'], refused: [REFUSED], other: [REFUSED] };
  for (const [id, texts] of Object.entries(chats)) {
    await client.context(id).update({ metadata: { app: id === 'other' ? 'other' : 'support' } });
    for (const content of texts) {
      const body = { model: 'gpt-4o', messages: [{ role: 'user', content }] };
      await call(`${url}/v1/contexts/${id}/chat/completions`, 'POST', body, AUTH);
    }
  }
  const failed = (limit: number) => client.costs({ by: 'context', failed: true, limit });
  await until('the failed calls', async () => (await failed(9)).rows.length === 3);
  const rest = await client.costs({
    by: 'context',
    failed: true,
    cursor: (await failed(1)).next_cursor ?? '',
  });
  assert.deepEqual(
    rest.rows.map(({ key }) => key),
    ['other', 'refused'],
  );
  assert.deepEqual((await client.costs({ failed: true, until: '2020-01-01' })).rows, []);
  await browser.inAllViews('failed-today', '#/applications', async (page) => {
    await page.getByRole('link', { name: '2 failed calls' }).click();
    await page
      .getByText(/A call of gpt-4o failed.*insufficient_quota/)
      .nth(1)
      .waitFor();
    assert.deepEqual(await page.locator('td a').allInnerTexts(), ['mixed', 'refused']);
  });
});

test('an application says what its settings and its limit miss', async () => {
  const context = client.context('elsewhere');
  await context.update({ metadata: { app: 'batch' } });
  await context.usage({ version: 0, model: 'own-model', input_tokens: 100 });
  await browser.inAllViews('uncovered', '#/applications', async (page) => {
    assert.match(
      await page.getByRole('row', { name: 'batch' }).innerText(),
      /No price for own-model.*Retention: 30 days.*do not cover 1 conversation\./s,
    );
  });
});
