/**
 * Times the console's list, and a long conversation, in Chromium on a real node.
 */
import type { Page } from 'playwright-core';
import { createClient, type Client } from '../../sdk/src/index.ts';
import { inTurns } from '../../src/base/in-turns.ts';
import { launchChromium } from '../../test/support/chromium.ts';
import { ClusterProcesses } from '../../test/support/processes.ts';
import { flag, whole } from '../flags.ts';
import { startProgram } from '../program.ts';

const WAIT_MS = 60_000;
const ROUNDS = 5;
const WRITERS = 32;
const TEXT = 'Which of the bicycles in the shop would fit a child of nine, and what does it cost? ';

/** Each answer has a call in the bill. */
async function fill(client: Client, id: string, exchanges: number, user: number): Promise<void> {
  const chat = client.context(id, { metadata: { app: 'support', user_id: `u-${user}` } });
  for (let n = 0; n < exchanges; n++) {
    const roles = ['user', 'assistant'];
    const { version } = await chat.append(roles.map((role) => ({ role, content: TEXT + n })));
    const counts = { input_tokens: 3000, output_tokens: 30, calibrate: false };
    await chat.usage({ version: version - 1, model: 'gpt-4o', ...counts });
  }
}

/** Milliseconds from a blank tab until an element with the text is shown. Looks in each frame. */
async function timePage(page: Page, url: string, selector: string, text: string): Promise<number> {
  await page.goto('about:blank');
  const start = performance.now();
  await page.goto(url, { waitUntil: 'commit' });
  const isShown = `[...document.querySelectorAll('${selector}')].some((one) => one.textContent.includes('${text}'))`;
  await page.waitForFunction(isShown, null, { timeout: WAIT_MS });
  return Math.round(performance.now() - start);
}

const options = startProgram('console', {
  conversations: flag(whole, '20000', 'stored conversations'),
  messages: flag(whole, '10000', 'messages of the newest one'),
});
const browser = await launchChromium();
const cluster = await ClusterProcesses.start(1);
try {
  const { url } = cluster.node(0);
  const client = createClient({ baseUrl: url });
  // The page's own policy would refuse the condition that is waited for.
  const page = await browser.newPage({ bypassCSP: true });
  const numbers = Array.from({ length: options.conversations - 1 }, (_, n) => n);
  await inTurns(numbers, WRITERS, (n) => fill(client, `chat-${n}`, 1, n % 1000));
  await fill(client, 'long', options.messages / 2, 0);
  console.log(
    `${options.conversations} conversations, the newest with ${options.messages} messages`,
  );
  for (const [name, link, selector, text] of [
    ['the list, with costs', '', '.talks td', '$'],
    ['the conversation', '#/conversations/long', '.message', 'Which of the bicycles'],
  ] as const) {
    const times: number[] = [];
    for (let round = 0; round <= ROUNDS; round++)
      times.push(await timePage(page, `${url}/console/${link}`, selector, text));
    console.log(`${name}: ${times[0]} ms at first, then ${times.slice(1).join(', ')} ms`);
  }
} finally {
  await browser.close();
  await cluster.stop();
}
