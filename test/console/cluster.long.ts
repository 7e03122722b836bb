/** The page of the cluster: what it says of four nodes while they are drained, lead other groups, and are killed. The lists of accounts use these nodes first. */
import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import type { Page } from 'playwright-core';
import { ACCOUNTS_ENV, describeAccounts } from './accounts.ts';
import { ConsoleBrowser, PHONE } from './setup.ts';

const DISK = { state: 'ok', used_bytes: 0, free_bytes: 3e8 };
const node = (id: string, more: object = {}): object => ({ id, state: 'active', reason: null, version: '0.1.0', disk: DISK, groups: 2, ...more });
const GROUPS = ['a', 'b'].map((leader, id) => ({ id, leader, replicas: ['a', 'b', 'c'] }));
const HEALTHY = { nodes: [node('a'), node('b'), node('c')], groups: GROUPS, moves: [], damaged: [], waiting: [] };
const DOWN = { state: 'unreachable', reason: 'not heard for 40 s', version: null, disk: null };
const FINDINGS: readonly (readonly [cluster: object, ...sentences: string[]])[] = [
  [HEALTHY, 'good: All 2 groups have a leader and three replicas.'],
  [{ ...HEALTHY, nodes: [node('a'), node('b'), node('c', DOWN)] }, 'warn: c is unreachable (not heard for 40 s): 2 groups run on two replicas.'],
  [
    { ...HEALTHY, nodes: [node('a'), node('b', { disk: { ...DISK, state: 'low' } }), node('c')], damaged: [{ node: 'c', group: 1 }] },
    'bad: b has only 286 MiB of free disk space: it refuses new messages.',
    'warn: 1 replica on c is damaged and will be rebuilt from the others.',
  ],
  [
    { ...HEALTHY, nodes: [node('a'), node('b', DOWN), node('c', DOWN)], groups: GROUPS.map((group) => ({ ...group, leader: null })) },
    'bad: 2 groups have no leader: their conversations cannot be read or written.',
    'warn: b and c are unreachable: 2 groups run on as few as one replica.',
  ],
  [
    { ...HEALTHY, nodes: [...HEALTHY.nodes, node('d', { state: 'draining', version: '0.2.0' })] },
    'good: All 2 groups have a leader and three replicas.',
    'quiet: d is being drained: 2 replicas left.',
    'quiet: The nodes run versions 0.1.0 and 0.2.0. New formats are used once all run the latest.',
  ],
  [
    { ...HEALTHY, nodes: [node('a'), node('b', { lag: { state: 'lagging', cause: 'link' } }), node('c', { disk: { ...DISK, state: 'slow' }, lag: { state: 'lagging', cause: 'disk' } })] },
    'warn: b lags because of a slow or missing link, not because of its disk.',
    'warn: c lags because its disk is slow.',
  ],
  [{ ...HEALTHY, nodes: [node('a'), node('b'), node('c', { disk: { ...DISK, state: 'slow' }, lag: null })] }, 'warn: The disk of c is slow.'],
  [{ ...HEALTHY, nodes: [node('a'), node('b'), node('c', { lag: { state: 'recovering', cause: 'disk' } })] }, 'good: All 2 groups have a leader and three replicas.', 'quiet: c no longer lags.'],
];

// A drain needs three other nodes.
const browser = await ConsoleBrowser.start(4, ACCOUNTS_ENV);
after(() => browser.stop());

describeAccounts(browser);

describe('the cluster page', () => {
  const answer = async (page: Page, action: string): Promise<void> => page.getByRole('dialog').getByRole('button', { name: action }).click();

  test('gives a group another leader, drains a node, offers no second drain, and cancels the drain', async () => {
    await browser.inAllViews('cluster-drain', '#/cluster', async (page) => {
      await page.setViewportSize(PHONE);
      await page.getByText('All 257 groups have a leader and three replicas.').waitFor();
      await page.getByRole('radio', { name: 'Group 17:' }).check();
      const button = page.getByRole('button', { name: 'Make leader:' }).first();
      const [leader = ''] = /node-\d/.exec((await button.getAttribute('aria-label')) ?? '') ?? [];
      await button.click();
      await answer(page, 'Transfer');
      await page.getByRole('radio', { name: `Group 17: led by ${leader}` }).waitFor();
      await page.getByText(/got another leader/).first().waitFor({ state: 'attached' });

      await page.getByRole('button', { name: 'Drain node-4' }).click();
      await answer(page, 'Drain');
      await page.getByText('node-4 is being drained').waitFor();
      await page.getByText('To drain or remove a node, first add another').waitFor();
      assert.equal(await page.getByRole('button', { name: 'Drain node-3' }).count(), 0);
      await page.getByRole('button', { name: 'Cancel drain node-4' }).click();
      await answer(page, 'Cancel drain');
      // The last view has a question.
      await page.getByRole('button', { name: 'Drain node-4', exact: true }).click();
    });
  });

  test('names what is wrong, the worst first, with its effect', async () => {
    await browser.cluster.node(3).kill('SIGKILL');
    await browser.inAllViews('cluster-down', '#/cluster', async (page) => {
      await page.getByText(/node-4 is unreachable \(not heard for \d+ s\): \d+ groups run on two replicas/).waitFor();
      await page.getByRole('button', { name: 'Remove node-4' }).waitFor();
      await page.getByText('The jobs of node-4 are not known: it does not answer.').waitFor();
      await page.getByRole('figure', { name: 'Messages' }).waitFor();
      await page.getByRole('radio', { name: 'Group 17:' }).check();
      const clusters = JSON.stringify(FINDINGS.map(([cluster]) => cluster));
      const sentences = await page.evaluate(`import(new URL('cluster/health.ts', document.baseURI)).then(({ healthOf }) => ${clusters}.map((cluster) => healthOf(cluster, null).map(({ level, text }) => level + ': ' + text)))`);
      assert.deepEqual(sentences, FINDINGS.map(([, ...expected]) => expected));
    });
  });
});
