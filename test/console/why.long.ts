/** From a conversation to the cut that removed a phrase; how messages look; the unit of tokens. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { ConsoleBrowser, KEY, PHONE } from './setup.ts';

const TURNS = [
  ['Hello, my booking number is B-20431.', 'Thank you, I have found your booking.'],
  ['When can I come?', 'On Friday at 16:00.'],
  ['Do you have winter tyres?', 'Yes, with studs and without.'],
  ['What was my number again?', 'I am sorry, I do not have your number.'],
] as const;
const ARABIC = 'مرحبا، أين طلبي رقم 17؟';
const TABLE =
  'Prices:\n| Tyre | Price |\n|---|--:|\n| **Studs** \\| <b>wide</b> | £46 |\nThat is all.';

const browser = await ConsoleBrowser.start(1);
after(() => browser.stop());

describe('why the model did not know a phrase', () => {
  test('an imported answer has no window', async () => {
    const messages = TURNS[0].map((content, i) => ({ role: i ? 'assistant' : 'user', content }));
    const body = { messages, create: true, imported: {} };
    await browser.client.request({ method: 'POST', path: '/contexts/moved/messages', body });
    await browser.inAllViews('imported', '#/conversations/moved', async (page) => {
      await page.getByRole('article').getByText('imported, window unknown').waitFor();
      await page.getByLabel('Phrase in this conversation').fill('b-20431');
      await page.keyboard.press('Enter');
      await page.getByText('1 answer was imported, so its window is unknown.').waitFor();
      assert.equal(await page.getByRole('link', { name: 'What the model saw' }).count(), 0);
      await page.goto(page.url().replace(/why\?.*/, 'window?version=1'));
      await page.getByText('This window was never sent: answer #2 was imported').waitFor();
    });
  });

  test('an answer says that refused contents were left out', async () => {
    const receipt = { differs: { sent: 1, kept: 1 }, held: 'all', leftOut: { texts: 2, files: 1 } };
    await browser.client.context('refused', {}).append([
      { role: 'user', content: TURNS[0][0] },
      { role: 'assistant', content: TURNS[0][1], metadata: { fastpaca_answer: receipt } },
    ]);
    await browser.inAllViews('left-out', '#/conversations/refused', (page) =>
      page.getByText('without 2 earlier texts and 1 earlier file after a refusal').waitFor(),
    );
  });

  test('a request that differed from the stored window shows no window', async () => {
    const answer = { role: 'assistant', content: TURNS[1][1] };
    const metadata = { fastpaca_answer: { count: 2, differs: { sent: 12, kept: 8 } } };
    await browser.client
      .context('own', {})
      .append([
        { role: 'user', content: TURNS[0][0] },
        { role: 'assistant', content: TURNS[0][1] },
        { role: 'user', content: TURNS[1][0] },
        answer,
        { ...answer, metadata },
      ]);
    await browser.inAllViews('own-request', '#/conversations/own', async (page) => {
      const answers = page.getByRole('article');
      await answers
        .getByText('request differed from the window, 8 of 12 messages')
        .nth(1)
        .waitFor();
      assert.equal(await answers.getByRole('link', { name: 'What the model saw' }).count(), 1);
      await page.getByRole('link', { name: 'What the model saw' }).first().click();
      await page.getByRole('heading', { name: 'The stored window' }).waitFor();
      assert.equal(await page.getByText('Messages sent').count(), 0);
      await page.goto(page.url().replace(/window.*/, 'why?q=b-20431'));
      await page.getByText('For 2 answers, the model got a request that differed').waitFor();
      assert.equal(await page.getByRole('link', { name: 'What the model saw' }).count(), 1);
      await page.goto(page.url().replace(/why\?.*/, 'window?version=3&q=b-20431'));
      await page.getByText('The stored window was never sent for answer #4.').waitFor();
      await page.getByText('different request, cut to 8 of 12 messages.').waitFor();
      assert.equal(await page.getByText(/B-20431|Messages sent|Copy JSON/i).count(), 0);
    });
  });

  test('a phrase leads to the answers without it, and to their windows', async () => {
    const policy = { strategy: 'last_n', config: { limit: 6 } } as const;
    const chat = browser.client.context('booking', { policy });
    for (const [question, answer] of TURNS) {
      await chat.append({ role: 'user', content: question });
      await chat.append({ role: 'assistant', content: answer });
    }
    await browser.inAllViews('why', '#/conversations/booking', async (page) => {
      await page.setViewportSize(PHONE);
      await page.getByLabel('Phrase in this conversation').fill('b-20431');
      await page.keyboard.press('Enter');
      await page.waitForURL(/booking\/why\?q=b-20431$/);
      const lost = page.getByRole('listitem').filter({ hasText: 'Did not have it' });
      await lost.getByRole('link', { name: 'What the model saw' }).click();
      await page.waitForURL(/window\?version=7&q=b-20431$/);
      await page.getByText('The model wrote answer #8 from this window: “I am sorry').waitFor();
      await page.getByText('“b-20431” is not in this window.').waitFor();
      await page.getByText(/The last cut, at version 7, took it from \d+ to \d+/).waitFor();
      await page.goBack();
      await lost.getByText('a cut removed message 1, at version 7').waitFor();
      await page.getByText('The model did not have it for 1 of 4 answers.').waitFor();
      assert.equal(await page.locator('mark').textContent(), 'B-20431');
    });
  });

  test('answers that had the phrase are folded, and a later mention is quoted', async () => {
    const policy = { strategy: 'last_n', config: { limit: 12 } } as const;
    const chat = browser.client.context('long', { policy });
    for (let turn = 0; turn < 8; turn++) {
      await chat.append({ role: 'user', content: turn === 0 ? 'My number is 7.' : 'And?' });
      await chat.append({ role: 'assistant', content: turn === 7 ? 'Your number?' : 'Yes.' });
    }
    await browser.inAllViews('why-folded', '#/conversations/long/why?q=number', async (page) => {
      await page.getByText('There the assistant says: “Your number?”').waitFor();
      await page.getByText('Had it for 5 more answers, #4 to #12').click();
      await page.getByRole('link', { name: 'assistant #12' }).waitFor();
    });
  });

  test('a conversation has tables, Arabic, folded results and a link on each answer', async () => {
    const call = { toolCallId: 'call_1', name: 'track' };
    const output = 'Scanned at the depot. '.repeat(100);
    await browser.client.context('texts', {}).append([
      { role: 'user', content: ARABIC },
      { role: 'assistant', parts: [{ type: 'tool_call', ...call, input: { order: 17 } }] },
      { role: 'tool', parts: [{ type: 'tool_result', ...call, output }] },
      { role: 'assistant', content: TABLE },
    ]);
    await browser.inAllViews('texts', '#/conversations/texts', async (page) => {
      await page.getByRole('cell', { name: 'Studs | <b>wide</b>' }).waitFor();
      await page.getByText('That is all.').waitFor();
      assert.equal(await page.locator('.rich p:dir(rtl)').textContent(), ARABIC);
      await page.getByRole('button', { name: 'Show all 2,200 characters' }).waitFor();
      const links = page.getByRole('article').getByRole('link', { name: 'What the model saw' });
      assert.equal(await links.count(), 2);
    });
  });

  test('lists and code are set as such, and no text is lost, loaded or run', async () => {
    const plain =
      '__init__ a * b * c C:\\_x <img src=x> ![a](http://localhost/a.png) [b](javascript:b)';
    const steps = '1. Run:\n   ```sh\n   npm ci\n   ```\n3. Read http://localhost/a.';
    const nested = '<think>\n```\nf()\n```\n</think>\n\n> *see `g`*\n\n- [x] done';
    const extra = '| a |\n|---|\n| one | two |';
    const contents = [plain, steps, extra, nested, '>'.repeat(2999)];
    await browser.client
      .context('marks', {})
      .append(contents.map((content) => ({ role: 'user', content })));
    await browser.inAllViews('marks', '#/conversations/marks', async (page) => {
      for (const text of [plain, extra, contents.at(-1) ?? ''])
        await page.getByText(text, { exact: true }).last().waitFor();
      assert.equal(await page.locator('.rich li pre').textContent(), 'npm ci');
      assert.equal(
        await page.locator('.rich li[value="3"] a').getAttribute('href'),
        'http://localhost/a',
      );
      assert.equal(await page.locator('.rich > pre').textContent(), 'f()');
      assert.equal(await page.locator('.rich blockquote:has(code)').textContent(), '*see g*');
      assert.equal(await page.locator('.rich li[data-mark="☑"]').textContent(), 'done');
      assert.equal(await page.locator('.rich :is(a, img)').count(), 1);
    });
  });

  test('trigger and target are in the calibrated tokens of the window', async () => {
    const chat = browser.client.context('units', { token_budget: 3000, trigger_ratio: 0.9 });
    for (const repeats of [20, 40, 60]) {
      await chat.append({ role: 'user', content: 'Where is my order? '.repeat(repeats) });
      const { version, messages } = await chat.window();
      const counted = messages.reduce((sum, { token_count: tokens }) => sum + tokens, 0);
      await chat.usage({ version, input_tokens: 200 + Math.round(counted * 1.853) });
    }
    await chat.append({ role: 'assistant', content: 'On its way.' });
    const { calibration } = await chat.info();
    const shown = Math.round(((await chat.window()).messages[0]?.token_count ?? 0) * calibration);
    await browser.inAllViews('units', '#/conversations/units', async (page) => {
      await page.getByText(/^1\.8\d times our tokens/).waitFor({ state: 'attached' });
      await page.getByText(`${shown} tokens`, { exact: true }).waitFor();
      await page.getByRole('link', { name: 'What the model saw' }).first().click();
      await page.getByText('A cut comes above 2,700 tokens, and aims for 1,500').waitFor();
      await page.getByRole('link', { name: 'OpenAI' }).click();
      await page.getByRole('button', { name: /On its way.*≈ \d+ tokens$/ }).waitFor();
    });
  });
});

describe('the layout of an answer', () => {
  const STEPS =
    'Do this:\n\n9. Unplug it.\n10. Wait.\n    - a minute\n\nYou need:\n\n- patience\n- [x] a plug';

  before(async () => {
    const chat = browser.client.context('steps');
    await chat.append({ role: 'user', content: 'The router blinks. What now?' });
    await chat.append({ role: 'assistant', content: STEPS });
    await chat.usage({ version: 1, model: 'gpt-4o', input_tokens: 1200, output_tokens: 40 });
    await chat.patchMessageMetadata(2, { vote: 'up' });
  });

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
          const box = await message.boundingBox();
          await message.hover();
          await message.getByRole('button', { name: 'JSON' }).waitFor();
          assert.deepEqual(await page.evaluate(COVERED), [], `${width} px`);
          assert.equal((await message.boundingBox())?.height, box?.height, `${width} px`);
        }
      }
    });
  });
});
