/** The list of conversations and the page of one, with real messages in several layouts. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { crc32, deflateSync } from 'node:zlib';
import { after, before, describe, test } from 'node:test';
import { createOpenAI } from '@ai-sdk/openai';
import { AIMessage } from '@langchain/core/messages';
import { MessagesAnnotation, START, StateGraph } from '@langchain/langgraph';
import type { Page } from 'playwright-core';
import { createChatStore } from '../../sdk/src/ai-sdk.ts';
import { createClient } from '../../sdk/src/index.ts';
import { FastpacaSaver } from '../../sdk/src/langgraph.ts';
import { startModel } from '../support/model/index.ts';
import { until as untilTrue } from '../support/processes.ts';
import { ConsoleBrowser, KEY, PHONE } from './setup.ts';
import { setHidden } from './visibility.ts';

const until = (condition: () => Promise<boolean>): Promise<void> => untilTrue(String(condition), condition, 15_000);

/** More than a page of the list. */
const CHATS = 55;
const LONG = 1500;
/** Larger than what stays in a message, so that the page loads it. */
const PICTURE = { width: 320, height: 180 };

const model = await startModel();
const linkTo = (page: Page, id: string) => page.locator(`main a[href="#/conversations/${id}"]`);

const browser = await ConsoleBrowser.start(1, { FASTPACA_UPSTREAM_URL: model.url });
after(() => browser.stop());

