/** The section "Costs" against a ledger of the calls, and the costs of one conversation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Page } from 'playwright-core';
import type { Client } from '../../sdk/src/index.ts';
import { assertShown, sumOf } from '../service/bill/bill-replay.ts';
import { execute } from '../support/programs.ts';
import { ConsoleBrowser, KEY } from './setup.ts';

/** Dollars for a million tokens, from the providers' price lists. */
const MODELS = [
  { name: 'gpt-4o', price: { input: 2.5, read: 1.25, write: 2.5, output: 10 } },
  { name: 'claude-haiku-4-5', price: { input: 1, read: 0.1, write: 1.25, output: 5 } },
  { name: '<i>our-model</i>', price: null },
] as const;
const USERS = ['u-1', '<b>u&2', null] as const;
const CONVERSATIONS = 24;

/** Three calls in each conversation, over the turn of a month. Only the last has unpriced ones. */
const LEDGER = Array.from({ length: 3 * CONVERSATIONS }, (_, i) => {
  const chat = Math.floor(i / 3);
  const { name: model, price } = MODELS[i % (chat === CONVERSATIONS - 1 ? 3 : 2)] ?? assert.fail();
  const [fresh, read, output] = [100_003 + 7919 * i, 4001 * i, 9001 + 13 * i];
  const write = model.startsWith('claude') ? 20_011 : 0;
  const perMillion =
    price && fresh * price.input + read * price.read + write * price.write + output * price.output;
  return {
    id: `chat-${chat}`,
    user: USERS[chat % USERS.length] ?? null,
    model,
    day: new Date(Date.UTC(2026, 0, 27 + (i % 9))).toISOString().slice(0, 10),
    calls: 1,
    input_tokens: fresh + read + write,
    cached_tokens: read,
    cache_write_tokens: write,
    output_tokens: output,
    usd: perMillion === null ? null : perMillion / 1e6,
  };
});
type Call = (typeof LEDGER)[number];

async function report(client: Client): Promise<void> {
  for (const [step, { id, user, model, day, ...call }] of LEDGER.entries()) {
    if (step % 3 === 0)
      await client.context(id).update({ metadata: user ? { user_id: user } : {} });
    const { input_tokens, cached_tokens, cache_write_tokens, output_tokens } = call;
    const counts = { input_tokens, cached_tokens, cache_write_tokens, output_tokens };
    await client.context(id).usage({ version: 0, step, model, at: `${day}T23:30:00Z`, ...counts });
  }
}

async function assertTotals(page: Page, calls: readonly Call[]): Promise<void> {
  await page.locator('.cost-totals').getByText(`${calls.length} model calls`).waitFor();
  const [cost = '', ...tokens] = await page.locator('.cost-totals strong').allTextContents();
  assertShown([cost, String(calls.length), ...tokens], calls);
}

async function assertTable(
  page: Page,
  name: string,
  groups: ReadonlyMap<string, readonly Call[]>,
): Promise<void> {
  const rows = page.getByRole('table', { name }).locator('tbody tr');
  await rows.nth(groups.size - 1).waitFor();
  const shown = (await rows.allInnerTexts()).map((row) => row.split(/\s*\t\s*/));
  const order =
    name === 'By day'
      ? [...groups].toSorted(([a], [b]) => b.localeCompare(a))
      : [...groups].toSorted(([, a], [, b]) => sumOf(b, 'usd') - sumOf(a, 'usd'));
  assert.deepEqual(
    shown.map(([key]) => key),
    order.map(([key]) => key),
  );
  for (const [key = '', ...cells] of shown) assertShown(cells, groups.get(key) ?? []);
}

const byId = (calls: readonly Call[]): Map<string, Call[]> => Map.groupBy(calls, ({ id }) => id);

