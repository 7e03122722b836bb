/** The examples as users start them. The chat runs in a real browser. */
import assert from 'node:assert/strict';
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import type { Browser, Page } from 'playwright-core';
import { createClient } from '../../sdk/src/index.ts';
import { launchChromium } from '../support/chromium.ts';
import { setHidden } from '../console/visibility.ts';
import { freePort } from '../support/ports.ts';
import { startCluster, until } from '../support/processes.ts';
import { ROOT } from '../support/programs.ts';

const cluster = await startCluster(1);

describe('the example chat', () => {
  const problems: string[] = [];
  let app: ChildProcess;
  let browser: Browser;
  let page: Page;
  before(async () => {
    const port = await freePort();
    app = spawn('npm', ['run', '--silent', 'example:chat'], { cwd: ROOT, detached: true, env: { ...process.env, CHAT_PORT: String(port), FASTPACA_URL: cluster.node(0).url, MOCK_WORD_MS: '50', OPENAI_BASE_URL: undefined, MODEL: undefined }, stdio: ['ignore', 'pipe', 'inherit'] });
    const [greeting] = await once(app.stdout ?? assert.fail(), 'data');
    browser = await launchChromium();
    page = await browser.newPage({ viewport: { width: 1000, height: 700 } });
    page.on('pageerror', ({ message }) => problems.push(message));
    // The store answers 404 until the first question creates the chat.
    page.on('console', (message) => void (message.type() === 'error' && !(message.text().includes('404') && message.location().url.includes('/v1/contexts/')) && problems.push(message.text())));
    await page.goto(/http:\S+/.exec(String(greeting))?.[0] ?? '');
  });
  after(async () => {
    await browser?.close();
    // npm and the server that it started.
    if (app?.pid !== undefined) process.kill(-app.pid);
  });

  const texts = (): Promise<string[]> => page.locator('article p').allTextContents();
  const ask = async (text: string): Promise<void> => {
    await page.fill('input', text);
    await page.click('#send');
  };
  /** Waits for the end of an answer that contains the words. */
  const answered = (words: string): Promise<void> => until(`an answer with ${words}`, async () => new RegExp(`${words}.*to a real one`).test((await texts()).at(-1) ?? '') && (await page.locator('footer').textContent()) !== '' && !(await page.locator('#stop').isVisible()), 60_000);

  test('goes on after a reload in the middle of an answer, and in a second tab', async () => {
    await ask('first question');
    await until('half of the answer', async () => (await texts()).at(-1)?.includes('mock') === true);
    await page.reload();
    const other = await browser.newPage();
    await other.goto(page.url());
    await answered('');
    await until('the answer in the other tab', async () => (await other.locator('article p').allTextContents()).at(-1) === (await texts()).at(-1));
    await other.close();
    assert.equal((await texts()).length, 2);
  });

  test('stops, regenerates, edits and branches', async () => {
    // Many words, so that the answer is still running at the click.
    await ask(`second question ${'. '.repeat(90)}`);
    await until('the answer', async () => (await texts()).at(-1)?.includes('You said: “second question') === true);
    await page.click('#stop');
    await page.getByText('Stopped.').waitFor();
    await page.locator('article').last().getByText('Regenerate').click();
    await answered('');
    assert.equal((await texts()).length, 4);

    page.once('dialog', (dialog) => void dialog.accept('another question'));
    await page.locator('article[data-role=user]').last().getByText('Edit').click();
    await answered('another question');
    assert.deepEqual((await texts()).filter((_, i) => i % 2 === 0), ['first question', 'another question']);

    await page.locator('article').nth(1).getByText('Branch').click();
    await until('the branch', async () => (await texts()).length === 2 && (await page.locator('nav a').count()) === 2);
  });

  test('lists chats by their last message, which a vote is not, in pages and without deleted ones', async () => {
    const client = createClient({ baseUrl: cluster.node(0).url });
    const titles = (): Promise<string[]> => page.locator('nav a').allTextContents();
    const lists = (first: string, count: number): Promise<void> => until(`${count} chats from ${first}`, async () => (await titles())[0] === first && (await titles()).length === count);
    for (let i = 0; i < 20; i++) await client.context(`chat-${i + 10}`, { metadata: { user_id: 'demo', title: `Chat ${i}` } }).append({ role: 'user', content: 'Hi' });
    for (const vote of ['Bad', 'Good']) {
      await page.getByRole('button', { name: vote }).click();
      await page.getByRole('button', { name: vote, pressed: true }).waitFor();
    }
    await page.reload();
    await page.getByRole('button', { name: 'Good', pressed: true }).click();
    await page.getByRole('button', { name: 'Good', pressed: false }).waitFor();
    await lists('Chat 19', 20);
    await page.click('#more');
    await lists('Chat 19', 22);
    await page.getByLabel('Delete').first().click();
    await lists('Chat 18', 21);
    await ask('back on top');
    await lists('first question', 21);
    await answered('back on top');
    const other = await browser.newPage();
    await other.goto(new URL('#chat-29', page.url()).href);
    await other.getByText('This chat was deleted.').waitFor({ timeout: 20_000 });
    await other.close();
  });

  test('the sidebar follows what others write, keeps its order under the pointer, and has no feed while it is hidden', async () => {
    const client = createClient({ baseUrl: cluster.node(0).url });
    const write = (title: string): Promise<unknown> => client.context(`chat-${title}`, { metadata: { user_id: 'demo', title } }).append({ role: 'user', content: 'Hi' });
    const link = (name: string) => page.locator('nav').getByRole('link', { name, exact: true });
    for (const title of ['given', 'erased']) await write(title);
    await link('erased').hover();
    await write('newer');
    await client.context('chat-given').update({ metadata: { user_id: 'other' } });
    await link('given').waitFor({ state: 'detached' });
    assert.equal(await page.locator('nav a').first().textContent(), 'erased');
    await page.hover('input');
    await link('newer').waitFor();

    const closed = page.waitForEvent('requestfailed', (request) => request.url().includes('/v1/changes'));
    await setHidden(page, true);
    await closed;
    await client.deleteContext('chat-erased', { purge: true });
    await setHidden(page, false);
    await link('erased').waitFor({ state: 'detached' });

    const upgraded = await browser.newPage();
    await upgraded.route('**/v1/changes*', (route) => route.fulfill({ status: 503, headers: { 'access-control-allow-origin': '*' } }));
    await upgraded.goto(page.url());
    await upgraded.getByRole('link', { name: 'newer' }).waitFor();
    await upgraded.close();
  });

  test('sends the model a summary of what is long ago, and fits a phone', async () => {
    await page.setViewportSize({ width: 390, height: 700 });
    for (let i = 0; i < 3; i++) {
      // One word, since the mock pauses after each.
      await ask(`${i}: ${'a-long-story-'.repeat(20)}`);
      await answered(`${i}: `);
    }
    await page.getByText('Show the summary').click();
    assert.match((await page.locator('footer p').textContent()) ?? '', /The user said “first question”/);
    assert.match((await page.locator('footer').textContent()) ?? '', /a summary and \d messages/);
    assert.equal((await texts()).length, 10);
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 390);
    assert.deepEqual(problems, []);
  });
});

test('the example agent remembers from one process to the next', async () => {
  const env = { ...process.env, FASTPACA_URL: cluster.node(0).url };
  const ask = async (question: string): Promise<string> => (await promisify(execFile)('npm', ['run', '--silent', 'example:agent', '--', question], { cwd: ROOT, env })).stdout;
  assert.match(await ask('What is 17 * 4?'), /^It is 68\.\n.* keeps 4 items/);
  assert.match(await ask('And 3 - 4?'), /^It is -1\.\n.* keeps 8 items/);
});
