/**
 * Replays conversations on real nodes with Postgres, times the page "Costs", and compares it, the API,
 * the command line and SQL with the replay's ledger.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import * as replays from '../../test/service/bill/bill-replay.ts';
import { launchChromium } from '../../test/support/chromium.ts';
import { PostgresServer } from '../../test/support/postgres/postgres.ts';
import { call, ClusterProcesses, type NodeProcess } from '../../test/support/processes.ts';
import { flag, whole } from '../flags.ts';
import { startProgram } from '../program.ts';

const WAIT_MS = 300_000;
const ROUNDS = 5;
/** Conversations that come between two loads of the page, at most. */
const NEW_MAX = 200;
const TABLES = [
  ['Conversations', 'By conversation', 'context'],
  ['Models', 'By model', 'model'],
  ['Days', 'By day', 'day'],
  ['Metadata', 'By value', 'metadata.user'],
] as const;

/** Looks in each frame. A locator would look only twice a second. */
const FIRST_ROW = `(async () => {
  const isShown = () => document.querySelector('main table tbody tr')?.checkVisibility();
  while (!isShown() && performance.now() < ${WAIT_MS}) await new Promise(requestAnimationFrame);
  if (!isShown()) throw new Error('the page shows no rows');
})()`;

/** Until the first table has rows. */
async function timePage(page: Page, { url }: NodeProcess): Promise<string> {
  await page.goto('about:blank');
  const start = performance.now();
  const loaded = page.goto(`${url}/console/#/costs`).then(() => page.evaluate(FIRST_ROW));
  const end = loaded.then(() => performance.now());
  let pingMs = 0;
  while ((await Promise.race([end, delay(20, null)])) === null) {
    const sent = performance.now();
    await call(`${url}/health/live`);
    pingMs = Math.max(pingMs, performance.now() - sent);
  }
  const requests = await page.evaluate(
    `performance.getEntriesByType('resource').filter(({ name }) => name.includes('/v1/')).length`,
  );
  const [ms, ping] = [(await end) - start, pingMs].map(Math.round);
  return `${ms} ms, ${requests} requests; slowest other request ${ping} ms`;
}

async function assertPage(page: Page, ledger: readonly replays.Entry[]): Promise<void> {
  const [cost = '', ...tokens] = await page.locator('.cost-totals strong').allTextContents();
  replays.assertShown([cost, ledger.length.toLocaleString('en'), ...tokens], ledger);
  for (const [tab, name, by] of TABLES) {
    await page.getByRole('main').getByRole('link', { name: tab }).click();
    const rows = page.getByRole('table', { name }).locator('tbody tr');
    await rows.first().waitFor();
    const groups = Map.groupBy(ledger, (entry) => entry[by]);
    for (const row of await rows.allInnerTexts()) {
      const [key = '', ...cells] = row.split(/\s*\t\s*/);
      replays.assertShown(cells, groups.get(key) ?? []);
    }
  }
}

const options = startProgram('bill', {
  conversations: flag(whole, '10000', 'replayed conversations'),
  nodes: flag(whole, '1', 'nodes of the store'),
});
const browser = await launchChromium();
const postgres = await PostgresServer.start();
let cluster: ClusterProcesses | undefined;
try {
  cluster = await ClusterProcesses.create(options.nodes, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_REQUEST_TIMEOUT_MS: '30000',
  });
  for (const node of cluster.nodes) node.start();
  for (const node of cluster.nodes) await node.ready(WAIT_MS);
  const [first, urls] = [cluster.node(0), cluster.nodes.map(({ url }) => url)];
  // Early, so that the start of the browser's processes is not timed.
  const page = await browser.newPage();
  const ledger = await replays.replay(urls, options.conversations);
  console.log(`${options.conversations} conversations, ${ledger.length} calls`);
  await replays.assertSql(postgres.url, ledger, WAIT_MS);
  console.log(`the page at first:        ${await timePage(page, first)}`);
  const added = Math.min(NEW_MAX, options.conversations);
  for (let round = 1; round <= ROUNDS; round++) {
    ledger.push(...(await replays.replay(urls, added, options.conversations + round * added)));
    console.log(`the page after new calls: ${await timePage(page, first)}`);
  }
  await assertPage(page, ledger);
  await replays.assertApi(urls, ledger, 4000);
  await replays.assertCommandLine(first.url, ledger);
  console.log('Console, API, command line and SQL equal the ledger');
} finally {
  await browser.close();
  await cluster?.stop();
  await postgres.remove();
}
