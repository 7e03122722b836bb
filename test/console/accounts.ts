/** The lists of applications and tenants in the API, the command line and the console. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { before, describe, test } from 'node:test';
import { createClient, type AppsPage, type TenantsPage } from '../../sdk/src/index.ts';
import { startModel } from '../programs/model.ts';
import { newDirectory } from '../storage/stores.ts';
import { call, until } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import { KEY, type ConsoleBrowser } from './setup.ts';

const ODD_APP = '<b>"é"]';
/** Of gpt-4o's input. */
const TOKENS_PER_USD = 400_000;

function saved(content: object): string {
  const path = join(newDirectory(), 'file.json');
  writeFileSync(path, JSON.stringify(content));
  return path;
}

function rowsOf(accounts: TenantsPage['tenants']): unknown[] {
  return accounts.map(({ name, contexts, total, failed_calls: failed }) => [
    name,
    contexts,
    total?.usd,
    failed,
  ]);
}

const model = await startModel();
/** What the nodes need. */
export const ACCOUNTS_ENV = {
  FASTPACA_UPSTREAM_URL: model.url,
  CODER_KEY: 'secret-of-the-coder',
  FASTPACA_APPS_FILE: saved({
    support: { ttl_seconds: 2_592_000, if_store_fails: 'answer', max_usd_per_day: 200 },
    batch: { max_usd_per_day: 5, policy: { strategy: 'summary' } },
    coder: { token_budget: 'none', upstream: { url: `${model.url}/secret`, key_env: 'CODER_KEY' } },
  }),
  FASTPACA_KEYS_FILE: saved([
    { name: 'acme', key_sha256: hash('sha256', 'acme'), tenant: 'acme', rights: ['read', 'admin'] },
  ]),
};

async function fill({ client, cluster }: ConsoleBrowser): Promise<void> {
  async function spend(
    id: string,
    spent: { tenant?: string; app: string; usd: number; at?: string },
  ) {
    const { tenant, app, usd, at } = spent;
    const context = (tenant === undefined ? client : client.forTenant(tenant)).context(id);
    await context.update({ metadata: { app } });
    await context.usage({
      version: 0,
      model: 'gpt-4o',
      input_tokens: usd * TOKENS_PER_USD,
      ...(at && { at }),
    });
  }

  for (let i = 0; i < 12; i++) {
    await spend(`s-${i}`, { app: 'support', usd: 4 });
    await spend(`a-${i}`, { tenant: 'acme', app: 'coder', usd: 1 });
  }
  await spend('old', { app: 'support', usd: 100, at: '2026-01-05T12:00:00Z' });
  await spend('odd', { app: ODD_APP, usd: 1 });
  await spend('erased', { app: 'batch', usd: 6 });
  await client.deleteContext('erased', { purge: true });
  await spend('erased', { tenant: 'gone', app: 'shop', usd: 2 });
  await client.forTenant('gone').deleteContext('erased', { purge: true });
  await client.forTenant('acme-2').context('no-calls').update({});
  model.play({ answer: () => 'Hello', limitOf: () => 'insufficient_quota' });
  await call(
    `${cluster.node(0).url}/v1/apps/support/chat/completions`,
    'POST',
    { model: 'refused', messages: [{ role: 'user', content: 'Hello' }] },
    { authorization: `Bearer ${KEY}` },
  );
}

/** `browser`: of four nodes without contexts, so that each node lacks some groups. */
export function describeAccounts(browser: ConsoleBrowser): void {
  const { client } = browser;
  const { url } = browser.cluster.node(0);

  describe('applications and tenants', () => {
    before(() => fill(browser));

    test('applications are found by contexts, ledgers and settings, and show no secret', async () => {
      const list = () => client.request<AppsPage>({ path: '/apps' });
      await until('the failed call', async () => (await list()).apps.at(-1)?.failed_calls === 1);
      const { apps } = await list();
      assert.deepEqual(rowsOf(apps), [
        [ODD_APP, 1, 1, 0],
        ['batch', 0, 6, 0],
        ['coder', 0, 0, 0],
        ['support', 14, 148, 1],
      ]);
      assert.doesNotMatch(JSON.stringify(apps), /secret/);
      assert.equal((await client.costs({ by: 'model' })).rows.length, 1, 'a refusal makes no row');
    });

    test('pages of any size have each tenant once, with its whole cost', async () => {
      for (const limit of [1, 2, 100]) {
        const rows = [];
        let cursor: string | null = null;
        do {
          const page: TenantsPage = await client.request({
            path: '/tenants',
            query: { limit, cursor },
          });
          rows.push(...rowsOf(page.tenants));
          cursor = page.next_cursor;
        } while (cursor !== null);
        assert.deepEqual(rows, [
          ['acme', 12, 12, 0],
          ['acme-2', 1, 0, 0],
          ['gone', 0, 2, 0],
        ]);
      }
    });

    test("a tenant's key learns of no other tenant, application or model server", async () => {
      const acme = createClient({ baseUrl: url, apiKey: 'acme' });
      await assert.rejects(acme.request({ path: '/tenants' }), { code: 'forbidden' });
      const { apps } = await acme.request<AppsPage>({ path: '/apps', query: { costs: false } });
      const settings = { token_budget: 'none', if_store_fails: 'fail', scope: 'url' };
      const coder = { name: 'coder', contexts: 12, settings, uncovered: 0, unpriced_models: [] };
      assert.deepEqual(apps, [coder]);
    });

    test('the command line lists tenants, and names those that a command leaves out', async () => {
      const env = { FASTPACA_URL: url, FASTPACA_API_KEY: KEY };
      const cli = (line: string) =>
        execute('cli/fastpaca.js', line.split(' '), { cwd: newDirectory(), env });
      assert.match((await cli('tenants')).out, /^acme\s+12\s.*^\(no tenant\).*^Total.*169\.00$/ms);
      for (const line of ['costs', 'ls', 'search word', 'export -m a=b', 'erase -m a=b -y']) {
        assert.match((await cli(line)).err, /left out \(acme, acme-2, gone\): pass --tenant/, line);
      }
      assert.equal((await cli('costs --tenant acme')).err, '');
    });

    test("the page of applications has today's cost against the limit", async () => {
      await browser.inAllViews('apps', '#/applications', async (page) => {
        const row = (name: string) => page.getByRole('row', { name }).innerText();
        assert.match(await row('support'), /12\s+1\s+\$48.00 of \$200.00\s+Retention: 30 days/);
        assert.match(await row('batch'), /\$6.00 of \$5.00\s+Limit reached/);
        await page.getByText('This page leaves out all tenants.').waitFor();
      });
    });

    test('applications and tenants are picked from lists', async () => {
      await browser.inAllViews('pickers', '#/applications', async (page) => {
        await page.getByLabel('Tenant').selectOption('acme');
        await page.getByRole('link', { name: '12 conversations' }).click();
        await page.getByText('a-11').first().waitFor();
        await page.getByLabel('Tenant').selectOption('');
        await page.getByLabel('Application').selectOption(ODD_APP);
        await page.getByText('for 1 model call').waitFor();
      });
      await browser.inAllViews('tenants', '#/costs?tenant=acme', async (page) => {
        await page.getByRole('link', { name: 'All tenants' }).click();
        assert.match(await page.getByRole('row', { name: 'gone' }).innerText(), /\$2.00/);
      });
    });
  });
}
