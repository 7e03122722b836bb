/** The section "Costs": sums over conversations and of one, prices, filters, and what they cover. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Page } from 'playwright-core';
import type { Client } from '../../sdk/src/index.ts';
import { ConsoleBrowser, KEY } from './setup.ts';

const AGENTS = [
  { id: 'small', model: 'gpt-4o', user: 'u-1', scale: 1 },
  { id: 'large', model: 'gpt-4o-mini', user: 'u-1', scale: 3 },
  { id: 'middle', model: 'gpt-4o', user: '<b>u&2', scale: 2 },
];

/** For each unit of scale: 30,000 tokens sent, 10,000 of them cached, and 1,000 of output. */
async function runAgents(client: Client): Promise<void> {
  for (const { id, model, user, scale } of AGENTS) {
    const chat = client.context(id, { token_budget: 100_000, model, metadata: { user_id: user } });
    for (const [turn, name] of ['search_docs', 'get_time'].entries()) {
      const output = 'A line of the result. '.repeat(turn === 0 ? 200 * scale : 2);
      await chat.append([
        { role: 'user', content: 'Look it up.' },
        { role: 'assistant', parts: [{ type: 'tool_use', id: `call_${turn}`, name, input: {} }] },
        { role: 'user', parts: [{ type: 'tool_result', tool_use_id: `call_${turn}`, output }] },
      ]);
      await chat.usage({
        version: (await chat.window()).version,
        input_tokens: 10_000 * (turn + 1) * scale,
        cached_tokens: 10_000 * turn * scale,
        output_tokens: 500 * scale,
      });
    }
  }
}

/** The first two cells of each row. */
async function rowsOf(page: Page, name: string): Promise<string[]> {
  const table = page.getByRole('table', { name });
  await table.waitFor();
  const cells = await table.locator('td:nth-child(-n+2)').allTextContents();
  return cells.map((text) => text.trim());
}

async function savePrices(page: Page, model: string, prices: readonly string[]): Promise<void> {
  const inputs = page.getByRole('group', { name: model }).getByRole('spinbutton');
  for (const [i, price] of prices.entries()) await inputs.nth(i).fill(price);
  await page.getByRole('button', { name: 'Save' }).click();
}