test('the section "Costs"', async (t) => {
  const browser = await ConsoleBrowser.start(1);
  t.after(() => browser.stop());
  const { client } = browser;

  await t.test('says how to report calls if there are none', async () => {
    await browser.inAllViews('all-costs-empty', '#/costs', async (page) => {
      await page.getByText('POST /v1/contexts/:id/usage').waitFor();
    });
  });

  await report(client);

  await t.test('equals the ledger in every table, and names the unpriced models', async () => {
    await browser.inAllViews('all-costs', '#/costs', async (page) => {
      await assertTotals(page, LEDGER);
      const notice = 'leaves out 1 model call. No price is known for <i>our-model</i>.';
      await page.getByText(notice).waitFor();
      await page.getByText('These are the costliest 20').getByRole('button').click();
      await assertTable(page, 'By conversation', byId(LEDGER));
      for (const [tab, table, keyOf] of [
        ['Days', 'By day', (one: Call) => one.day],
        ['Metadata', 'By value', (one: Call) => one.user ?? 'Not set'],
        ['Models', 'By model', (one: Call) => one.model],
      ] as const) {
        await page.getByRole('link', { name: tab }).click();
        await assertTable(page, table, Map.groupBy(LEDGER, keyOf));
      }
    });
  });

  await t.test(
    'loads with at most five requests, and one for each of its two pickers',
    async () => {
      await browser.inAllViews('all-costs-metadata', '#/costs?by=metadata', async (page) => {
        await page.getByRole('table', { name: 'By value' }).waitFor();
        const requests: string[] = [];
        page.on('request', (one) => void (one.url().includes('/v1/') && requests.push(one.url())));
        await page.reload();
        await page.getByRole('table', { name: 'By value' }).waitFor();
        assert.ok(requests.length >= 2 && requests.length <= 7, requests.join(' '));
      });
    },
  );

  await t.test('keeps a month, a day and a metadata value in the URL', async () => {
    await browser.inOneView('#/costs?period=2026-02&by=metadata', KEY, async (page) => {
      const february = LEDGER.filter(({ day }) => day.startsWith('2026-02'));
      await assertTotals(page, february);
      await page.getByRole('link', { name: '<b>u&2' }).click();
      await page.reload();
      const ofUser = february.filter(({ user }) => user === '<b>u&2');
      await assertTable(page, 'By conversation', byId(ofUser));
      await page.getByRole('link', { name: 'Days' }).click();
      // The month has as many calls of this user as the day, so their number does not tell the views apart.
      const ofMonth = await page.locator('.cost-totals').elementHandle();
      await page.getByRole('link', { name: '2026-02-01' }).click();
      await ofMonth?.waitForElementState('hidden');
      await assertTotals(
        page,
        ofUser.filter(({ day }) => day === '2026-02-01'),
      );
      await page.getByRole('combobox', { name: 'Period' }).selectOption('Last 30 days');
      await page.getByText('No model call was reported in this period').waitFor();
      await page.goto(page.url().replace('30d', '2001-02-31'));
      await page.getByText('The period "2001-02-31" is not valid').waitFor();
    });
  });

  await t.test('covers the conversations of a limited token', async () => {
    const body = { contexts: ['chat-2*', 'chat-1', 'absent'], rights: ['read'] };
    const { token } = await client.request<{ token: string }>({
      method: 'POST',
      path: '/tokens',
      body,
    });
    await browser.inOneView('#/costs', token, async (page) => {
      const own = LEDGER.filter(({ id }) => /^chat-(2|1$)/.test(id));
      await assertTable(page, 'By conversation', byId(own));
      // Its id is the start of others.
      await page.getByRole('link', { name: 'chat-2', exact: true }).click();
      const usd = sumOf(byId(own).get('chat-2') ?? [], 'usd').toPrecision(3);
      await page.getByText(`Cost of 3 model calls: $${Number(usd)}`).waitFor();
    });
  });

  await t.test('counts unmeasured calls beside unpriced ones, as the command does', async () => {
    const counts = { input_tokens: 1_000_000 };
    for (const id of ['stop-all', 'stop-some']) await client.context(id).update({});
    await client.context('stop-all').usage({ id: 'a', model: 'gpt-5' });
    await client.context('stop-some').usage({ id: 'b', model: 'gpt-4o' });
    await client.context('stop-some').usage({ id: 'c', model: 'gpt-4o', ...counts });
    await client.context('stop-some').usage({ id: 'd', model: 'ours', ...counts });

    await browser.inOneView('#/costs?prefix=stop-', KEY, async (page) => {
      await page.getByText('leaves out 1 model call. No price is known for ours.').waitFor();
      await page.getByText('leaves out 2 unmeasured calls').waitFor();
      await page.getByRole('row', { name: 'stop-some at least $2.50 3' }).waitFor();
      await page.getByRole('row', { name: 'stop-all unmeasured 1' }).getByRole('link').click();
      await page.getByText('leaves out 1 unmeasured call:').waitFor();
      await page.getByRole('row', { name: 'gpt-5 Unmeasured – – – –' }).waitFor();
      assert.doesNotMatch(await page.getByRole('main').innerText(), /NaN|Cost of|No price/);
      await page.goto(page.url().replace('stop-all', 'stop-some'));
      const line = /3 model calls: at least \$2.50. No price .* 1 model call. .* 1 unmeasured call/;
      await page.getByText(line).waitFor();
    });

    const { url } = browser.cluster.node(0);
    const print = async (...flags: string[]): Promise<string> => {
      const args = ['costs', '--url', url, '--by', 'context', '--prefix', 'stop-', ...flags];
      const env = { FASTPACA_API_KEY: KEY };
      const { out, err } = await execute('cli/fastpaca.js', args, { cwd: '.', env });
      assert.match(err, /no price for 1 call.*\n.*no final token counts for 2 unmeasured calls/);
      return out;
    };
    assert.match(await print(), /stop-some .* ≥ 2.50\nstop-all .* unmeasured\nTotal .* ≥ 2.50/);
    const csv = /,unpriced_calls,unmeasured_calls\n"stop-some",.*,,2.5,1,1\n"stop-all",.*,,0,0,1/;
    assert.match(await print('--csv'), csv);
    const row = JSON.parse(await print('--json', '--limit', '1'));
    assert.deepEqual([row.usd, row.unpriced_calls, row.unmeasured_calls], [null, 1, 1]);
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
      await page.getByText('No price is known for 7 model calls').waitFor();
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
