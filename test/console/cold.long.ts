/** Cold conversations as an operator sees them: their counts, and their application's bill. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { outputOf } from '../cli/setup.ts';
import { startModel } from '../support/model/index.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { call, until } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import { ConsoleBrowser, KEY } from './setup.ts';

const model = await startModel();
const postgres = await PostgresServer.start();
const browser = await ConsoleBrowser.start(1, {
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_ARCHIVER_ENABLED: 'true',
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_COLD_AFTER_MS: '1000',
  DATABASE_URL: postgres.url,
});
after(() => browser.stop().then(() => postgres.remove()));
const { url } = browser.cluster.node(0);

async function send(method: string, path: string, body?: object): Promise<string> {
  const { status, text } = await call(url + path, method, body, { authorization: `Bearer ${KEY}` });
  assert.ok(status < 300, text);
  return text;
}

async function output(line: string): Promise<string> {
  const env = { FASTPACA_URL: url, FASTPACA_API_KEY: KEY };
  const cwd = browser.cluster.dir;
  return outputOf(await execute('cli/fastpaca.js', line.split(' '), { cwd, env }));
}

for (const user of ['ada', 'bob']) {
  const messages = [{ role: 'user', content: 'Hello' }];
  await send('POST', '/v1/apps/shop/chat/completions', { model: 'gpt-4o', messages, user });
}
// An open draft keeps its conversation hot.
await send('PUT', '/v1/contexts/busy', {});
await send('POST', '/v1/contexts/busy/drafts', { ttl_seconds: 600 });
await until('the counts', async () =>
  (await send('GET', '/v1/cluster')).includes('"contexts":{"hot":1,"cold":2}'),
);

test('metrics, the command line and the console count hot and cold conversations', async () => {
  const metrics = await send('GET', '/metrics');
  assert.match(metrics, /^fastpaca_contexts_hot 1$/m);
  assert.match(metrics, /^fastpaca_contexts_cold 2$/m);
  assert.match(metrics, /^fastpaca_disk_guarded 0$/m, 'a fixed time does not follow the disk');
  assert.match(await output('cluster status'), / HOT +COLD .*\n.* 257 +257 +1 +2 /);
  await browser.inAllViews('cluster-cold', '#/cluster', (page) =>
    page.getByRole('row', { name: /257 257 1 2 / }).waitFor(),
  );
});

test('an application keeps the cost of a cold conversation that is erased', async () => {
  await send('DELETE', '/v1/contexts?metadata.user_id=ada&purge=true');
  assert.match(await output('costs --app shop'), /^\(no conversation\) +1 .*\nTotal +2 /m);
  await browser.inAllViews('costs-application', '#/costs?metadata.app=shop', async (page) => {
    await page.locator('.cost-totals').getByText('2 model calls').waitFor();
    await page.getByText(/This includes .* for 1 model call/).waitFor();
  });
  await browser.inOneView('#/conversations?metadata.app=shop', KEY, (page) =>
    page.getByText(/Cost of this application: .* for 2 model calls/).waitFor(),
  );
});
