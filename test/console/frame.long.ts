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

  test('the start page takes at most 150 KB', async () => {
    await browser.inOneView('', KEY, async (page) => {
      await page.getByText('No conversations yet').waitFor();
      const sizes = await page.evaluate<number[]>(`performance.getEntries().filter(({ name }) => name.includes('/console/')).map((entry) => entry.encodedBodySize)`);
      const bytes = sizes.reduce((sum, size) => sum + size, 0);
      assert.ok(bytes > 50_000 && bytes <= 150_000, `${bytes} bytes`);
    });
  });
});