describe('conversations', () => {
  before(() => fill(browser));

  test('the console opens on the list, which has titles or questions, is newest first, goes on while it is scrolled, and has filters in the URL', async () => {
    const rows = (page: Page): Promise<string[]> => page.evaluate('[...document.querySelectorAll("td.name code")].map((id) => id.textContent)');
    await browser.inAllViews('conversations', '', async (page) => {
      await linkTo(page, 'bicycle').getByText('Where is my order?').waitFor();
      await linkTo(page, 'long').getByText('A long <b>talk</b>').waitFor();
      assert.deepEqual((await rows(page)).slice(0, 3), ['bicycle', 'shop', 'long']);
      await page.getByText('user: Hello, this is chat 54.').waitFor();
      await page.evaluate('scrollTo(0, document.body.scrollHeight)');
      await until(async () => (await rows(page)).length === CHATS + 3);

      await page.getByRole('link', { name: 'user u-17' }).first().click();
      await page.getByRole('button', { name: 'user: u-17' }).waitFor();
      await until(async () => (await rows(page)).join() === 'bicycle,shop');
      await page.getByRole('textbox', { name: 'Id' }).fill('sh');
      await until(async () => (await rows(page)).join() === 'shop');
      assert.match(page.url(), /#\/conversations\?user=u-17&prefix=sh$/);
      await page.goBack();
      await page.getByRole('textbox', { name: 'Id' }).fill('long');
      await page.getByRole('textbox', { name: 'Id' }).press('Enter');
      await page.getByRole('heading', { name: 'A long <b>talk</b>' }).waitFor();
      await page.goto(page.url().replace(/#.*/, '#/conversations'));
      await linkTo(page, 'bicycle').waitFor();
    });
  });

  test('a conversation shows calls beside their results, a picture, an edit, a removal, its source and a cut', async () => {
    await browser.inAllViews('conversation', '#/conversations/bicycle', async (page) => {
      const call = page.locator('.call', { hasText: 'get_order' });
      await call.getByText('brake pads').waitFor();
      await call.getByRole('link', { name: 'Result #4' }).waitFor();
      await page.getByText('Copied from shop up to here').waitFor();
      await page.getByText('Messages 1 to 5 were summarised').waitFor();
      await until(async () => Boolean(await page.evaluate('document.querySelector(".media img")?.naturalWidth === 320')));
      await page.getByRole('button', { name: 'edited' }).click();
      await page.getByText('Sorry!').waitFor();
      await page.getByRole('link', { name: 'Message 8 was removed' }).click();
      await page.getByText('What a pity.').waitFor();
      assert.match(page.url(), /all=1&seq=8$/);
      await page.evaluate('scrollTo(0, 0)');
    });
  });

  test('thinking and tool data are shown as people read them, and a long system prompt is folded', async () => {
    const prompt = `${'Answer briefly and kindly. '.repeat(40)}Never promise a date.`;
    const args = JSON.stringify({ to: '<b>Oslo</b>', note: 'Say "hi"\nat the door' });
    const result = { parcel: 'P-17', stops: Array.from({ length: 12 }, (_, i) => ({ depot: `Depot ${i + 1}`, scanned: true })) };
    await browser.client.context('parcel').append([
      { role: 'system', content: prompt },
      { role: 'user', content: '{"send": "<i>it</i>"}' },
      { role: 'assistant', content: null, reasoning_content: 'The address is known.', tool_calls: [{ id: 'c1', type: 'function', function: { name: 'ship', arguments: args } }] },
      { role: 'tool', tool_call_id: 'c1', content: JSON.stringify(result) },
    ]);
    await browser.inAllViews('readable', '#/conversations', async (page) => {
      await page.getByText('tool: parcel: P-17, depot: Depot 1, scanned: true').waitFor();
      await linkTo(page, 'parcel').click();
      await page.getByRole('article').getByText('{"send": "<i>it</i>"}').waitFor();
      assert.equal(await page.locator('.reasoning').innerText(), 'Thinking\n\nThe address is known.');
      assert.equal(await page.locator('.call .data').first().innerText(), 'to: <b>Oslo</b>\nnote: Say "hi"\nat the door');
      for (const [button, hidden] of [[/^Show all 1,101/, 'Never promise a date.'], [/^Show all$/, 'Depot 12']] as const) {
        assert.equal(await page.getByText(hidden).count(), 0);
        await page.getByRole('button', { name: button }).click();
        await page.getByText(hidden).waitFor();
        await page.getByRole('button', { name: 'Show less' }).click();
      }
    });
    await browser.inAllViews('readable-window', '#/conversations/parcel/window?for=anthropic', async (page) => {
      await page.getByRole('button', { name: 'ship(to: <b>Oslo</b>, note: Say "hi" at the door)' }).click();
      await page.getByRole('complementary').locator('.data').getByText('<b>Oslo</b>').waitFor();
    });
  });

  test('a draft is shown while it is written; a pause stops changes, and a jump finds old messages', async () => {
    await browser.inAllViews('live', '#/conversations/long', async (page) => {
      await page.setViewportSize(PHONE);
      const context = browser.client.context('long');
      await page.getByText('Message 1.', { exact: true }).waitFor();
      await page.getByRole('button', { name: 'Newest' }).click();
      await page.getByText(`Message ${LONG}.`, { exact: true }).waitFor();
      const draft = await context.draft().open();
      await draft.add({ type: 'text-delta', delta: `Answer 1 is ` }, { type: 'text-delta', delta: 'under way' });
      await page.getByRole('article', { name: 'Draft' }).getByText(`Answer 1 is under way`).waitFor();
      await draft.finish({ role: 'assistant', content: `Answer 1 is complete` });
      await page.getByText(`Answer 1 is complete`).waitFor();
      await page.getByRole('article', { name: 'Draft' }).waitFor({ state: 'detached' });

      await page.getByRole('button', { name: 'Pause' }).click();
      const { seq } = await context.append({ role: 'user', content: `Unseen 1` });
      assert.equal(await page.getByText(`Unseen 1`).count(), 0);
      await page.getByRole('button', { name: 'Resume' }).click();
      await page.getByText(`Unseen 1`).waitFor();
      await context.remove(seq);
      await page.getByText(`Message ${seq} was removed`).waitFor();

      await page.getByLabel('Go to a message or time').fill('700');
      await page.keyboard.press('Enter');
      await page.getByText('Message 700.', { exact: true }).waitFor();
      assert.match(page.url(), /seq=700$/);
      const top = Number(await page.evaluate('document.querySelector(".message.selected").getBoundingClientRect().top'));
      assert.ok(top >= 0 && top < 120, `message 700 is at ${top} px`);
    });
  });

  test('an answer of the gateway or an adapter shows its model, tokens and cost, also when it comes live', async () => {
    const ask = (content: string) => browser.client.request({ method: 'POST', path: '/contexts/billed/chat/completions', body: { model: 'gpt-4o', messages: [{ role: 'user', content }] } });
    await ask('Hello');
    await browser.inOneView('#/conversations/billed', KEY, async (page) => {
      const bills = page.locator('.message.assistant header', { hasText: /gpt-4o · \d+ tokens in, \d+ out · \$0\.0+[1-9]/ });
      await bills.waitFor();
      await ask('And now?');
      await bills.nth(1).waitFor();
      await browser.client.context('billed').usage({ version: 3, id: 'stopped', model: 'ours' });
      await page.getByText(/gpt-4o · ours · 2 calls · .* · at least \$/).waitFor();
      const gpt = createOpenAI({ baseURL: model.url, apiKey: 'none' }).chat('gpt-4o');
      const answer = await createChatStore(browser.client).answer({ id: 'adapted', messages: [{ id: 'q', role: 'user', parts: [{ type: 'text', text: 'Hi' }] }], model: gpt });
      await answer.text();
      await page.goto(page.url().replace('billed', 'adapted'));
      await page.getByRole('heading', { name: 'adapted' }).waitFor();
      await bills.waitFor();
    });
  });

  test('threads of LangGraph show their question, their messages, and their checkpoints as data', async () => {
    const usage_metadata = { input_tokens: 1000, output_tokens: 20, total_tokens: 1020 };
    // Long enough to be compressed.
    const answer = () => new AIMessage({ id: crypto.randomUUID(), content: `It has been shipped.${' Thanks.'.repeat(200)}`, usage_metadata, response_metadata: { model_name: 'gpt-4o' } } as never);
    const graph = new StateGraph(MessagesAnnotation).addNode('model', () => ({ messages: answer() })).addEdge(START, 'model').compile({ checkpointer: new FastpacaSaver({ client: browser.client, prefix: '' }) });
    const ask = (content: string) => graph.invoke({ messages: [{ role: 'user', content }] }, { configurable: { thread_id: 'javascript' } });
    await ask('Where is my order?');
    // Written by the checkpointer for Python, for a graph with one tool.
    const lines = readFileSync(new URL('python-thread.jsonl', import.meta.url), 'utf8').trim().split('\n');
    await browser.client.context('python', { policy: { strategy: 'manual' } }).append(lines.map((line) => JSON.parse(line)));
    await browser.inAllViews('thread', '', async (page) => {
      const roles = async (): Promise<string> => (await page.locator('.message > header strong').allTextContents()).join();
      await linkTo(page, 'javascript').getByText('Where is my order?').click();
      await page.getByText('gpt-4o · 1,000 tokens in, 20 out · $0.0027').waitFor();
      await ask('Thanks');
      await until(async () => (await roles()) === 'human,ai,human,ai');
      await page.goBack();
      await linkTo(page, 'python').getByText('Where is my order?').click();
      await until(async () => (await roles()) === 'human,ai,tool,ai');
      await page.locator('.call', { hasText: 'track' }).getByText('order: 17').waitFor();
      await page.getByRole('link', { name: 'Checkpoints' }).click();
      await page.locator('.data').getByText('source: input').waitFor();
      assert.equal(await page.locator('audio').count(), 0);
    });
  });

  test('a small recording plays, and what cannot be played or decoded is a file', async () => {
    const wav = Buffer.concat([Buffer.from('52494646e400000057415645666d74201000000001000100401f0000401f00000100080064617461c0000000', 'hex'), Buffer.alloc(192, 128)]);
    const audio = (format: string, data: string) => ({ type: 'input_audio', input_audio: { format, data } });
    await browser.client.context('files').append({ role: 'user', parts: [audio('wav', wav.toString('base64')), audio('pcm16', 'AAAA'), { type: 'file', format: 'msgpack', data: 'wQ==' }, { type: 'file', format: 'pickle', data: btoa('bytes') }] });
    await browser.inOneView('#/conversations/files', KEY, async (page) => {
      for (const type of ['audio/pcm16', 'application/msgpack']) await page.getByRole('button', { name: `Download ${type}` }).waitFor();
      await until(async () => Boolean(await page.evaluate('document.querySelector("audio")?.duration > 0')));
      const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Download application/pickle' }).click()]);
      assert.equal(readFileSync(await download.path(), 'utf8'), 'bytes');
    });
  });

  test('a deleted conversation is undeleted by a button, and its page is live again', async () => {
    await browser.inAllViews('undelete', '#/conversations/shop', async (page) => {
      await page.getByRole('button', { name: 'Delete …' }).click();
      await page.getByRole('dialog').getByRole('button', { name: 'Delete', exact: true }).click();
      await page.getByRole('button', { name: 'Undelete' }).click();
      await page.getByRole('button', { name: 'Pause' }).waitFor();
      await browser.client.context('shop').append({ role: 'user', content: 'Back again' });
      await page.getByText('Back again').waitFor();
    });
  });
});

describe('the live list', () => {
  const LINK = '#/conversations?tenant=live&metadata.team=a';
  const client = createClient({ baseUrl: browser.cluster.node(0).url, apiKey: KEY, tenant: 'live' });
  const write = (id: string, content = 'Hi'): Promise<unknown> => client.context(id, { metadata: { team: 'a' } }).append({ role: 'user', content });
  const row = (page: Page, id: string) => page.locator('td.name code').getByText(id, { exact: true });
  const first = (page: Page): Promise<string | null> => page.locator('td.name code').first().textContent();
  const isFeed = ({ pathname }: URL): boolean => pathname === '/v1/changes';
  before(async () => {
    for (const id of ['old', 'older']) await write(id);
    await Promise.all(Array.from({ length: CHATS }, (_, i) => write(`other-${i}`)));
    for (const id of ['moved', 'purged']) await write(id);
  });

  test('shows what was written before its feed opened, drops rows, and has no feed while it is hidden', async () => {
    await browser.inOneView('#/api', KEY, async (page) => {
      const opening = Promise.withResolvers<void>();
      await page.route(isFeed, (route) => opening.promise.then(() => route.continue()));
      await page.goto(new URL(LINK, page.url()).href);
      await row(page, 'moved').waitFor();
      await write('early');
      opening.resolve();
      await row(page, 'early').waitFor();
      await client.context('moved').update({ metadata: { team: 'b' } });
      await row(page, 'moved').waitFor({ state: 'detached' });

      const closed = page.waitForEvent('requestfailed', (request) => isFeed(new URL(request.url())));
      await setHidden(page, true);
      await closed;
      await client.deleteContext('purged', { purge: true });
      await setHidden(page, false);
      await row(page, 'purged').waitFor({ state: 'detached' });
    });
  });

  test('keeps its order under the pointer and while it is scrolled, where rows still change and go', async () => {
    await browser.inOneView(LINK, KEY, async (page) => {
      await row(page, 'other-30').waitFor();
      const top = (await first(page)) ?? '';
      await row(page, top).hover();
      await write('new');
      await write('other-30', 'In its place');
      await page.getByText('user: In its place').waitFor();
      assert.equal(await first(page), top);

      await page.evaluate('scrollTo(0, document.body.scrollHeight)');
      await page.mouse.move(0, 0);
      await row(page, 'old').waitFor();
      await client.context('old').update({ metadata: { team: 'b' } });
      await client.context('older').update({ metadata: { team: 'a', title: 'Renamed' } });
      await row(page, 'old').waitFor({ state: 'detached' });
      await page.getByText('Renamed').waitFor();
      assert.equal(await first(page), top);

      await page.evaluate('scrollTo(0, 0)');
      await row(page, 'new').waitFor();
      assert.equal(await first(page), 'other-30');
    });
  });

  test('lists nothing while the store is quiet, and once a second while it is busy', async () => {
    await browser.inOneView(LINK, KEY, async (page) => {
      await page.clock.install();
      await page.reload();
      await write('busy', 'Before');
      await page.getByText('user: Before').waitFor();
      await page.clock.pauseAt(Date.now() + 4000);
      let listings = 0;
      page.on('request', (request) => void (request.url().includes('/v1/contexts?') && listings++));
      const seconds = async (count: number, each: () => Promise<unknown>): Promise<number> => {
        listings = 0;
        for (let i = 0; i < count * 4; i++) await each().then(() => page.clock.runFor(250));
        return listings;
      };
      assert.ok((await seconds(4, () => write('busy'))) <= 5);
      await until(async () => (await seconds(6, () => client.context('busy').info())) === 0);
    });
  });

  test('stays current while the feed answers 503', async () => {
    await browser.inOneView('#/api', KEY, async (page) => {
      await page.route(isFeed, (route) => route.fulfill({ status: 503, json: { error: 'raft_unavailable', message: 'The cluster is being upgraded.' } }));
      await page.goto(new URL(LINK, page.url()).href);
      await row(page, 'other-30').waitFor();
      await write('meanwhile');
      await row(page, 'meanwhile').waitFor();
      assert.equal(await page.getByRole('alert').count(), 0);
    });
  });
});

async function fill({ client }: ConsoleBrowser): Promise<void> {
  for (let i = 0; i < CHATS; i += 11) {
    await Promise.all(Array.from({ length: 11 }, (_, k) => client.context(`chat-${i + k}`, { metadata: { user_id: `u-${k}` } }).append({ role: 'user', content: `Hello, this is chat ${i + k}.` })));
  }
  const long = Array.from({ length: LONG }, (_, i) => ({ role: i % 2 === 0 ? 'user' : 'assistant', content: `Message ${i + 1}.${'\n\nSome more words.'.repeat(i % 5)}` }));
  for (let i = 0; i < LONG; i += 500) await client.context('long').append(long.slice(i, i + 500));
  const shop = client.context('shop', { budget: 2000, metadata: { user_id: 'u-17', vip: true } });
  await shop.append([{ role: 'system', content: 'You help customers of a bicycle shop.' }, { role: 'user', content: 'Where is my order?' }]);
  const bicycle = await shop.fork('bicycle');
  // Layouts of Anthropic and OpenAI.
  await bicycle.append([
    { role: 'assistant', parts: [{ type: 'text', text: 'I look it up.' }, { type: 'tool_use', id: 'call-1', name: 'get_order', input: { customer: 'u-17' } }] },
    { role: 'user', parts: [{ type: 'tool_result', tool_use_id: 'call-1', content: '{"order":4711,"state":"shipped","items":[{"name":"brake pads","count":2}]}' }] },
    { role: 'assistant', content: 'It left our workshop **this morning**.\n\n```js\ntrack(4711)\n```' },
    { role: 'user', parts: [{ type: 'text', text: 'This came instead:' }, { type: 'image_url', image_url: { url: `data:image/png;base64,${png(PICTURE).toString('base64')}` } }] },
    { role: 'assistant', content: 'Sorry!' },
    { role: 'assistant', content: 'What a pity.' },
  ]);
  await bicycle.replace(7, { role: 'assistant', content: 'I am sorry. We send the right one.' });
  await bicycle.remove(8);
  await bicycle.compact([{ role: 'system', content: 'The customer got a wrong part.' }], { keep_from_seq: 6 });
  await client.context('long').update({ metadata: { title: 'A long <b>talk</b>' } });
}

/** A picture with noise, which does not compress. */
function png({ width, height }: { readonly width: number; readonly height: number }): Buffer {
  const chunk = (type: string, data: Buffer): Buffer => {
    const body = Buffer.concat([Buffer.from(type), data]);
    const [length, check] = [Buffer.alloc(4), Buffer.alloc(4)];
    length.writeUInt32BE(data.length);
    check.writeUInt32BE(crc32(body));
    return Buffer.concat([length, body, check]);
  };
  const header = Buffer.alloc(13);
  header.writeUInt32BE(width, 0);
  header.writeUInt32BE(height, 4);
  header.set([8, 2], 8);
  const rows = Array.from({ length: height }, (_, y) => Buffer.from([0, ...Array.from({ length: width }, (__, x) => [x ^ y, (x * y) % 251, (x * 7919 + y * 104_729) % 256]).flat()]));
  return Buffer.concat([Buffer.from('\x89PNG\r\n\x1a\n', 'latin1'), chunk('IHDR', header), chunk('IDAT', deflateSync(Buffer.concat(rows), { level: 1 })), chunk('IEND', Buffer.alloc(0))]);
}
