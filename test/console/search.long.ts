/** The search box, without and with an archive, and the first steps in an empty store. */
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { after, test } from 'node:test';
import type { Page } from 'playwright-core';
import { until } from '../support/processes.ts';
import { openDatabase } from '../support/postgres/postgres.ts';
import { ConsoleBrowser, KEY } from './setup.ts';

function noon(daysAgo: number): string {
  const now = new Date();
  return new Date(now.getFullYear(), now.getMonth(), now.getDate() - daysAgo, 12).toISOString();
}

async function fill({ client }: ConsoleBrowser): Promise<void> {
  const metadata = { customer: 'Maria <b>Lopez</b>', email: 'maria@example.com' };
  await client.context('trip-17', { metadata }).append([
    { role: 'user', content: 'Maria here. I need a booking for May.', inserted_at: noon(3) },
    { role: 'user', content: 'Maria again: my booking number is QX-4471.', inserted_at: noon(1) },
  ]);
  await client.context('other').append([{ role: 'user', content: 'Cancel my booking, please.' }]);
}

async function searchYesterday(page: Page): Promise<void> {
  const box = page.getByLabel('Search everything');
  await box.waitFor();
  await page.keyboard.press('Control+k');
  await page.keyboard.type('booking');
  await page.keyboard.press('Enter');
  await until('three messages', async () => (await page.locator('.search-hit').count()) === 3);
  await page.getByRole('link', { name: 'Yesterday' }).click();
  await until('one message', async () => (await page.locator('.search-hit').count()) === 1);
  await box.fill('maria');
  await page.waitForURL(/#\/search\?q=maria&when=yesterday$/);
  await page.reload();
  await page.getByText('Maria <b>Lopez</b>').waitFor();
  const target = (name: string) => page.getByRole('link', { name }).getAttribute('href');
  assert.equal(await target('Message #2'), '#/conversations/trip-17?seq=2&q=maria');
  assert.equal(await target('Did the model know this?'), '#/conversations/trip-17/why?q=maria');
}

const browser = await ConsoleBrowser.start(1, { FASTPACA_REQUEST_TIMEOUT_MS: '60000' });
after(() => browser.stop());

test('an empty store says how to begin; the box then finds without Postgres', async () => {
  const run = async (page: Page, commands: readonly string[]): Promise<void> => {
    const env = { PATH: process.env['PATH'], HOME: process.env['HOME'], FASTPACA_API_KEY: KEY };
    for (const command of commands) execSync(command, { env, stdio: 'pipe' });
    await page.getByRole('link', { name: 'My name is Ada.' }).waitFor();
  };
  await browser.inAllViews('first-steps', '', (page) => page.locator('pre').first().waitFor());
  for (const link of ['#/?tenant=acme', '']) {
    await browser.inOneView(link, KEY, async (page) => {
      await page.getByText('set FASTPACA_API_KEY to your key').waitFor();
      // The samples go only to the tenant, where the searches below do not see them.
      await run(page, (await page.locator('pre').allInnerTexts()).slice(0, link ? 2 : 1));
      if (link) await page.getByText('bike-shop-1').waitFor();
    });
  }
  assert.equal((await browser.client.context('demo').info()).message_count, 1);

  await fill(browser);
  await browser.inAllViews('search', '', async (page) => {
    await searchYesterday(page);
    await page.getByText('Searched all 3 conversations that changed since').nth(1).waitFor();
  });
  await browser.client.context('demo').append(Array(3).fill({ role: 'user', content: 'Hello' }));
  await browser.inOneView('#/search?q=hello', KEY, async (page) => {
    await page.getByRole('link', { name: 'Look for older matches' }).waitFor();
  });
  for (let i = 0; i < 25; i++) {
    await browser.client.context(`chat-${i}`).append([{ role: 'user', content: 'Another one' }]);
  }
  await browser.inAllViews('search-further', '#/conversations?q=other', async (page) => {
    await page.getByRole('link', { name: 'Open the conversation other' }).waitFor();
    await page.getByText('Searched 20 conversations that changed last, back to').waitFor();
    await page.getByRole('button', { name: 'Search further back' }).click();
    await page.getByText('The same passage is in 24 more conversations').click();
    assert.equal(await page.locator('.search-hit').count(), 1);
    await page.locator('details p', { hasText: /Another one\s*chat-0$/ }).waitFor();
    await page.getByRole('link', { name: 'From … to …' }).click();
    await page.getByLabel('Before').fill('2020-01-01T00:00');
    await page.getByText('No match.').nth(1).waitFor();
  });

  await browser.client.context('trip-17').append([{ role: 'user', content: 'A seat <img src=x>' }]);
  const list = '#/conversations?metadata.email=maria@example.com';
  await browser.inAllViews('search-question', list, async (page) => {
    const box = page.getByLabel('Search everything');
    await box.fill('Which numbers did her bookings and seats have?');
    await box.press('Enter');
    await page.getByText('Searched the one conversation. The best passages come first.').waitFor();
    await page.getByText('A seat <img src=x>').waitFor();
    await page.locator('mark', { hasText: 'number' }).waitFor();
    await page.getByRole('link', { name: 'Message #2' }).click();
    await page.waitForURL(/#\/conversations\/trip-17\?seq=2&q=/);
    await page.getByRole('link', { name: 'Search', exact: true }).click();
    await page.getByRole('button', { name: 'context: trip-17' }).waitFor();
    await box.fill('"booking for"');
    await page.locator('mark', { hasText: 'booking for' }).waitFor();
    assert.equal(await page.locator('.search-hit').count(), 1);
    await page.route('**/v1/recall?*', async (route) => {
      const json = await (await route.fetch()).json();
      await route.fulfill({ json: { ...json, searched: { contexts: 1, complete: false } } });
    });
    await box.fill('her bookings');
    await page.locator('.notice', { hasText: 'The search is incomplete' }).waitFor();
  });
});

test('Enter searches again', async () => {
  const say = (content: string) => browser.client.context('demo').append({ role: 'user', content });
  await browser.inOneView('#/search?q=echidna', KEY, async (page) => {
    await page.getByText('No match').nth(1).waitFor();
    await say('My echidna is late');
    await page.getByLabel('Search everything').press('Enter');
    await page.getByRole('link', { name: 'Did the model know this?' }).click();
    await page.getByText('My echidna is late').waitFor();
    await say('The echidna has come');
    await page.getByLabel('Phrase in this conversation').press('Enter');
    await page.getByText('The echidna has come').waitFor();
  });
});

test('results have titles', async () => {
  const { client } = browser;
  const titled = client.context('c-1', { metadata: { title: 'Pets at home' } });
  await titled.append({ role: 'user', content: 'A numbat eats termites.' });
  await client.context('c-2').append([
    { role: 'user', content: 'Which animal has stripes?' },
    { role: 'assistant', content: 'The numbat.' },
  ]);
  await browser.inAllViews('search-titles', '#/search?q=numbat', async (page) => {
    await page.getByRole('link', { name: 'Pets at home' }).waitFor();
    await page.getByRole('link', { name: 'Which animal has stripes?' }).waitFor();
  });
});

test('a hit opens at its match, at the end of a long text or of tool data', async () => {
  const filler = 'Nothing of interest stands in this line.\n\n'.repeat(200);
  const others = Array.from({ length: 10 }, () => ({ role: 'user', content: filler }));
  const output = [...Array.from({ length: 80 }, (_, row) => ({ row })), { code: 'YP70WJ' }];
  await browser.client
    .context('long')
    .append([
      ...others,
      { role: 'assistant', content: `${filler}The code is **ZQ81XK**.` },
      ...others,
      { role: 'tool', parts: [{ type: 'tool_result', toolCallId: 'a', output }] },
    ]);
  for (const code of ['ZQ81XK', 'YP70WJ']) {
    await browser.inAllViews(`search-hit-${code}`, `#/search?q=${code}`, async (page) => {
      await page.getByRole('link', { name: 'Message #' }).click();
      const match = page.locator('.selected mark:focus', { hasText: code });
      await match.waitFor();
      // Rows that are measured later must not move it away.
      await page.evaluate('new Promise((done) => requestIdleCallback(done))');
      const { y } = (await match.boundingBox()) ?? assert.fail();
      assert.ok(y > 50 && y < 850, `the match is at ${y}`);
    });
  }
});

test('with Postgres the box finds messages in the archive', async (t) => {
  const postgres = await openDatabase();
  const archived = await ConsoleBrowser.start(1, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
    DATABASE_URL: postgres.url,
  });
  t.after(async () => {
    await archived.stop();
    await postgres.close();
  });
  await fill(archived);
  const found = (): Promise<unknown[]> => Array.fromAsync(archived.client.search('booking'));
  await until('the index', async () => (await found()).length === 3);
  await archived.inAllViews('search-archive', '', async (page) => {
    await searchYesterday(page);
    await page.getByText('Searched all messages in the archive.').waitFor();
  });
});
