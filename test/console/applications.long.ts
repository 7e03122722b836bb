/** The console after a session of the real Codex and a chat with a failing model. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import type { Page } from 'playwright-core';
import { launchCodex, readFile, steady, TASK } from '../programs/codex.ts';
import { startModel, type Request } from '../programs/model.ts';
import { itemsOf, lastTextOf, textOf } from '../programs/requests.ts';
import { createWorkspace } from '../programs/workspace.ts';
import type { Answer } from '../support/model/index.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { call, until } from '../support/processes.ts';
import { ConsoleBrowser, KEY } from './setup.ts';

const SUBTASK = 'Check the prices of f20.py.';
const SUMMARY = 'Ada wants a bicycle for her daughter, and has asked about sizes and delivery.';
const REFUSED = 'Can I pay in two parts?';

const model = await startModel();
const postgres = await PostgresServer.start();
const browser = await ConsoleBrowser.start(1, {
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_ARCHIVER_ENABLED: 'true',
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_ARCHIVE_GRACE_MS: '200',
  FASTPACA_TAIL_KEEP: '5',
  DATABASE_URL: postgres.url,
});
after(() => browser.stop().then(() => postgres.remove()));
const { client } = browser;
const { url } = browser.cluster.node(0);

async function runCodex(): Promise<void> {
  let step = 0;
  const answer = ({ body }: Request): Answer => {
    if (!itemsOf(body).map(textOf).includes(TASK)) return 'The prices of f20.py are right.';
    const namespace = 'multi_agent_v1';
    if (++step === 1) return { name: 'tool_search', arguments: { query: 'spawn agent' } };
    if (step === 2) return { namespace, name: 'spawn_agent', arguments: { message: SUBTASK } };
    return step < 20 ? readFile(step) : 'All prices are right.';
  };
  model.play({ answer, steady, size: 24_000 });
  const launch = { ...launchCodex(`${url}/v1/apps/codex`), env: { FASTPACA_API_KEY: KEY } };
  const { code, err } = await (await createWorkspace()).run(launch);
  assert.equal(code, 0, err);
}

function ask(base: string, texts: readonly string[], headers = {}) {
  const messages = texts.map((content, i) => ({ role: i % 2 ? 'assistant' : 'user', content }));
  const body = { model: 'gpt-4o', user: 'ada', messages };
  const all = { authorization: `Bearer ${KEY}`, ...headers };
  return call(`${url}/v1/${base}/chat/completions`, 'POST', body, all);
}

async function runChats(): Promise<void> {
  const advice = 'A frame of 24 inches fits most children of nine. We have three, from 280 pounds.';
  model.play({
    answer: ({ body }) => ('user' in body ? advice : SUMMARY),
    limitOf: ({ body }) => (lastTextOf(body) === REFUSED ? 'insufficient_quota' : undefined),
  });
  const headers = { 'fastpaca-budget': 600, 'fastpaca-policy': 'summary', 'fastpaca-recall': 150 };
  await ask('contexts/long', ['Do you sell bicycles for children?'], headers);
  await ask('contexts/long', ['My booking number is B-20431.'], headers);
  for (let n = 1; n <= 30; n++) await ask('contexts/long', [`Is model ${n} in stock?`], headers);
  await until('a summary', async () =>
    JSON.stringify(await client.context('long').window()).includes(SUMMARY),
  );
  await ask('contexts/long', ['Which booking number did I give you?'], headers);
  const question = 'Which bicycle fits my daughter? She is nine.';
  assert.equal((await ask('apps/support', [question])).status, 200);
  assert.equal((await ask('apps/support', [question, advice, REFUSED])).status, 429);
}

await runCodex();
await runChats();

const rowOf = (page: Page, text: string) => page.getByRole('row').filter({ hasText: text });

test('the list has applications, users, models, costs and failures, and a session in one piece', async () => {
  await browser.inAllViews('applications', '', async (page) => {
    await rowOf(page, SUBTASK).waitFor();
    const rows = await page.locator('tbody tr').allInnerTexts();
    const lines = rows.map((text) => text.replace(/\s+/g, ' ').trim());
    assert.match(
      lines[0] ?? '',
      /^Which bicycle.* The last call failed: .*insufficient_quota.* app support user ada gpt-4o \$0\.\d+ /,
    );
    assert.match(lines[2] ?? '', /^Read the files.* app codex session …\w+ gpt-5\.5 \$\d/);
    assert.match(lines[3] ?? '', /^Check the prices of f20\.py\. subagent /);
  });
});

test('one click tells what a session cost, with its subagent', async () => {
  const { total } = await client.costs({ metadata: { app: 'codex' } });
  await browser.inAllViews('session', '', async (page) => {
    await page.getByRole('link', { name: /^session/ }).click();
    const line = await page.getByText('Cost of this session').innerText();
    assert.match(line, new RegExp(`for ${total.calls} model calls`));
    assert.ok(Math.abs(Number(/\$([\d.]+)/.exec(line)?.[1]) - (total.usd ?? 0)) < 0.006, line);
    await rowOf(page, 'Which bicycle').waitFor({ state: 'detached' });
    assert.equal(await page.locator('tbody tr').count(), 2);
  });
});

test('one click tells which call failed and why, and how long the others took', async () => {
  await browser.inAllViews('failed-call', '', async (page) => {
    await page.getByRole('link', { name: 'Which bicycle' }).click();
    const failure = /A call of gpt-4o failed: .* quota \(HTTP 429, insufficient_quota\)/;
    await page.locator('.rows > div', { hasText: REFUSED }).getByText(failure).waitFor();
    await page.getByText('This question got no answer').waitFor();
    await page
      .locator('.message.assistant')
      .getByText(/took \d/)
      .waitFor();
  });
});

test('a conversation whose only call failed has its costs, and a vote is no edit', async () => {
  assert.equal((await ask('contexts/refused', [REFUSED])).status, 429);
  await client.context('long').patchMessageMetadata(2, { vote: 'up' });
  await browser.inAllViews('failed-costs', '#/conversations/long', async (page) => {
    await page.getByText('voted up').waitFor();
    await page.goto(`${url}/console/#/conversations/refused/costs`);
    await page.getByText('No call has cost anything.').waitFor();
    await page.getByRole('cell', { name: /The call failed: .*insufficient_quota/ }).waitFor();
  });
});

test('the window page follows its address to another conversation', async () => {
  await browser.inOneView('#/conversations/long/window', KEY, async (page) => {
    await page.getByText(SUMMARY).first().waitFor();
    await page.goto(`${url}/console/#/conversations/refused/window?version=1`);
    await page.getByText(REFUSED).waitFor();
  });
});

test('two clicks tell what the model no longer saw', async () => {
  await browser.inAllViews('window-begins', '', async (page) => {
    await page.getByRole('link', { name: TASK }).click();
    await page.getByText(/The model no longer sees \d+ of \d+ messages/).waitFor();
    await page.getByRole('link', { name: 'Go to where the window begins' }).click();
    await page.getByText('The window begins here.').waitFor();
  });
});

test('a conversation shows the summary of its window, and what was recalled', async () => {
  await browser.inAllViews('summary', '#/conversations/long', async (page) => {
    await page.getByRole('link', { name: 'Go to where the window begins' }).click();
    await page.locator('.window-mark', { hasText: SUMMARY }).waitFor();
    await page.getByRole('button', { name: 'Newest' }).click();
    await page
      .locator('.window-mark', { hasText: /Recalled for this question.*B-20431/s })
      .waitFor();
  });
});

test('a question without an answer says so, and an archived one is still the title', async () => {
  const chat = client.context('archived', { budget: 100 });
  for (let n = 1; n <= 41; n++)
    await chat.append({ role: n % 2 ? 'user' : 'assistant', content: `Text number ${n}.` });
  await until('the trim', async () => (await chat.info()).trimmed_seq > 16);
  await browser.inOneView('', KEY, async (page) => {
    await page.getByRole('link', { name: 'Text number 1.' }).click();
    await page.getByRole('button', { name: 'Newest' }).click();
    await page.getByText('This question has no answer.').waitFor();
    await chat.append({ role: 'assistant', content: 'Here it is.' });
    await page.getByText('This question has no answer.').waitFor({ state: 'detached' });
  });
});

test('costs are split by application, and show the calls without a conversation', async () => {
  assert.equal((await ask('apps/gone', ['Forget this.'])).status, 200);
  for await (const { id } of client.contexts({ metadata: { app: 'gone' } }))
    await client.deleteContext(id, { purge: true });
  await until('the purge', async () => (await client.costs()).without_context?.calls === 1);
  await browser.inAllViews('costs-applications', '#/costs', async (page) => {
    await page.getByText('for 1 model call without a conversation').waitFor();
    await page.locator('main').getByRole('link', { name: 'Applications' }).click();
    const names = page.getByRole('table', { name: 'By application' }).locator('td.name');
    await names.first().waitFor();
    assert.deepEqual((await names.allInnerTexts()).toSorted(), [
      'Not set',
      'codex',
      'gone',
      'support',
    ]);
  });
});
