/**
 * The console in a real browser: time until a first visitor sees something, until a long conversation is shown, and the longest
 * tasks of the main thread, also while it scrolls. `npm run bench -- console [--messages 100000]`. Needs Chromium at /usr/bin/chromium. CPU time does not depend on
 * what else the machine does.
 */
import { parseArgs } from 'node:util';
import { chromium } from 'playwright-core';
import { createClient, type NewMessage } from '../sdk/src/index.ts';
import { ClusterProcesses } from '../test/support/processes.ts';

const { values } = parseArgs({ options: { messages: { type: 'string', default: '100000' } } });
const count = Number(values.messages);
const BATCH = 1000;
const STEPS = 50;
const VISITS = 15;
const WORDS = 'Where is my order? It should have been here on Monday, and the shop said that it left the workshop last week. ';
const NEXT_FRAME = 'new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)))';

/** Messages of a text each, some with code, every tenth with a tool call. */
function message(i: number): NewMessage {
  const text = { type: 'text', text: `Message ${i}. ${WORDS.repeat(i % 13)}${i % 17 === 0 ? '\n\n```js\ntrack(4711);\n```' : ''}` };
  if (i % 10 === 3) return { role: 'assistant', parts: [text, { type: 'tool_call', toolCallId: `c${i}`, name: 'get_order', input: { order: i } }] };
  if (i % 10 === 4) return { role: 'tool', parts: [{ type: 'tool_result', toolCallId: `c${i - 1}`, output: { order: i, state: 'shipped', items: ['brake pads', 'chain'] } }] };
  return { role: i % 2 === 0 ? 'user' : 'assistant', parts: [text] };
}

interface TraceEvent {
  readonly name: string;
  readonly pid: number;
  readonly tid: number;
  /** Start, wall and CPU time in microseconds. */
  readonly ts: number;
  readonly dur?: number;
  readonly tdur?: number;
  readonly args: { readonly name?: string };
}

/** The clock of Chromium's traces. */
const microseconds = (): number => Number(process.hrtime.bigint() / 1000n);

const cluster = await ClusterProcesses.start(1, { FASTPACA_LOG_LEVEL: 'warn' });
const browser = await chromium.launch({ executablePath: '/usr/bin/chromium', args: ['--no-sandbox'] });
try {
  const { url } = cluster.node(0);
  const context = createClient({ baseUrl: url }).context('long');
  for (let i = 1; i <= count; i += BATCH) await context.append(Array.from({ length: Math.min(BATCH, count - i + 1) }, (_, k) => message(i + k)));
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 } });
  const measure = async (name: string, run: () => Promise<unknown>): Promise<void> => {
    await browser.startTracing(page, { categories: ['disabled-by-default-devtools.timeline', '__metadata'] });
    // Start and end of the tracing are long tasks themselves.
    await page.evaluate(NEXT_FRAME);
    const begin = microseconds();
    await run();
    await page.evaluate(NEXT_FRAME);
    const end = microseconds();
    const { traceEvents: events } = JSON.parse((await browser.stopTracing()).toString()) as { traceEvents: readonly TraceEvent[] };
    const main = events.find((event) => event.name === 'thread_name' && event.args.name === 'CrRendererMain');
    const tasks = events.filter((event) => event.pid === main?.pid && event.tid === main.tid && event.name.endsWith('RunTask') && event.ts >= begin && event.ts < end);
    const longest = (times: readonly number[]): string => (Math.max(0, ...times) / 1000).toFixed(0);
    console.log(`| ${[name, ((end - begin) / 1000).toFixed(0), longest(tasks.map(({ tdur = 0 }) => tdur)), longest(tasks.map(({ dur = 0 }) => dur))].join(' | ')} |`);
  };
  const shown = (seq: number): Promise<void> => page.locator(`[data-row="${seq - 1}"] .message`).waitFor();
  const visits: number[] = [];
  for (let i = 0; i < VISITS; i++) {
    const visitor = await browser.newContext({ viewport: { width: 1440, height: 900 } });
    const first = await visitor.newPage();
    await first.goto(`${url}/console/`);
    await first.getByRole('heading', { name: 'Nodes' }).waitFor();
    visits.push(await first.evaluate<number>(`performance.getEntriesByName('first-contentful-paint')[0].startTime`));
    await visitor.close();
  }
  console.log(`First view after ${visits.sort((a, b) => a - b)[VISITS >> 1]?.toFixed(0)} ms (median of ${VISITS} visits without a cache).\n`);
  await page.goto(`${url}/console/#/conversations`);
  await page.getByRole('link', { name: 'long' }).waitFor();
  console.log(`${count.toLocaleString('en')} messages\n\n| Step | ms | Longest task: CPU ms | ms |\n|---|--:|--:|--:|`);
  const open = (link: string, seq: number) => async (): Promise<void> => {
    await page.evaluate(`location.hash = '#/conversations/${link}'`);
    await shown(seq);
  };
  await measure('open', open('long', 1));
  await measure('jump to the newest message', open(`long?seq=${count}`, count));
  await measure('jump to the middle', open(`long?seq=${count / 2}`, count / 2));
  for (const [name, pixels] of [['scroll', 120], ['scroll back', -120], ['scroll by pages', 3000], ['scroll back by pages', -3000]] as const) {
    await measure(name, async () => {
      for (let i = 0; i < STEPS; i++) {
        await page.mouse.wheel(0, pixels);
        await page.evaluate(NEXT_FRAME);
      }
    });
  }
} finally {
  await browser.close();
  await cluster.stop();
}
