/** The page "Costs", and the way from a cut to its window with masked and shortened results. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConsoleBrowser, skip } from './setup.ts';

test('the costs show the sum of cuts and edits, and lead to their windows', { skip }, async (t) => {
  const browser = await ConsoleBrowser.start(1);
  t.after(() => browser.stop());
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
