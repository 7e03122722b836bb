/** The layout of an answer: the markers of its lists, and the controls in its header. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { ConsoleBrowser, KEY } from './setup.ts';

const browser = await ConsoleBrowser.start(1);
after(() => browser.stop());

const STEPS =
  'Do this:\n\n9. Unplug it.\n10. Wait.\n    - a minute\n\nYou need:\n\n- patience\n- [x] a plug';
const chat = browser.client.context('steps');
await chat.append({ role: 'user', content: 'The router blinks. What now?' });
await chat.append({ role: 'assistant', content: STEPS });
await chat.usage({ version: 1, model: 'gpt-4o', input_tokens: 1200, output_tokens: 40 });
await chat.patchMessageMetadata(2, { vote: 'up' });

/** The texts in headers that the further controls of their message overlap. */
const COVERED = `[...document.querySelectorAll('.message > header')].flatMap((header) => {
  const more = header.querySelector('.more').getBoundingClientRect();
  const overlaps = ({ left, right, top, bottom }) =>
    left < more.right && more.left < right && top < more.bottom && more.top < bottom;
  const others = [...header.querySelectorAll(':scope > :not(.more)')];
  return others.filter((one) => overlaps(one.getBoundingClientRect())).map((one) => one.innerText);
})`;

test("an answer's lists have their numbers and bullets", async () => {
  await browser.inAllViews('lists', '#/conversations/steps?seq=2', async (page) => {
    await page.getByText('patience').waitFor();
    const markers = await page.evaluate(
      `[...document.querySelectorAll('.rich li')].map((li) => getComputedStyle(li).listStyleType)`,
    );
    assert.deepEqual(markers, ['decimal', 'decimal', 'circle', 'disc', 'disc']);
  });
});

test('the button "JSON" covers nothing at any width, and moves nothing when it appears', async () => {
  await browser.inOneView('#/conversations/steps', KEY, async (page) => {
    await page.getByText('1,200 tokens in').waitFor();
    for (const message of await page.getByRole('article').all()) {
      for (let width = 660; width <= 1260; width += 60) {
        await page.mouse.move(0, 0);
        await page.setViewportSize({ width, height: 900 });
        const before = await message.boundingBox();
        await message.hover();
        await message.getByRole('button', { name: 'JSON' }).waitFor();
        assert.deepEqual(await page.evaluate(COVERED), [], `${width} px`);
        assert.equal((await message.boundingBox())?.height, before?.height, `${width} px`);
      }
    }
  });
});
