/** The cluster page and the command line while three nodes lose their majority and restart. */
import assert from 'node:assert/strict';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import type { components } from '../../sdk/src/client/api.ts';
import { call, until } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import { ConsoleBrowser, KEY } from './setup.ts';

type Story = components['schemas']['ClusterEvents'];

const browser = await ConsoleBrowser.start(3);
after(() => browser.stop());

describe('the events of a cluster', () => {
  const ask = (i: number, query = '') =>
    call(`${browser.cluster.node(i).url}/v1/cluster/events${query}`, 'GET', undefined, {
      authorization: `Bearer ${KEY}`,
    });
  const storyOf = async (i: number): Promise<Story> => JSON.parse((await ask(i)).text);
  const safeNodes = async (): Promise<number> =>
    (await storyOf(0)).nodes.filter(({ restart }) => restart.safe).length;

  test('no restart is safe while a node is down, and no page only loads without a majority', async () => {
    const { cluster } = browser;
    await until('every restart to be safe', async () => (await safeNodes()) === 3);
    await browser.inOneView('#/cluster', KEY, async (page) => {
      await page.getByText('node-1, node-2, or node-3 can be restarted now.').waitFor();
      assert.equal(await page.getByRole('button', { name: 'Drain' }).count(), 0);
    });
    await cluster.node(2).kill('SIGKILL');
    assert.equal(await safeNodes(), 0);
    await browser.inOneView('#/cluster', KEY, async (page) => {
      await page.getByText('node-3 does not answer').waitFor();
      await page.getByRole('cell', { name: 'unreachable' }).waitFor();
      assert.equal(await page.getByRole('button', { name: 'Remove' }).count(), 0);
    });
    await cluster.node(1).kill('SIGKILL');
    await browser.inAllViews('events-outage', '#/cluster', async (page) => {
      await page.getByText(/Outage: 257 groups without a leader for .+ so far/).waitFor();
    });
    await browser.inAllViews('events-no-majority', '#/conversations/one', async (page) => {
      await page.getByRole('alert').getByText('Too few nodes of the cluster').first().waitFor();
    });
  });

  test('the outage is known after restarts, also to a node that was down', async () => {
    const { cluster } = browser;
    // A busy machine may cause further outages.
    const now = new Date().toISOString();
    const outagesOf = async (i: number) =>
      (await storyOf(i)).events.filter(
        (event) => event.kind === 'outage' && event.at <= now && now <= (event.until ?? now),
      );
    for (const i of [1, 2]) cluster.node(i).start();
    await cluster.ready();
    await until('the outage to end', async () => (await outagesOf(0))[0]?.until != null);
    const outages = await outagesOf(0);
    assert.equal(outages.length, 1);
    assert.deepEqual(await outagesOf(1), outages);

    await until('every restart to be safe', async () => (await safeNodes()) === 3);
    await cluster.node(0).kill('SIGTERM');
    cluster.node(0).start();
    await cluster.ready();
    assert.deepEqual(await outagesOf(0), outages);
    await browser.inAllViews('events-after', '#/cluster', async (page) => {
      await page
        .getByText(/Outage: 257 groups had no leader for \d+/)
        .first()
        .waitFor();
      await page.getByText(/^There was an outage from \d\d:/).waitFor();
      await page.getByText('were away, and a group needs most of its nodes').waitFor();
      await page.getByText(/node-1 restarted and was away/).waitFor();
      await page.getByText('Bands mark events').waitFor();
      await page.getByRole('figure', { name: 'Messages' }).scrollIntoViewIfNeeded();
    });

    const env = { FASTPACA_URL: cluster.node(0).url, FASTPACA_API_KEY: KEY };
    const since = async (time: string): Promise<string> =>
      (
        await execute('cli/fastpaca.js', ['cluster', 'events', '--since', time], {
          cwd: cluster.node(0).dir,
          env,
        })
      ).out;
    assert.match(await since('1h'), /\d\d:\d\d:\d\d {2}Outage: 257 groups had no leader/);
    assert.match(await since('2999-01-01'), /^No outage/);
    assert.equal((await ask(0, '?since=lunch')).status, 400);
  });

  test('a disk that has filled for a day has a forecast', async () => {
    const node = browser.cluster.node(1);
    await node.kill('SIGTERM');
    const path = join(node.dir, 'events.json');
    const saved = JSON.parse(await readFile(path, 'utf8'));
    const { freeBytes } = saved.disk.at(-1);
    const disk = Array.from({ length: 24 }, (_, i) => {
      const hoursAgo = 23 - i;
      const at = Date.now() - hoursAgo * 3_600_000;
      return { at, freeBytes: freeBytes * (1 + hoursAgo / 24 / 12.9) };
    });
    await writeFile(path, JSON.stringify({ ...saved, disk }));
    node.start();
    await browser.cluster.ready();
    await browser.inAllViews('events-disk', '#/cluster', async (page) => {
      await page.getByText(/the disk of node-2 is full in 1[0-2] days/).waitFor();
    });
  });

  test('a node serves although its file of events is damaged and cannot be written', async () => {
    const node = browser.cluster.node(2);
    await node.kill('SIGTERM');
    await writeFile(join(node.dir, 'events.json'), '{"entries":[');
    await rm(join(node.dir, 'events.json.new'), { force: true });
    await mkdir(join(node.dir, 'events.json.new'));
    node.start();
    await until('the warning', async () => (await node.log()).includes('events_not_saved'));
    await node.ready();
    assert.equal((await node.kill('SIGTERM')).code, 0);
  });
});
