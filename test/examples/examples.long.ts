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
import { json, say, startModel } from '../support/model/index.ts';
import { freePort } from '../support/ports.ts';
import { startCluster, until } from '../support/processes.ts';
import { endOnStop, ROOT } from '../support/programs.ts';

const cluster = await startCluster(1);

/** Returns the process of npm, which leads its group, and the page's address. */
async function startChat(env: Record<string, string> = {}): Promise<[ChildProcess, string]> {
  const port = await freePort();
  const app = spawn('npm', ['run', '--silent', 'example:chat'], { cwd: ROOT, detached: true, env: { ...process.env, CHAT_PORT: String(port), FASTPACA_URL: cluster.node(0).url, MOCK_WORD_MS: '50', OPENAI_BASE_URL: undefined, MODEL: undefined, ...env }, stdio: ['ignore', 'pipe', 'inherit'] });
  endOnStop(app);
  const [greeting] = await once(app.stdout ?? assert.fail(), 'data');
  return [app, /http:\S+/.exec(String(greeting))?.[0] ?? ''];
}

describe('the example chat', () => {
  const problems: string[] = [];
  let app: ChildProcess;
  let url: string;
  let browser: Browser;
  let page: Page;
  before(async () => {
    [app, url] = await startChat();
    browser = await launchChromium();
    page = await browser.newPage({ viewport: { width: 1000, height: 700 } });
    page.on('pageerror', ({ message }) => problems.push(message));
    // The store answers 404 until the first question creates the chat.
    page.on('console', (message) => void (message.type() === 'error' && !(message.text().includes('404') && message.location().url.includes('/v1/contexts/')) && problems.push(message.text())));
    await page.goto(url);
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

  test('a double click deletes one chat, however slow it is', async () => {
    const client = createClient({ baseUrl: cluster.node(0).url });
    for (const title of 'abc') await client.context(`chat-twice-${title}`, { metadata: { user_id: 'demo', title } }).append({ role: 'user', content: 'Hi' });
    const other = await browser.newPage();
    await other.goto(url);
    const link = (name: string) => other.getByRole('link', { name, exact: true });
    await link('c').waitFor();
    const deleted: string[] = [];
    other.on('request', (request) => void deleted.push(...(/twice-.(?=\/delete)/.exec(request.url()) ?? [])));
    const { x, y } = (await other.getByLabel('Delete').first().boundingBox()) ?? assert.fail();
    await other.mouse.dblclick(x + 5, y + 5);
    await link('c').waitFor({ state: 'detached' });
    await other.mouse.click(x + 5, y + 5);
    await other.getByLabel('Delete').nth(1).click();
    await link('a').waitFor({ state: 'detached' });
    assert.deepEqual(deleted, ['twice-c', 'twice-a']);
    await other.close();
  });

  test('asks before a regeneration removes later turns', async () => {
    const chat = createClient({ baseUrl: cluster.node(0).url }).context('chat-early', {});
    await chat.append(['Q1', 'A1', 'Q2', 'A2'].map((content, i) => ({ id: content, role: i % 2 === 0 ? 'user' : 'assistant', content })));
    const other = await browser.newPage();
    await other.goto(`${url}/#chat-early`);
    const questions: string[] = [];
    other.on('dialog', (dialog) => void (questions.push(dialog.message()) === 1 ? dialog.dismiss() : dialog.accept()));
    const regenerate = () => other.getByRole('button', { name: 'Regenerate' }).first().click();
    await regenerate();
    assert.match(questions.join(), /removes all later questions/);
    assert.equal((await chat.info()).message_count, 4);
    await regenerate();
    await other.getByText('You said: “Q1”').waitFor();
    assert.equal(await other.locator('article').count(), 2);
    await other.close();
  });

  test('says that the provider has refused, until an answer comes', async (t) => {
    const model = await startModel();
    const [refused, address] = await startChat({ OPENAI_BASE_URL: model.url });
    t.after(() => void (refused.pid !== undefined && process.kill(-refused.pid)));
    for (const status of [401, 404]) model.next.push((seen) => json(seen, { error: { message: 'Not with sk-123' } }, status));
    model.next.push((seen) => say(seen, 'At last'));
    const other = await browser.newPage();
    await other.goto(address);
    await other.fill('input', 'Hello');
    await other.click('#send');
    const notice = other.locator('#problem');
    await notice.getByText('its provider refused the key (401)').waitFor();
    await other.locator('#send:enabled').waitFor();
    assert.match(await notice.innerText(), /^The model failed(?!.*sk-123)/);
    await other.reload();
    await notice.getByText('This question has no answer.').waitFor();
    await other.getByRole('button', { name: 'Answer' }).click();
    await notice.getByText('its provider answered 404').waitFor();
    await other.getByRole('button', { name: 'Answer' }).click();
    await other.getByText('At last').waitFor();
    await other.locator('#send:enabled').waitFor();
    assert.equal(await notice.innerText(), '');
    await other.close();
  });

  test('answers an address with a stray % with "Not found"', async () => {
    const answer = await fetch(`${url}/100%`);
    assert.deepEqual([answer.status, await answer.text()], [404, 'Not found']);
  });
});

test('the example agent remembers from one process to the next', async () => {
  const env = { ...process.env, FASTPACA_URL: cluster.node(0).url };
  const ask = async (question: string): Promise<string> => (await promisify(execFile)('npm', ['run', '--silent', 'example:agent', '--', question], { cwd: ROOT, env })).stdout;
  assert.match(await ask('What is 17 * 4?'), /^It is 68\.\n.* keeps 4 items/);
  assert.match(await ask('And 3 - 4?'), /^It is -1\.\n.* keeps 8 items/);
});
