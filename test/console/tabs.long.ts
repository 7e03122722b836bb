/** More tabs than a browser has connections for one host. */
import { test } from 'node:test';
import { ConsoleBrowser, KEY } from './setup.ts';

test('seven visible tabs load, and all show a new message', async (t) => {
  const browser = await ConsoleBrowser.start(1);
  t.after(() => browser.stop());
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
