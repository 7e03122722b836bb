/** oapi-codegen makes a client from the OpenAPI document, with the manual's command. */
import { test } from 'node:test';
import { assertScenario, startSite } from './page.ts';

const site = await startSite('go');
const { command, run } = site;

test('the generated Go client compiles, and does the main calls', async () => {
  await run('mkdir fastpaca', 'cd fastpaca', command('curl'), command('oapi-codegen'));
  await assertScenario(site, await run('go run ./scenario'));
});