test('the section "Costs"', async (t) => {
  const browser = await ConsoleBrowser.start(1);
  t.after(() => browser.stop());
  const { client } = browser;

  await t.test('says how to report calls if there are none', async () => {
    await browser.inAllViews('all-costs-empty', '#/costs', async (page) => {
      await page.getByText('POST /v1/contexts/:id/usage').waitFor();
    });
  });

  await runAgents(client);

  await t.test('names the costliest conversation and the largest tool', async () => {
    await browser.inAllViews('all-costs', '', async (page) => {
      await page.getByRole('link', { name: 'Costs' }).click();
      await page
        .getByText('costliest conversation is large, with 60,000 tokens not cached')
        .waitFor();
      await page.getByText(/largest tool is search_docs, with 9\d%/).waitFor();
      await page.getByRole('button', { name: 'Enter prices' }).click();
      await savePrices(page, 'gpt-4o-mini', ['1']);
      await page.getByText('gpt-4o-mini needs all three prices').waitFor();
      await savePrices(page, 'gpt-4o-mini', ['1', '0', '0']);
      await page.getByText('leaves out calls without a price: gpt-4o.').waitFor();
      await page.getByRole('button', { name: 'Change prices' }).click();
      await savePrices(page, 'Any model', ['100', '10', '400']);
      await page.getByText('$7.56').first().waitFor();
      await page.reload();
      const expected = ['middle', '$5.00', 'small', '$2.50', 'large', '$0.06'];
      assert.deepEqual(await rowsOf(page, 'By conversation'), expected);
    });
  });

  await t.test('sums results under the name of their call', async () => {
    await browser.inAllViews('all-costs-tools', '#/costs?by=tool', async (page) => {
      const [first, , second, , ...rest] = await rowsOf(page, 'By tool');
      assert.deepEqual([first, second, rest], ['search_docs', 'get_time', []]);
      const largest = page.getByRole('row', { name: /^search_docs/ }).getByRole('link');
      assert.equal(await largest.getAttribute('href'), '#/conversations/large?seq=3');
      await page.getByRole('link', { name: 'search_docs' }).click();
    });
    await browser.inAllViews('all-costs-prices', '#/conversations/small/costs', async (page) => {
      await page.getByRole('button', { name: 'Enter prices' }).click();
      await savePrices(page, 'gpt-4o', ['100', '10', '400']);
      await page.getByText('the calls cost $2.50').waitFor();
      await page.getByRole('button', { name: 'Change prices' }).click();
    });
  });

  await t.test('keeps its filters in the URL', async () => {
    await browser.inOneView('#/costs?by=metadata', KEY, async (page) => {
      assert.deepEqual(await rowsOf(page, 'By value'), ['u-1', '4', '<b>u&2', '2']);
      await page.getByRole('link', { name: '<b>u&2' }).click();
      await page.reload();
      assert.deepEqual(await rowsOf(page, 'By conversation'), ['middle', '2']);
      await page.getByRole('link', { name: 'Cache misses' }).click();
      assert.deepEqual(await rowsOf(page, 'By cause'), [
        'First call',
        '1',
        'Only new messages',
        '1',
      ]);
      await page.getByRole('link', { name: 'Days' }).click();
      await page.getByRole('table', { name: 'By day' }).getByRole('link').first().click();
      assert.equal((await rowsOf(page, 'By conversation'))[0], 'middle');
      assert.match(page.url(), /period=\d{4}-\d\d-\d\d/);
      await page.goto(page.url().replace(/period=[\d-]+/, 'period=2001-01-01'));
      await page.getByText('No model call was reported in this period').waitFor();
      await page.goto(page.url().replace('2001-01-01', '2001-02-31'));
      await page.getByText('The period "2001-02-31" is not valid').waitFor();
    });
  });

  await t.test('covers the conversations of a limited token', async () => {
    const body = { contexts: ['sm*', 'middle', 'absent'], rights: ['read'] };
    const { token } = await client.request<{ token: string }>({
      method: 'POST',
      path: '/tokens',
      body,
    });
    await browser.inOneView('#/costs', token, async (page) => {
      assert.deepEqual(await rowsOf(page, 'By conversation'), ['middle', '2', 'small', '2']);
    });
  });

  await t.test('says that older conversations are missing, and loads them', async () => {
    await client.request({ method: 'DELETE', path: '/contexts/small' });
    for (let i = 0; i < 100; i++) {
      await client
        .context(`new-${i}`, { token_budget: 1000 })
        .append({ role: 'user', content: 'Hi' });
    }
    await browser.inOneView('#/costs', KEY, async (page) => {
      await page.getByText(/Covers only the 100 conversations .*; 0 of them/).waitFor();
      await page.getByRole('link', { name: 'Cover up to 400' }).click();
      await page.getByText('Covers all conversations: 103, of which 3 reported').waitFor();
    });
  });

  await t.test('of one conversation sums cuts and edits, and leads to their windows', async () => {
    const chat = browser.client.context('orders', {
      token_budget: 2400,
      trigger_ratio: 1,
      policy: { strategy: 'skip_parts', config: { mask: true, max_result_tokens: 500 } },
    });
    let last = { version: 0, used_tokens: 0 };
    for (let order = 1; order <= 7; order++) {
      const call = { toolCallId: `call_${order}`, name: 'track_order' };
      const output = 'Scanned at the depot. '.repeat(300);
      if (order === 3) await chat.replace(1, { role: 'user', content: 'Where is my first order?' });
      await chat.append([
        { role: 'user', content: `Where is order ${order}?` },
        { role: 'assistant', parts: [{ type: 'tool_call', ...call, input: { order } }] },
        { role: 'tool', parts: [{ type: 'tool_result', ...call, output }] },
      ]);
      const { version, used_tokens, stable_since_version } = await chat.window();
      const cached_tokens = stable_since_version > last.version ? 0 : last.used_tokens;
      await chat.usage({ version, input_tokens: used_tokens, cached_tokens });
      last = { version, used_tokens };
    }
    const { cut, edit } = (await chat.costs()).by_cause;
    assert.ok(cut.extra_tokens > 0 && edit.extra_tokens > 1000, JSON.stringify({ cut, edit }));
    const sum = `lost ${(cut.extra_tokens + edit.extra_tokens).toLocaleString('en')} cached tokens`;

    await browser.inAllViews('costs', '#/conversations/orders', async (page) => {
      await page.getByRole('main').getByRole('link', { name: 'Costs' }).click();
      await page.getByRole('row', { name: /^track_order/ }).waitFor();
      await page.getByText(sum).waitFor();
      assert.equal(await page.getByRole('link', { name: /^Version/ }).count(), 7);
    });
    await browser.inAllViews('costs-window', '#/conversations/orders/costs', async (page) => {
      await page.locator('tr', { hasText: 'Cut' }).getByRole('link').first().click();
      await page.getByText(new RegExp(`${sum}. For this version the provider .*: cut`)).waitFor();
      await page.getByText('track_order → Scanned').first().waitFor();
      await page.getByText('shortened: mask').first().waitFor();
      await page.getByText('shortened: max_result_tokens').first().waitFor();
    });
  });
});
