/** The frame of all pages, and the question for the key. */
import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import type { Page } from 'playwright-core';
import { ConsoleBrowser, KEY } from './setup.ts';

const browser = await ConsoleBrowser.start(1);
after(() => browser.stop());

describe('the console', () => {
  test('asks for the key, and again if it is wrong', async () => {
    const enter = async (page: Page, key: string): Promise<void> => {
      await page.getByLabel('Key').fill(key);
      await page.getByRole('button', { name: 'Open the console' }).click();
    };
    await browser.inAllViews('key', '', async (page) => {
      await enter(page, 'wrong');
      await page.getByRole('alert').getByText('This is not a key of the node').waitFor();
    }, '');
    await browser.inAllViews('key-entered', '', async (page) => {
      await enter(page, KEY);
      await page.getByRole('heading', { name: 'Conversations' }).waitFor();
      await page.reload();
      await page.getByRole('heading', { name: 'Conversations' }).waitFor();
    }, '');
  });

  test('says "Not found" at an address that names no page', async () => {
    await browser.inAllViews('not-found', '#/conversations/100%', async (page) => {
      for (const link of ['#/%E0%A4', '#/nonsense']) {
        await page.getByRole('heading', { name: 'Not found' }).waitFor();
        await page.getByRole('link', { name: 'Go to the start' }).click();
        await page.getByRole('heading', { name: 'Conversations' }).waitFor();
        await page.evaluate(`location.hash = '${link}'`);
      }
      await page.getByRole('heading', { name: 'Not found' }).waitFor();
    });
  });

  test('a page that was opened during an outage comes after it', async () => {
    await browser.inOneView('', KEY, async (first) => {
      // Failed requests are problems only in the first tab.
      const page = await first.context().newPage();
      await page.goto(first.url());
      const open = (name: string) => page.getByRole('navigation').getByRole('link', { name, exact: true }).click();
      await page.getByText('No conversations yet').waitFor();
      const outage = () => page.route('**/*', (route) => route.abort('connectionrefused'));

      await outage();
      await open('Cluster');
      await page.getByRole('alert').getByText('This node does not answer').waitFor();
      await open('Conversations');
      await page.unrouteAll();
      await open('Cluster');
      await page.getByRole('heading', { name: 'Nodes' }).waitFor();

      await outage();
      await open('API');
      await page.getByRole('alert').getByText('This node does not answer').waitFor();
      await page.unrouteAll();
      await page.getByRole('searchbox').waitFor();

      // A file that stays missing must not reload the console for ever.
      await page.route('**/apps-page.ts', (route) => route.abort());
      await open('Applications');
      await page.getByRole('alert').getByText('could not be loaded').waitFor();
    });
  });

  test('a double click removes one filter', async () => {
    await browser.inOneView('#/conversations?metadata.a=1&metadata.b=2', KEY, async (page) => {
      await page.getByRole('button', { name: 'a: 1' }).dblclick({ delay: 100 });
      assert.match(page.url(), /\?metadata\.b=2$/);
    });
  });

  test('the start page takes at most 150 KB', async () => {
    await browser.inOneView('', KEY, async (page) => {
      await page.getByText('No conversations yet').waitFor();
      const sizes = await page.evaluate<number[]>(`performance.getEntries().filter(({ name }) => name.includes('/console/')).map((entry) => entry.encodedBodySize)`);
      const bytes = sizes.reduce((sum, size) => sum + size, 0);
      assert.ok(bytes > 50_000 && bytes <= 150_000, `${bytes} bytes`);
    });
  });

  // More than a browser has connections for one host. The tests above need an empty store.
  test('seven visible tabs load, and all show a new message', async () => {
    const say = (content: string) =>
      browser.client.context('chat', {}).append({ role: 'user', content });
    await say('Before');
    await browser.inOneView('#/conversations', KEY, async (page) => {
      const tabs = [page];
      while (tabs.length < 7) {
        const tab = await page.context().newPage();
        await tab.goto(tabs.length % 2 === 0 ? page.url() : `${page.url()}/chat`);
        await tab.getByText('Before').first().waitFor();
        tabs.push(tab);
      }
      for (const text of ['First news', 'Second news']) {
        await say(text);
        for (const tab of tabs) await tab.getByText(text).first().waitFor();
      }
    });
  });
});
